package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// Router locates other nodes and their queues, from this node's copy of the registry. Any goroutine may call it,
// including a shard, and it never blocks.
type Router interface {
	// Node returns a node's address. It returns false for an unknown node and for this node.
	Node(raftstore.NodeID) (NodeAddress, bool)
	// Queue returns another node with a replica of the queue, preferring nodes that are not known to be down. It returns
	// false if there is no such queue or node.
	Queue(name string) (NodeAddress, bool)
	// Member reports whether a key belongs to another node of the cluster.
	Member(endpoint.Fingerprint) bool
}

// NodeAddress is how clients reach a node.
type NodeAddress struct {
	Fingerprint endpoint.Fingerprint // of the key that the node proves
	Host        string               // name or address
	Port        uint16               // UDP
}

// redirect returns the error that sends a client to a. Term 0 says that a is a replica, and may not be the leader.
func (a NodeAddress) redirect(name string, term raftstore.Term) *wire.Error {
	return (&wire.Redirect{
		Queue: name, Term: uint64(term), Node: [32]byte(a.Fingerprint), Host: a.Host, Port: uint64(a.Port),
	}).AsError()
}

// Queues gives access to this node's replicas and to its copy of the registry. Any goroutine may call it.
type Queues interface {
	// Local returns the queue's replica on this node. If none is ready, the error is wire.NotReady for a queue in the
	// registry, and otherwise wire.UnknownQueue.
	Local(name string) (*engine.Queue, *wire.Error)
	// Opening returns a channel that is closed when Local is worth calling again. It returns nil if the registry places
	// no usable replica of the queue on this node.
	Opening(name string) <-chan struct{}
	// Current returns the id of the queue with that name. It returns false if there is none, or it is being deleted.
	Current(name string) (raftstore.GroupID, bool)
	// CatchUp waits until the copy of the registry has all that the control group's leader has. It returns false if
	// that takes longer than LeaderTimeout.
	CatchUp(ctx context.Context) bool
}

// locator finds the node that serves a queue, and tells a client where to go when that node changes.
type locator struct {
	queues Queues
	router Router
	work   context.Context // ends when the node stops
}

// find returns a queue that this node leads, and its leader term. If another node leads it, the error is a redirect.
// While no leader is known, find waits for up to LeaderTimeout. A replica that does not lead serves no reads either.
func (loc *locator) find(ctx context.Context, name string) (*engine.Queue, *engine.LeaderTerm, *wire.Error) {
	timeout := time.NewTimer(LeaderTimeout)
	defer timeout.Stop()
	for {
		q, refused := loc.replica(ctx, name, timeout.C)
		if refused != nil {
			return nil, nil, refused
		}
		term, refused := loc.leaderTerm(ctx, q, timeout.C)
		if term != nil || !loc.recreated(q) {
			return q, term, refused
		}
	}
}

// findBacklog is find for a request that a stream refuses.
func (loc *locator) findBacklog(ctx context.Context, name string) (*engine.Queue, *engine.LeaderTerm, *wire.Error) {
	q, term, refused := loc.find(ctx, name)
	if refused == nil {
		refused = q.CheckBacklog()
	}
	return q, term, refused
}

// replica returns the queue's replica on this node, and waits for it if it is being opened.
func (loc *locator) replica(ctx context.Context, name string, timeout <-chan time.Time) (*engine.Queue, *wire.Error) {
	q, refused := loc.queues.Local(name)
	for current := false; refused != nil; q, refused = loc.queues.Local(name) {
		if refused.Code == wire.UnknownQueue && !current {
			// The node may have just started, or the queue was just created. Only a current registry proves its absence.
			if current = loc.queues.CatchUp(ctx); !current {
				return nil, &wire.Error{Code: wire.NotReady, Detail: "This node's copy of the registry has no queue of that " +
					"name, and no leader of the control group confirms that the copy is current; try another node"}
			}
			continue
		}
		opening := loc.queues.Opening(name)
		// The replica may have opened before that call.
		if q, refused = loc.queues.Local(name); refused == nil || opening == nil {
			break
		}
		select {
		case <-opening:
		case <-timeout:
			return nil, refused
		case <-ctx.Done():
			return nil, stopping()
		}
	}
	if refused != nil {
		if at, ok := loc.router.Queue(name); ok {
			return nil, at.redirect(name, 0)
		}
		return nil, refused
	}
	return q, nil
}

// leaderTerm waits until the queue's leader is known. It returns the term if this node leads, and otherwise an error.
func (loc *locator) leaderTerm(ctx context.Context, q *engine.Queue, timeout <-chan time.Time) (
	*engine.LeaderTerm, *wire.Error,
) {
	for {
		l := q.Leadership()
		switch {
		case l.Local != nil:
			return l.Local, nil
		case l.Leader.Node != 0:
			if at, ok := loc.router.Node(l.Leader.Node); ok {
				return nil, at.redirect(q.Name(), l.Term)
			}
		}
		select {
		case <-l.Changed:
		case <-timeout:
			return nil, noQuorum(l)
		case <-q.Gone():
			return nil, loc.gone(q)
		case <-ctx.Done():
			return nil, stopping()
		}
	}
}

// recreated reports whether q was deleted and another queue now has its name. A node that was down learns both at once,
// and a client that names the queue means the new one.
func (loc *locator) recreated(q *engine.Queue) bool {
	if !wait.Closed(q.Gone()) {
		return false
	}
	id, ok := loc.queues.Current(q.Name())
	local, _ := loc.queues.Local(q.Name())
	return ok && id != q.ID() && local != q
}

// nextLeader returns the error for a request that failed because the leader term ended. It waits for the next leader,
// because having none at the start of an election does not mean that the quorum is lost.
func (loc *locator) nextLeader(ctx context.Context, q *engine.Queue) *wire.Error {
	if _, _, refused := loc.find(ctx, q.Name()); refused != nil {
		return refused
	}
	return &wire.Error{Code: wire.LeaderChanged, Detail: "This node leads it again"}
}

// noQuorum returns the error for a queue whose leader is unknown, or has no known address.
func noQuorum(l engine.Leadership) *wire.Error {
	detail := fmt.Sprintf("In term %d no leader is known here", uint64(l.Term))
	if l.Leader.Node != 0 {
		detail = fmt.Sprintf("Node %d leads in term %d, and its address is not known here", uint64(l.Leader.Node),
			uint64(l.Term))
	}
	return &wire.Error{Code: wire.NoQuorum, Detail: detail}
}

// moved returns the error for a stream or request whose leader term has ended. It does not wait, so it never reports a
// lost quorum; the client's next find does.
func (loc *locator) moved(q *engine.Queue) *wire.Error {
	l := q.Leadership()
	if at, ok := loc.router.Node(l.Leader.Node); ok && l.Leader.Node != 0 {
		return at.redirect(q.Name(), l.Term)
	}
	return &wire.Error{Code: wire.LeaderChanged, Detail: "This node does not know the new leader yet"}
}

// gone returns the error for a stream whose queue has closed: it was deleted, moved away, or is being reopened.
func (loc *locator) gone(q *engine.Queue) *wire.Error {
	if id, ok := loc.queues.Current(q.Name()); !ok || id != q.ID() {
		return &wire.Error{Code: wire.QueueDeleted, Detail: "Its name was " + quote(q.Name())}
	}
	if at, ok := loc.router.Queue(q.Name()); ok {
		return at.redirect(q.Name(), 0)
	}
	return replicaClosed()
}

func replicaClosed() *wire.Error {
	return &wire.Error{Code: wire.LeaderChanged, Detail: "Its replica on this node was removed, or is being reopened"}
}

// refusal converts an error after which nothing was stored into the error for a client. A leader change is reported as
// one even if no new leader is known, so that the client reopens its stream.
func (loc *locator) refusal(q *engine.Queue, err error) *wire.Error {
	switch {
	case q.LedElsewhere(err):
		return loc.moved(q)
	case loc.closedHere(err):
		return replicaClosed()
	}
	return engine.Refusal(err)
}

// closedHere reports whether err comes from a group that was stopped while the node keeps running.
func (loc *locator) closedHere(err error) bool {
	return loc.work.Err() == nil && errors.Is(err, raftstore.ErrStopped)
}

// ask calls engine.Queue.Ask. If this node no longer serves the queue, the error names the next leader.
func (loc *locator) ask(ctx context.Context, q *engine.Queue, c queue.Command) (queue.Effect, *wire.Error) {
	e, err := q.Ask(ctx, c)
	if err == nil {
		return e, nil
	}
	if err.Code == wire.LedElsewhere && err.To == nil || err.Code == wire.ReadOnly && q.Replicated() {
		err = loc.nextLeader(ctx, q)
	}
	return e, err
}

// readIndex waits until the state of q has every entry that is committed now. It writes nothing, so it does not wait
// for a flush, or for the proposals that are not committed yet.
func (loc *locator) readIndex(ctx context.Context, q *engine.Queue) *wire.Error {
	result := make(chan error, 1)
	err := q.Group().Confirm(func(err error) { result <- err })
	if err == nil {
		select {
		case err = <-result:
		case <-time.After(raftstore.OverdueTicks * raftstore.TickEvery):
			return &wire.Error{Code: wire.NotReady, Detail: "Its leader could not confirm that its state is the latest"}
		case <-ctx.Done():
			return &wire.Error{Code: wire.Stopping}
		}
	}
	switch {
	case err == nil:
		return nil
	case q.LedElsewhere(err):
		return loc.nextLeader(ctx, q)
	}
	return loc.refusal(q, err)
}
