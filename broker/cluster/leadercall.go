package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/nodecall"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/session"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
)

// changeTimeout bounds a call on the leader, which does not learn when the asking node gives up.
const changeTimeout = 25 * time.Second

// calls has the calls that need no part of a node but its Manager.
var calls nodecall.Table[*Manager]

// LeaderCall is a call to the node that leads a queue.
type LeaderCall[Q, A any] struct {
	nodecall.Call[Q, A]
	// Changes reports whether a request must not be repeated if its answer is lost. nil says that any may be.
	Changes func(Q) bool
}

// DeclareOnLeader declares a call that ServeAsLeader serves. It is for the initializer of a package variable.
func DeclareOnLeader[Q, A any](name string, changes func(Q) bool,
	serve func(LedQueue, context.Context, Q) (A, *wire.Error),
) LeaderCall[Q, A] {
	call := nodecall.DeclareForGroup(&calls, name, func(m *Manager, ctx context.Context, uid uint64, r Q) (A, error) {
		return ServeAsLeader(ctx, m, uid, r, serve)
	})
	return LeaderCall[Q, A]{call, changes}
}

// ServeAsLeader serves a request about the queue with a uid. A node that does not lead the queue does nothing, and
// answers NotLeader.
func ServeAsLeader[Q, A any](ctx context.Context, m *Manager, uid uint64, r Q,
	serve func(LedQueue, context.Context, Q) (A, *wire.Error),
) (a A, _ error) {
	m.Wake(ctx, uid)
	q := m.Queue(uid)
	if q == nil || !q.Ready() {
		return a, NotLeading()
	}
	term := q.Leadership().Local
	if term == nil {
		return a, NotLeading()
	}
	defer q.BeginCall()()
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	a, err := serve(LedQueue{m, q, term}, ctx, r)
	if err != nil {
		return a, err
	}
	return a, nil
}

// OnLeader makes the call for the queue with a uid. It looks for the leader for up to session.LeaderTimeout.
func (c LeaderCall[Q, A]) OnLeader(ctx context.Context, m *Manager, uid uint64, r Q) (zero A, _ error) {
	for giveUp := time.Now().Add(session.LeaderTimeout); ; {
		k, exists := m.Registry.QueueOf(uid)
		if !exists {
			return zero, QueueDeleted()
		}
		for _, node := range m.LeaderCandidates(&k) {
			if a, err := c.ask(ctx, m, node, uid, r); err == nil {
				return a, nil
			} else if err.Code != wire.NotLeader {
				return zero, err
			}
		}
		if time.Now().After(giveUp) || !wait.Sleep(ctx, registry.RetryInterval) {
			return zero, NotLeading()
		}
	}
}

// ask makes the call on one node. The error NotLeader says that nothing was done, and another node may be asked.
func (c LeaderCall[Q, A]) ask(ctx context.Context, m *Manager, node, uid uint64, r Q) (A, *wire.Error) {
	changes := c.Changes != nil && c.Changes(r)
	if !changes && node != m.Members.Number() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, nodecall.ReadTimeout)
		defer cancel()
	}
	a, err := c.ForGroup(ctx, m.Members, node, uid, r)
	if refusal, refused := errors.AsType[*wire.Error](err); refused || err == nil {
		return a, refusal
	}
	if !changes || errors.As(err, new(*peer.DownError)) {
		return a, NotLeading()
	}
	return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: "The queue's leader did not answer: " + err.Error()}
}

// NotLeading returns the error with which a handler has done nothing, and lets the caller ask another node.
func NotLeading() *wire.Error {
	return &wire.Error{Code: wire.NotLeader, Detail: "No node that leads the queue answers"}
}

// QueueDeleted returns the error for a queue that no longer exists.
func QueueDeleted() *wire.Error {
	return &wire.Error{Code: wire.NoSuchResource, Detail: "The queue was deleted"}
}

// LeaderCandidates returns the numbers of the nodes that may lead a queue, the likeliest first.
func (m *Manager) LeaderCandidates(k *control.Queue) (nodes []uint64) {
	k = m.groupOf(k)
	if q := m.Queues.Of(k); q != nil {
		if l := q.Leadership(); l.Local != nil {
			return []uint64{m.Members.Number()}
		} else if l.Leader.Node != 0 {
			nodes = append(nodes, uint64(l.Leader.Node))
		}
	}
	for _, meantToLead := range []bool{true, false} {
		for _, r := range k.Status.Placement {
			if r.Lead == meantToLead && !slices.Contains(nodes, r.Number) {
				nodes = append(nodes, r.Number)
			}
		}
	}
	return nodes
}

// LedQueue is a queue that this node leads, for the handler of a LeaderCall.
type LedQueue struct {
	Cluster *Manager
	Queue   *engine.Queue
	Term    *engine.LeaderTerm
}

// ConfirmLeadership commits an entry. That proves that this node still leads, so its state is the latest.
func (l LedQueue) ConfirmLeadership(ctx context.Context) *wire.Error {
	switch _, err := l.Ask(ctx, queue.Continue()); {
	case err == nil:
		return nil
	case retry.Is(err, retry.LeaderMoved):
		return NotLeading()
	default:
		return &wire.Error{Code: wire.NotCommitted, Detail: CauseOf(err)}
	}
}

// Ask is an engine.AskFunc that fails once the term has ended, because the next term has other connected producers.
func (l LedQueue) Ask(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error) {
	if wait.Closed(l.Term.Done()) {
		return queue.Effect{}, &wire.Error{Code: wire.LeaderChanged}
	}
	e, err := l.Queue.Ask(ctx, c)
	if err != nil && ctx.Err() != nil {
		err = &wire.Error{Code: wire.Uncommitted, Detail: "The queue did not commit in time"}
	}
	return e, err
}

// CauseOf describes an error without the effect and the remedy of its code, which are about a message.
func CauseOf(err *wire.Error) string {
	info, _ := wire.Lookup(err.Code)
	return cmp.Or(err.Detail, info.Meaning, err.Code.String())
}
