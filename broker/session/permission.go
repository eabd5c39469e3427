package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/access"
	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/internal/host/wait"
)

// need is the permission that a stream requires. The zero value requires only a known key.
type need struct {
	action access.Action
	queue  string // or the exchange
}

// backUp is an action that no list of permissions names, so only the role admin may do it.
const backUp access.Action = "back up"

// publishToExchange is access.Publish where the need names an exchange.
const publishToExchange access.Action = "publish to an exchange"

// seeReaders is access.Consume, or the role viewer.
const seeReaders access.Action = "see readers"

// needOf returns the permission for a stream's first frame, or false if a stream cannot start with that frame.
func needOf(f wire.Frame) (need, bool) {
	switch f := f.(type) {
	case *wire.OpenProducer:
		return need{access.Publish, f.Queue}, true
	case *wire.OpenExchange:
		return need{publishToExchange, f.Exchange}, true
	case *wire.AskQueue:
		return need{access.Publish, f.Queue}, true
	case *wire.Retire:
		return need{access.Publish, f.Queue}, true
	case *wire.OpenConsumer:
		return need{access.Consume, f.Queue}, true
	case *wire.OpenPeek:
		return need{access.Consume, f.Queue}, true
	case *wire.OpenPeekAll:
		return need{access.Consume, f.Queue}, true
	case *wire.OpenPeekDetails:
		return need{access.Consume, f.Queue}, true
	case *wire.OpenReceive:
		return need{access.Consume, f.Queue}, true
	case *wire.WithdrawPoll:
		return need{access.Consume, f.Queue}, true
	case *wire.OpenLeases:
		return need{access.Consume, f.Queue}, true
	case *wire.Unsubscribe:
		return need{access.Consume, f.Queue}, true
	case *wire.OpenReader:
		return need{access.Consume, f.Queue}, true
	case *wire.AskHistory:
		return need{seeReaders, f.Queue}, true
	case *wire.ChangeReader:
		return need{access.Consume, f.Queue}, true
	case *wire.CutHistory:
		return need{access.Admin, f.Queue}, true
	case *wire.Purge:
		return need{access.Admin, f.Queue}, true
	case *wire.OpenInventory:
		return need{backUp, f.Queue}, true
	case *wire.OpenCopies:
		return need{backUp, f.Queue}, true
	case *wire.OpenExport:
		return need{backUp, f.Queue}, true
	case *wire.OpenExportAll:
		return need{backUp, f.Queue}, true
	case *wire.OpenBackup:
		return need{backUp, f.Queue}, true
	case *wire.OpenMembers, *wire.WatchNode, *wire.AskVersion:
		return need{}, true
	}
	return need{}, false
}

// check returns why a key does not have the permission, or nil. Its arguments are the results of a lookup. The error
// does not depend on the queue's existence.
func (n need) check(p access.Principal, known bool) *wire.Error {
	var detail string
	switch {
	case !known || p.Role == endpoint.RoleNode:
		detail = "The node does not trust this key: it was revoked, replaced or never added"
	case n == need{} || p.May(n.action, n.queue):
		return nil
	case n.action == seeReaders && p.SeesStatus():
		return nil
	case n.action == seeReaders:
		return need{access.Consume, n.queue}.check(p, known)
	case n.action == publishToExchange && p.MayExchange(access.Publish, n.queue):
		return nil
	case n.action == publishToExchange && p.Name == "":
		detail = "A key of the trust list needs the role admin for an exchange; `weida client add` gives finer permissions"
	case n.action == publishToExchange:
		detail = fmt.Sprintf("Client %s has no publish permission for the exchange %s", p.Name, quote(n.queue))
	case n.action == backUp:
		detail = "A backup or restore needs the role admin"
	case p.Name == "" && n.action != access.Admin: // such a key has these permissions for all other queues
		detail = "A node's queue for replies needs the role admin"
	case p.Name == "":
		detail = "A purge needs the role admin; this key has the role " + string(p.Role)
	default:
		detail = fmt.Sprintf("Client %s has no %s permission for the queue %s", p.Name, n.action, quote(n.queue))
	}
	return &wire.Error{Code: wire.NotAllowed, Detail: detail}
}

// authorize returns the caller's principal if it has a permission. A client's permission may have been granted just now
// through another node, so this node catches up before it refuses.
func (s *session) authorize(ctx context.Context, n need) (access.Principal, *wire.Error) {
	table := s.server.o.Access
	p, known := table.Resolve(ctx, s.key)
	if p.Name != "" && n.check(p, known) != nil {
		table.Refresh(ctx)
		p, known = table.Lookup(s.key)
	}
	return p, n.check(p, known)
}

// IsAdmin reports whether the caller has the role admin now. A stream that publishes outlasts the loss of that role.
func (s *session) IsAdmin() bool {
	p, _ := s.server.o.Access.Lookup(s.key)
	return p.IsAdmin()
}

// checkProducerID refuses the producer ids of movers and exchanges to anyone else. Their sequences prevent duplicates.
func (s *session) checkProducerID(id string) *wire.Error {
	if copies.IsProducerID(id) && s.key != access.ExchangeKey {
		return &wire.Error{Code: wire.NotAllowed, Detail: "The producer id " + quote(id) + " is reserved for exchanges"}
	}
	if queue.IsMover(id) && s.key != access.MoverKey {
		return &wire.Error{Code: wire.NotAllowed, Detail: "The producer id " + quote(id) + " is reserved for dead letters"}
	}
	return nil
}

// leaderDecides reports whether a request goes on to the queue's leader although this node would refuse it. That holds
// for a purge by a client in the trust list: the leader's list may give it another role, and it sees all queues.
func leaderDecides(p access.Principal, n need) bool {
	return n.action == access.Admin && p.Name == "" && p.Role == endpoint.RoleClient
}

// permit is the use of a permission by one open stream or connection of a Client resource. Keys of the trust list need
// none, because their rights never change.
type permit struct {
	holder  access.Principal
	revoked context.Context // ends when the permission is lost
	denial  *wire.Error     // set before revoked ends
	work    context.Context // ends with revoked, or when the server takes no new work
}

// watchPermission returns a permit that is revoked once the holder lacks the permission. The caller must release it.
func (s *Server) watchPermission(holder access.Principal, n need) (_ *permit, release func()) {
	revoked, revoke := context.WithCancel(context.Background())
	work, endWork := context.WithCancel(s.work)
	p := &permit{holder: holder, revoked: revoked, work: work}
	unwatch := access.Watch(s.logins.Holder(holder), func(now access.Principal) error {
		if why := n.check(now, now.Owner == holder.Owner); why != nil {
			return why
		}
		return nil
	}, func(err error) {
		if !errors.As(err, &p.denial) {
			p.denial = n.check(access.Principal{}, false)
		}
		revoke()
		endWork()
	})
	return p, func() {
		unwatch()
		endWork()
	}
}

// enforce calls abort revokeGrace after the permit is revoked, unless ctx ends first.
func (p *permit) enforce(ctx context.Context, abort func()) {
	context.AfterFunc(p.revoked, func() {
		if wait.Sleep(ctx, revokeGrace); ctx.Err() == nil {
			abort()
		}
	})
}

// guardConnection closes a client's connection when its key is revoked. Its streams end with their own errors before
// that. The caller must call release when the connection has ended.
func (s *session) guardConnection() (release func()) {
	if s.role == endpoint.RoleNode {
		return s.guardNodeConnection()
	}
	holder, known := s.server.o.Access.Lookup(s.key)
	if known && holder.Name == "" {
		return func() {}
	}
	holder.Key = s.key // also if the key was revoked just after its handshake
	p, release := s.server.watchPermission(holder, need{})
	p.enforce(s.conn.Context(), func() { s.conn.Refuse(uint64(wire.NotAllowed), p.denial.Detail) })
	return release
}

// guardStream returns the session and the context for a stream of an authorized client. When the client loses the
// permission, the stream reads nothing more, answers what it has read, and ends with the denial. The caller must call
// release when the stream has ended.
func (s *session) guardStream(ctx context.Context, stream channel.Stream, holder access.Principal, n need) (
	_ *session, _ context.Context, release func(),
) {
	as := new(*s)
	as.owner = holder.Owner
	if holder.Name == "" {
		return as, ctx, func() {}
	}
	const code = quic.StreamErrorCode(wire.NotAllowed)
	ctx, cancel := context.WithCancel(ctx)
	p, unwatch := s.server.watchPermission(holder, n)
	as.permit = p
	// A client whose writes fail would reconnect instead of reading the error, so the stream stays intact.
	keepReading := context.AfterFunc(p.revoked, func() {
		if stream.SetReadDeadline(time.Now()) != nil {
			stream.CancelRead(code)
		}
	})
	p.enforce(ctx, func() {
		stream.CancelWrite(code)
		stream.CancelRead(code)
		cancel()
	})
	return as, ctx, func() {
		unwatch()
		keepReading()
		cancel()
	}
}

// work returns a context that ends when the stream must take no new work.
func (s *session) work() context.Context {
	if s.permit == nil {
		return s.server.work
	}
	return s.permit.work
}

// revoked returns a context that ends when the stream loses its permission.
func (s *session) revoked() context.Context {
	if s.permit == nil {
		return context.Background()
	}
	return s.permit.revoked
}

// denial returns the error for a stream that has lost its permission, or nil.
func (s *session) denial() *wire.Error {
	if s.revoked().Err() == nil {
		return nil
	}
	return s.permit.denial
}

// whyNoWork returns the error for a stream that takes no new work, or nil.
func (s *session) whyNoWork() *wire.Error {
	if why := s.denial(); why != nil || s.server.work.Err() == nil {
		return why
	}
	return stopping()
}
