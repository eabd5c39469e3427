package exchange

import (
	"context"
	"sync"
	"time"

	"weida/broker/control"
	"weida/internal/host/wait"
)

// RoutesAge is how long a node routes by its registry after it has compared that with the control leader's. It is less
// than the time for which a change of a binding waits for a silent node.
const RoutesAge = time.Second

// electionWait is how long after the leader was first asked a message without a route waits for the next leader.
const electionWait = 5 * time.Second

// follower keeps a node that was stopped, paused or cut off from routing by bindings that have changed meanwhile. It
// asks the control leader only while messages arrive. While the leader answers neither this node nor one that it
// reaches, no message waits for it.
//
// It asks twice in each RoutesAge. Without a control leader, one message waits for RoutesAge, and the others pass.
//
// If the leader does not answer, the node borrows a snapshot of the registry from a node that has caught up. Only
// routing reads that snapshot, and only until the node's own log has reached it. Refusing to confirm would need no
// snapshot, but any new binding would then stop all publishers of the node.
type follower struct {
	ctx     context.Context
	catchUp func(context.Context) bool
	spawn   func(func())
	failed  func() // called after each attempt to catch up that has failed
	reached func() // called after one that has succeeded

	mu      sync.Mutex
	current time.Time     // guarded by mu; the registry has every change from before this time
	asking  chan struct{} // guarded by mu; closed when the leader has answered; nil if it is not being asked
	asked   time.Time     // guarded by mu; when asking was made
	silent  bool          // guarded by mu; the leader has not answered in time
}

// AwaitRoutes is called before a message that has arrived at the time now is routed from an exchange. It reports
// whether the bindings are current.
func (r *Router) AwaitRoutes(exchange string, now time.Time) (current bool) {
	if current = r.follower.await(now); !current {
		r.outdated.add(exchange)
	}
	return current
}

// AwaitOwner waits briefly while the registry says that a queue is ownerless which a client has just declared or begun
// to consume. The client's next publish then finds a route.
func (r *Router) AwaitOwner(ctx context.Context, queue string) {
	ownerless := func() (is bool) {
		r.o.Read(func(s *control.State) {
			if routes := control.RoutesOf(s); routes.HasOwnerless() {
				q, _ := s.Queue(queue)
				is = routes.IsOwnerless(q.Metadata.UID)
			}
		})
		return is
	}
	for began := time.Now(); ownerless() && time.Since(began) < RoutesAge && wait.Sleep(ctx, time.Millisecond); {
	}
}

// await waits until the registry is no older than RoutesAge at the time now. It returns false if that has not happened
// within RoutesAge.
func (f *follower) await(now time.Time) (current bool) {
	f.mu.Lock()
	age := now.Sub(f.current)
	if age > RoutesAge/2 && f.asking == nil {
		f.asking = make(chan struct{})
		f.asked = now
		f.spawn(f.ask)
	}
	asking, silent := f.asking, f.silent
	f.mu.Unlock()
	if age <= RoutesAge || silent {
		return age <= RoutesAge
	}
	if wait.Within(asking, RoutesAge) {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.silent = f.asking == asking
	return false
}

// awaitElection is called after await has returned false. It reports whether a leader has answered since.
func (f *follower) awaitElection() bool {
	f.mu.Lock()
	asking, left := f.asking, electionWait-time.Since(f.asked)
	f.mu.Unlock()
	return asking == nil || (left > 0 && wait.Within(asking, left))
}

// isSilent reports whether the control leader has not answered in time.
func (f *follower) isSilent() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.silent
}

// reach waits until the registry has every change from before a time. It returns false if the control leader is silent.
func (f *follower) reach(t time.Time) bool {
	for f.isBefore(t) {
		if !f.await(t.Add(RoutesAge)) {
			return false
		}
	}
	return true
}

func (f *follower) isBefore(t time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current.Before(t)
}

// ask catches up, however long that takes.
func (f *follower) ask() {
	began := time.Now()
	for !f.catchUp(f.ctx) {
		if f.failed(); !wait.Sleep(f.ctx, retryInterval) {
			break
		}
		began = time.Now()
	}
	f.mu.Lock()
	close(f.asking)
	f.current, f.asking, f.silent = began, nil, false
	f.mu.Unlock()
	if f.ctx.Err() == nil {
		f.reached()
	}
}

// retryInterval is the time between two attempts to reach a leader.
const retryInterval = 100 * time.Millisecond
