package session

import (
	"context"
	"errors"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/liveness"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A connection to a node is given up before its idle timeout if two signs agree: the node does not answer on it, and
// the link to that node is down. A node knows its own links. A client asks another node with WATCH_NODE.
//
// A node never answers WATCH_NODE for its own key. The Go client still sends it to the silent node, because a restarted
// process answers only a packet of more than 42 bytes with a stateless reset.

// Links says which other nodes this one reaches. Any goroutine may call it.
type Links interface {
	// Down returns a channel that is closed when the link to the node with a key is down. It is closed already for a key
	// that is no member's.
	Down(endpoint.Fingerprint) <-chan struct{}
	// Majority reports whether this node and those that it is linked to are a majority of the members.
	Majority() bool
	// Address returns the IP address and port at the other end of the link to the node with a key, or "" if it is down.
	Address(endpoint.Fingerprint) string
	// Tunnel returns the tunnel that carries the link to the node with a key, or nil.
	Tunnel(endpoint.Fingerprint) *endpoint.Tunnel
}

const (
	// majorityCheck is how often a node without a majority looks again, while a client waits for its report.
	majorityCheck = 50 * time.Millisecond
	// upstreamCheck is how often a node is probed that answers forwarded streams although its link is down.
	upstreamCheck = time.Second
)

// watchNode answers WATCH_NODE. A node without a majority reports nothing, because it may be the one that is cut off.
func (s *session) watchNode(ctx context.Context, stream channel.Stream, f wire.WatchNode) {
	links := s.server.o.Links
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(stream.Context(), cancel)()
	defer context.AfterFunc(s.work(), cancel)()
	if links == nil || f.Node == s.server.o.Identity.Fingerprint() {
		<-ctx.Done()
	}
	for ctx.Err() == nil {
		if wait.For(ctx, links.Down(f.Node)) {
			if links.Majority() {
				s.reply(stream, &wire.Done{}, nil)
				return
			}
			wait.Sleep(ctx, majorityCheck)
		}
	}
	s.refuse(stream, s.whyNoWork())
}

// watchUpstream closes a connection that forwards a client's streams once its node is down. It returns when the
// connection has ended.
func watchUpstream(conn *endpoint.Conn, links Links, client endpoint.Fingerprint) {
	probe := func() bool {
		stream, err := conn.OpenStream()
		if err != nil {
			return false
		}
		stream.CancelRead(0)
		_, err = stream.Write(wire.Append(wire.Append(nil, &wire.Forwarded{Client: client}), &wire.AskVersion{}))
		return errors.Join(err, stream.Close()) == nil
	}
	for ctx := conn.Context(); ctx.Err() == nil; wait.Sleep(ctx, upstreamCheck) {
		if wait.For(ctx, links.Down(conn.Peer())) {
			if liveness.Silent(ctx, probe, conn) {
				conn.Refuse(uint64(wire.ConnectionLost), "the node does not answer, and its link is down")
			}
		}
	}
}

// gaveUp reports whether the other side has closed the session's connection because it took this node for dead. Its
// consumers then resume on another connection. err is that of a stream, which may fail before its connection has ended.
func (s *session) gaveUp(err error) bool {
	closed, ok := errors.AsType[*quic.ApplicationError](errors.Join(err, context.Cause(s.conn.Context())))
	return ok && closed.Remote && closed.ErrorCode == quic.ApplicationErrorCode(wire.ConnectionLost)
}
