package admin

import (
	"context"
	"net/http"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/nodecall"
	"weida/broker/wire"
)

// leaderCall is a call to the node that leads a queue.
type leaderCall[Q, A any] struct {
	name    string       // never changes once it is released
	changes func(Q) bool // see cluster.LeaderCall
	serve   func(ledQueue, context.Context, Q) (A, *wire.Error)
	// dormant, unless it is nil, answers from the counts of a dormant replica, which then stays closed.
	dormant func(o *Operations, uid uint64, live *status.Live) A

	call nodecall.Call[Q, A] // set by declareOnLeader
}

// ledQueue is a queue that this node leads, for the handler of a leaderCall.
type ledQueue struct {
	cluster.LedQueue
	node *Operations
}

// declareOnLeader is cluster.DeclareOnLeader for a handler that needs the node's Operations.
func declareOnLeader[Q, A any](c leaderCall[Q, A]) leaderCall[Q, A] {
	serve := func(o *Operations, ctx context.Context, uid uint64, r Q) (a A, _ error) {
		if s := o.cluster.Dormant(uid); c.dormant != nil && s != nil && s.Live() != nil {
			if live, answers := o.dormantLive(s); answers {
				return c.dormant(o, uid, &live), nil
			}
			return a, cluster.NotLeading()
		}
		led := func(l cluster.LedQueue, ctx context.Context, r Q) (A, *wire.Error) {
			return c.serve(ledQueue{l, o}, ctx, r)
		}
		return cluster.ServeAsLeader(ctx, o.cluster, uid, r, led)
	}
	c.call = nodecall.DeclareForGroup(&calls, c.name, serve)
	return c
}

// onLeader makes the call for the queue with a uid.
func (c leaderCall[Q, A]) onLeader(ctx context.Context, o *Operations, uid uint64, r Q) (A, error) {
	return cluster.LeaderCall[Q, A]{Call: c.call, Changes: c.changes}.OnLeader(ctx, o.cluster, uid, r)
}

// with returns the call with a request, for askQueue and changeQueue.
func (c leaderCall[Q, A]) with(o *Operations, r Q) func(context.Context, uint64) (A, error) {
	return func(ctx context.Context, uid uint64) (A, error) { return c.onLeader(ctx, o, uid, r) }
}

// queueRoutes serves the requests that go to a queue's leader.
type queueRoutes struct {
	*observer
	changes  *changeLimits
	users    queueUsers
	redriver redriver
}

// askQueue makes a call for the queue that a request names, and turns its error into a refusal.
func askQueue[A any](s *queueRoutes, c *httpapi.Call, call func(context.Context, uint64) (A, error)) (a A, _ error) {
	uid, err := s.queueUID(c)
	if err != nil {
		return a, err
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	if a, err = call(ctx, uid); err != nil {
		return a, refusedByLeader(err)
	}
	return a, nil
}

// changeQueue is askQueue for a call that counts against the limit on concurrent changes.
func changeQueue[A any](s *queueRoutes, c *httpapi.Call, call func(context.Context, uint64) (A, error)) (a A, _ error) {
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	return askQueue(s, c, call)
}

// refusedByLeader converts the error of askQueue.
func refusedByLeader(err error) *httpapi.Refusal {
	no := refusedByQueue(err, wire.Unsafe, wire.MessageUnavailable, wire.QueueFull, wire.QueueClosing, wire.QueueDeleted,
		wire.TooLarge, wire.OutOfRange, wire.BodyDamaged, wire.NoHistory)
	if no.Code == wire.BadRequest && no.Status == http.StatusServiceUnavailable {
		no.Status = http.StatusBadRequest
	}
	return no
}

// needsBacklog refuses a request for a stream.
func (l ledQueue) needsBacklog(detail string) *wire.Error {
	if l.Queue.Policy().Stream {
		return &wire.Error{Code: wire.IsStream, Detail: detail}
	}
	return nil
}
