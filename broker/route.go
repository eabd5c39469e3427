package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/endpoint"
	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// Router says where other nodes are and which queues they have, from this node's own copy of the registry. It is
// asked by any goroutine, shards included, and never blocks.
type Router interface {
	// Node says how clients reach a node; false if it is not known here, or is this one.
	Node(raftstore.NodeID) (NodeAddress, bool)
	// Queue says which other node to ask for a queue without a replica here; false if there is no such queue, or
	// nobody who could be asked. Nodes that are known to be down come last.
	Queue(name string) (NodeAddress, bool)
	// Member says whether a key is that of a node of the cluster, other than this one.
	Member(endpoint.Fingerprint) bool
}

// NodeAddress is how clients reach a node.
type NodeAddress struct {
	Fingerprint endpoint.Fingerprint // of the key that it proves
	Host        string               // name or address
	Port        uint16               // UDP
}

// alone is the Router of a node that knows no other.
type alone struct{}

// Node implements Router.
func (alone) Node(raftstore.NodeID) (NodeAddress, bool) { return NodeAddress{}, false }

// Queue implements Router.
func (alone) Queue(string) (NodeAddress, bool) { return NodeAddress{}, false }

// Member implements Router.
func (alone) Member(endpoint.Fingerprint) bool { return false }

// redirect is what a client is told whose queue is at another node; term 0: that one knows more.
func (a NodeAddress) redirect(name string, term raftstore.Term) *wire.Error {
	return (&wire.Redirect{
		Queue: name, Term: uint64(term), Node: [32]byte(a.Fingerprint), Host: a.Host, Port: uint64(a.Port),
	}).AsError()
}

// find returns a queue that this node serves, and its reign, or says why it does not: a redirect where another
// node is known to lead. While nobody is known to lead, it waits, but no longer than leaderPatience. Neither reads nor
// deliveries are answered by a replica that does not lead.
func (s *session) find(ctx context.Context, name string) (*engine.Queue, *engine.LeaderTerm, *wire.Error) {
	late := time.NewTimer(leaderPatience)
	defer late.Stop()
	for {
		q, refused := s.here(ctx, name, late.C)
		if refused != nil {
			return nil, nil, refused
		}
		r, refused := s.led(ctx, q, late.C)
		if r != nil || !s.madeAgain(q) {
			return q, r, refused
		}
	}
}

// here is the queue of a name, once its replica on this node is open.
func (s *session) here(ctx context.Context, name string, late <-chan time.Time) (*engine.Queue, *wire.Error) {
	q, refused := s.queue(name)
	for refused != nil {
		coming := s.node.coming(name)
		if coming == nil {
			break
		}
		select {
		case <-coming:
		case <-late:
			return nil, refused
		case <-ctx.Done():
			return nil, stopping()
		}
		q, refused = s.queue(name)
	}
	if refused != nil && refused.Code == wire.UnknownQueue {
		if !s.node.learned(ctx) {
			return nil, unlearned()
		}
		q, refused = s.queue(name)
	}
	if refused != nil {
		if at, ok := s.node.router.Queue(name); ok {
			return nil, at.redirect(name, 0)
		}
		return nil, refused
	}
	return q, nil
}

// led is the reign of a queue on this node, or why there is none.
func (s *session) led(ctx context.Context, q *engine.Queue, late <-chan time.Time) (*engine.LeaderTerm, *wire.Error) {
	for {
		l := q.Leadership()
		switch {
		case l.Local != nil:
			return l.Local, nil
		case l.Leader.Node != 0:
			if at, ok := s.node.router.Node(l.Leader.Node); ok {
				return nil, at.redirect(q.Name(), l.Term)
			}
		}
		select {
		case <-l.Changed:
		case <-late:
			return nil, noQuorum(l)
		case <-q.Gone():
			return nil, s.node.gone(q)
		case <-ctx.Done():
			return nil, stopping()
		}
	}
}

// madeAgain says that a queue was closed here because it was deleted, and that there is another one of its name by
// now. A node that was down learns of both at once, and whoever names the queue means the new one.
func (s *session) madeAgain(q *engine.Queue) bool {
	select {
	case <-q.Gone():
	default:
		return false
	}
	c, ok := s.node.registry.queue(q.Name())
	return ok && c.Metadata.UID != uint64(q.ID()) && c.Metadata.DeletionTimestamp == 0 && s.node.lookup(q.Name()) != q
}

// passed is told whoever asked for something that was not done because the leadership ended: who leads now, as soon as
// that is known. Right after an election began nobody is known, which is no want of a quorum yet.
func (s *session) passed(ctx context.Context, q *engine.Queue) *wire.Error {
	if _, _, refused := s.find(ctx, q.Name()); refused != nil {
		return refused
	}
	return &wire.Error{Code: wire.LeaderChanged, Detail: "This node leads it again"}
}

// noQuorum says that nobody is there to serve a queue.
func noQuorum(l engine.Leadership) *wire.Error {
	detail := fmt.Sprintf("In term %d no leader is known here", uint64(l.Term))
	if l.Leader.Node != 0 {
		detail = fmt.Sprintf("Node %d leads in term %d, and its address is not known here", uint64(l.Leader.Node),
			uint64(l.Term))
	}
	return &wire.Error{Code: wire.NoQuorum, Detail: detail}
}

// moved says why a stream ends, or a request is not done, that came in a reign that is over. That nobody is known to
// lead in that moment is no want of a quorum: find says so, when it has waited.
func (n *Node) moved(q *engine.Queue) *wire.Error {
	l := q.Leadership()
	if at, ok := n.router.Node(l.Leader.Node); ok && l.Leader.Node != 0 {
		return at.redirect(q.Name(), l.Term)
	}
	return &wire.Error{Code: wire.LeaderChanged, Detail: "Who leads now is not known here yet"}
}

// gone says why the streams of a queue end, or don't begin: it was deleted, or it is no more here, or not as it was.
func (n *Node) gone(q *engine.Queue) *wire.Error {
	c, ok := n.registry.queue(q.Name())
	if !ok || c.Metadata.UID != uint64(q.ID()) || c.Metadata.DeletionTimestamp != 0 {
		return &wire.Error{Code: wire.QueueDeleted, Detail: "Its name was " + quote(q.Name())}
	}
	if at, ok := n.router.Queue(q.Name()); ok {
		return at.redirect(q.Name(), 0)
	}
	return &wire.Error{Code: wire.LeaderChanged, Detail: "Its replica on this node was given up, or is opened anew"}
}

// told is the refusal of an error that says that nothing was stored.
func (s *session) told(q *engine.Queue, err error) *wire.Error {
	switch {
	case q.LedElsewhere(err):
		return s.node.moved(q)
	case s.node.closedHere(err):
		return &wire.Error{Code: wire.LeaderChanged, Detail: "Its replica on this node was given up, or is opened anew"}
	}
	return engine.Refusal(err)
}

// closedHere says that an error is that of a group that was closed on a node that goes on: it is deleted, elsewhere,
// or opened anew as what it has become.
func (n *Node) closedHere(err error) bool {
	return n.work.Err() == nil && errors.Is(err, raftstore.ErrStopped)
}

// ask is engine.Queue.Ask, for a client.
func (s *session) ask(ctx context.Context, q *engine.Queue, c queue.Command) (queue.Effect, *wire.Error) {
	e, err := q.Ask(ctx, c)
	if err == nil {
		return e, nil
	}
	if err.Code == wire.LedElsewhere && err.To == nil || err.Code == wire.ReadOnly && q.Replicated() {
		err = s.passed(ctx, q)
	}
	return e, err
}
