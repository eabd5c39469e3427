package amqp

import (
	"cmp"
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/internal/amqp/frame"
)

// This file has what the methods of the classes queue and exchange share. They compare a request with the node's
// registry, and call the admin API only if something has to change.

const (
	// declareTimeout limits one method, with all its waits.
	declareTimeout = 30 * time.Second
	// briefCatchUp is how long a method waits for the control leader before it trusts the node's registry.
	briefCatchUp = 2 * time.Second
	// catchUpPause is how long no method waits for it after that has failed.
	catchUpPause = 5 * time.Second
	// reservedPrefix begins the names that only the server gives.
	reservedPrefix = "amq."
)

// DeclareOptions connect the methods of the classes queue and exchange to the node.
type DeclareOptions struct {
	// Admin serves the admin API.
	Admin http.Handler
	// NodeKey is the key under which the node deletes the exclusive queues of connections that have ended.
	NodeKey endpoint.Fingerprint
	// Exclusive returns the owner of a connection's exclusive queues.
	Exclusive func(connection uint64) control.Exclusive
	// Owner asks the other nodes what has become of the connection of an exclusive queue.
	Owner func(context.Context, control.Exclusive) OwnerState
	// Count asks a queue's leader for its counts. With keep, the queue counts as used, and the code wire.QueueClosing
	// says that its lifetime is over. If no leader answers, the error comes with the counts of this node's replica.
	Count func(ctx context.Context, q *control.Queue, keep bool) (QueueCounts, error)
	// TemporaryQueues and TemporaryQueuesPerSecond limit each client on this node. 0 is the default.
	TemporaryQueues, TemporaryQueuesPerSecond int
	// DeliveryCount is the setting amqp.deliveryCount.
	DeliveryCount string
}

// QueueCounts is what a declare or a deletion needs to know of a queue.
type QueueCounts struct {
	Ready     uint64 `json:"ready"`
	Present   uint64 `json:"present"` // also those that are delayed, dead or being delivered
	Consumers uint64 `json:"consumers"`
}

type serverDeclaring struct {
	adminCalls    chan struct{} // a semaphore
	commandLines  *rate.Limiter // see refuseWithCommand
	catchUpFailed atomic.Pointer[time.Time]
	temporary     temporaryQueues
	unrecorded    unrecorded
}

type connectionDeclaring struct {
	hasExclusive bool // it has created an exclusive queue
	// unboundExchanges are the auto-delete exchanges that it has declared and not bound yet, without the prefix.
	unboundExchanges map[string]control.ExchangeSpec
}

// declaring serves a channel's methods of the classes queue and exchange.
type declaring struct {
	*channel
	lastQueue string // the name that an empty one stands for, without the prefix
}

func (s *Server) startDeclaring() {
	s.adminCalls = make(chan struct{}, adminCallsMax)
	s.commandLines = rate.NewLimiter(commandLinesPerSecond, commandLinesBurst)
	s.temporary.most = cmp.Or(s.o.Declare.TemporaryQueues, TemporaryQueuesDefault)
	s.temporary.perSecond = cmp.Or(s.o.Declare.TemporaryQueuesPerSecond, TemporaryQueuesPerSecondDefault)
	s.watching.Go(s.recordLater)
	s.watching.Go(s.sweepExclusive)
}

// beginDeclare returns the context of a method. It first brings the registry up to date, because the client may just
// have changed something through another node. Without a control leader, the method goes on with this node's copy.
func (dec *declaring) beginDeclare() (context.Context, context.CancelFunc) {
	s := dec.conn.server
	if !s.lacksControlLeader() {
		brief, cancel := context.WithTimeout(dec.ctx, briefCatchUp)
		defer cancel()
		if !s.o.CatchUp(brief) && dec.ctx.Err() == nil {
			s.catchUpFailed.Store(new(time.Now()))
		}
	}
	return context.WithTimeout(dec.ctx, declareTimeout)
}

// lacksControlLeader reports whether the control leader has recently failed to answer.
func (s *Server) lacksControlLeader() bool {
	failed := s.catchUpFailed.Load()
	return failed != nil && time.Since(*failed) <= catchUpPause
}

// awaitRegistry waits until the registry meets a condition. It returns false if ctx ends first.
func (s *Server) awaitRegistry(ctx context.Context, cond func(*control.State) bool) (met bool) {
	for {
		changed := s.o.Changed()
		if s.o.Read(func(state *control.State) { met = cond(state) }); met {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// awaitVersion waits until the registry has a change. It returns an exception if ctx ends first.
func (s *Server) awaitVersion(ctx context.Context, version uint64) error {
	if s.awaitRegistry(ctx, func(state *control.State) bool { return state.Version() >= version }) {
		return nil
	}
	return unavailable("this node has not learned of the latest changes in time")
}

// exists reports whether find is true of the registry. Only a current registry proves that something is absent, so it
// returns an exception if the node cannot catch up.
func (s *Server) exists(ctx context.Context, find func(*control.State) bool) (found bool, _ error) {
	read := func(state *control.State) { found = find(state) }
	if s.o.Read(read); found {
		return true, nil
	}
	current := s.o.CatchUp(ctx)
	if s.o.Read(read); found || current {
		return found, nil
	}
	return false, unavailable("this node does not know the name, and no leader of the control group confirms that")
}

// unavailable returns the exception for a method that may succeed later. It closes only the channel, because the
// connection's other queues keep serving.
func unavailable(format string, args ...any) error {
	return frame.ChannelError(frame.ResourceError, format+"; try again", args...)
}

// mismatch returns the exception for a method that can never succeed as it is.
func mismatch(format string, args ...any) error {
	return frame.ChannelError(frame.PreconditionFailed, format, args...)
}

// invalid returns the exception for a name or a value that the registry would refuse, or nil.
func invalid(err *control.Error) error {
	if err == nil {
		return nil
	}
	return mismatch("%s", err.Message)
}

func notFound(kind, name string) error {
	return frame.ChannelError(frame.NotFound, "no %s %.200q", kind, name)
}

func reservedName(kind, name string) error {
	return frame.ChannelError(frame.AccessRefused, "the %s name %.160q has the reserved prefix %s", kind, name,
		reservedPrefix)
}
