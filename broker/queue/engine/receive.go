package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// pollEndWait is how long a poll that is over waits for the log to end its subscription. After that it is answered with
// what it has, and later deliveries are returned to the queue.
const pollEndWait = 5 * time.Second

// Poll asks for leased deliveries. A lease stays unsettled until its deadline, whatever happens to the poll, its stream
// or the leader.
type Poll struct {
	Identity   [32]byte      // of the client, who alone may settle the leases
	Max        int           // the most deliveries; 1 to wire.ReceiveMax
	AckTimeout time.Duration // of the leases; 0 is the policy's, or else queue.LeaseTimeout
	Token      uint64        // names the poll in withdrawals; 0 for none
	From       string        // the client's address, for Held
}

// Receiver is one poll. It takes part in the round-robin of the consumers until it has a delivery or is canceled. Its
// result waits until the log has ended its subscription, so it has every message that was assigned to it.
type Receiver struct {
	q        *Queue
	term     *LeaderTerm
	poll     Poll
	session  uint64
	done     chan struct{} // closed under mu
	outdated atomic.Bool   // expectPolicy has ended the poll

	mu sync.Mutex
	// guarded by mu
	got       []queue.Effect
	err       *wire.Error
	pinned    uint64      // the queue time of the first delivery, until the result is known
	ending    bool        // the subscription has ended, or the command for that is proposed
	stopTimer func() bool // of pollEndWait; nil if there is none
}

// StartReceive begins a poll without waiting. The caller ends it with Cancel or Abandon, unless Done is closed first.
// The errors are those of raftstore.Group.Propose, or a *wire.Error; Refusal converts both.
func (q *Queue) StartReceive(t *LeaderTerm, poll Poll) (*Receiver, error) {
	lease := queue.Command{
		Kind: queue.Lease, Identity: poll.Identity, Limit: uint64(poll.Max), Delay: millis(poll.AckTimeout),
		Token: poll.Token, RaisesLimits: true,
	}
	if err := cmp.Or(checkCount("messages", poll.Max, wire.ReceiveMax),
		checkDuration("ack timeout", lease.Delay), q.CheckOwner()); err != nil {
		return nil, err
	}
	policy := q.Policy().AckTimeout
	if proposed := t.polls.policy.Load(); proposed != nil {
		policy = proposed.AckTimeout
	}
	if lease.Delay == 0 && policy == 0 {
		lease.Delay = queue.LeaseTimeout
	}
	r := &Receiver{q: q, term: t, poll: poll, session: t.NewSession(), done: make(chan struct{})}
	lease.Session, lease.Subscription = r.session, ephemeralID(r.session)
	q.clock.hold(cmp.Or(lease.Delay, policy))
	q.streams.addConsumer(r.session, pollStream{r})
	if !t.polls.add(r) {
		q.streams.removeConsumer(r.session)
		q.clock.release()
		return nil, t.ended(q)
	}
	if err := q.proposer.proposeCommands(&proposal{
		dropped: func(err error) { r.end(Refusal(err)) },
		unknown: func(err error) { r.answer(indeterminate(err)); r.Cancel() },
	}, lease); err != nil {
		r.end(nil)
		return nil, err
	}
	return r, nil
}

func checkCount(what string, n, limit int) *wire.Error {
	if 1 <= n && n <= limit {
		return nil
	}
	return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf("%d %s; 1 to %d are allowed", n, what, limit)}
}

// Done is closed when the result is known.
func (r *Receiver) Done() <-chan struct{} { return r.done }

// Result returns the Assigned effects of a poll that is done, or why it has none. A canceled poll may have neither.
//
// If the term ends before the poll does, the log may assign more to it. A poll with a token then has only the error, so
// that its client withdraws all of its leases.
func (r *Receiver) Result() ([]queue.Effect, *wire.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.got) > 0 && (r.err == nil || r.poll.Token == 0) {
		return r.got, nil
	}
	return nil, r.err
}

// Cancel stops waiting for messages. Done is closed a little later, and the result may still have deliveries.
func (r *Receiver) Cancel() {
	r.mu.Lock()
	first := !r.ending
	r.ending = true
	if first && !wait.Closed(r.done) {
		r.stopTimer = r.q.o.Clock.AfterFunc(pollEndWait, func() { r.answer(nil) })
	}
	r.mu.Unlock()
	if first {
		r.q.proposer.proposeCleanup(queue.Command{Kind: queue.Unsubscribe, Subscription: ephemeralID(r.session)})
	}
}

// Abandon ends a poll whose result nobody will read. Its deliveries return to the queue at once.
func (r *Receiver) Abandon() {
	r.answer(nil)
	r.Cancel() // first, so that the poll is not assigned what it returns
	r.mu.Lock()
	got := r.got
	r.got = nil
	r.mu.Unlock()
	r.q.ReturnUnseen(r.poll, got)
}

// answer fixes the result, unless it is fixed.
func (r *Receiver) answer(err *wire.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wait.Closed(r.done) {
		return
	}
	if r.stopTimer != nil {
		r.stopTimer()
	}
	if r.pinned != 0 {
		r.q.clock.resolved(r.pinned, false)
	}
	r.err = err
	close(r.done)
}

// end is called when the poll has no subscription, or this node will hear no more of it.
func (r *Receiver) end(err *wire.Error) {
	r.mu.Lock()
	r.ending = true
	r.mu.Unlock()
	if r.term.polls.remove(r) {
		r.q.streams.removeConsumer(r.session)
		r.q.clock.release()
	}
	r.answer(err)
}

// assigned takes a delivery. It is called on the shard.
func (r *Receiver) assigned(e queue.Effect) {
	r.term.leaseHosts.note(r.q.state, e.Offset, r.poll.From)
	r.mu.Lock()
	late := wait.Closed(r.done)
	if !late {
		if len(r.got) == 0 {
			r.pinned = r.q.state.Time()
			r.q.clock.pin(r.pinned)
		}
		// The poll gets a message again if an operator closes its lease before the poll has ended.
		r.got = slices.DeleteFunc(r.got, func(earlier queue.Effect) bool { return earlier.Offset == e.Offset })
		r.got = append(r.got, e)
	}
	full := len(r.got) == r.poll.Max
	r.mu.Unlock()
	r.Cancel()
	if late {
		r.q.ReturnUnseen(r.poll, []queue.Effect{e})
	} else if full { // nothing more can be assigned
		r.answer(nil)
	}
}

// pollStream is the ConsumerStream of a Receiver. It proposes no settles, so it gets only events. Its leases
// outlast it, so the queue records their address and ends them with the permission.
type pollStream struct{ r *Receiver }

func (s pollStream) Event(e queue.Effect) (backlog int) {
	switch e.Kind {
	case queue.Assigned:
		s.r.assigned(e)
	case queue.Ended:
		var err *wire.Error
		if e.Reason == queue.Closed {
			err = &wire.Error{Code: wire.QueueDeleted, Detail: UnusedDetail}
		}
		s.r.end(err)
	case queue.SubscriptionsFull:
		s.r.end(&wire.Error{Code: wire.TooManySubs, Detail: fmt.Sprintf(
			"The limit is %d, and each waiting receive counts as one", queue.RaisedSubscriptionsMax)})
	case queue.Excluded:
		s.r.end(&wire.Error{Code: wire.InExclusiveUse})
	default:
	}
	return 0
}

func (pollStream) Settled(wire.Settled)  {}
func (pollStream) Extended(wire.Settled) {}
func (pollStream) HoldEvents(bool)       {}
func (pollStream) PolicyChanged()        {}
func (pollStream) Revoked() bool         { return false }
func (pollStream) From() string          { return "" }
func (pollStream) Dropped(error)         {}
func (pollStream) Overdue(*wire.Error)   {}
func (pollStream) PendingSettles() int   { return 0 }

// pollSet holds the polls of one LeaderTerm that have not ended. The zero value is empty.
type pollSet struct {
	policy atomic.Pointer[queue.Policy] // one that is proposed and not yet applied, or nil

	mu     sync.Mutex
	closed bool                 // guarded by mu
	polls  map[uint64]*Receiver // guarded by mu; by session
}

// add returns false after close.
func (s *pollSet) add(r *Receiver) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if s.polls == nil {
		s.polls = make(map[uint64]*Receiver)
	}
	s.polls[r.session] = r
	return true
}

func (s *pollSet) empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.polls) == 0
}

// remove reports whether the set had r.
func (s *pollSet) remove(r *Receiver) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, had := s.polls[r.session]
	delete(s.polls, r.session)
	return had
}

// close ends all polls. What they have received stays leased.
func (s *pollSet) close(why error) {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	for _, r := range s.list() {
		r.end(Refusal(why))
	}
}

func (s *pollSet) list() []*Receiver {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.polls), func(a, b *Receiver) int { return cmp.Compare(a.session, b.session) })
}

// expectPolicy makes a policy count for the commands that are proposed until release. A poll has recorded whether the
// policy has an ack timeout, so the waiting ones end if that changes.
func (q *Queue) expectPolicy(p *queue.Policy) (release func()) {
	q.clock.hold(p.AckTimeout)
	t := q.Leadership().Local
	if t == nil || (p.AckTimeout == 0) == (q.Policy().AckTimeout == 0) {
		return q.clock.release
	}
	t.polls.policy.Store(p)
	for _, r := range t.polls.list() {
		if r.poll.AckTimeout == 0 {
			r.outdated.Store(true)
			r.Cancel()
		}
	}
	return func() {
		t.polls.policy.CompareAndSwap(p, nil)
		q.clock.release()
	}
}

// Receive runs a poll. It returns the Assigned effects as soon as there are any, and none if wait passes or the queue
// is Gone first. If ctx ends first, what was assigned returns to the queue. If the term ends first, the code is
// wire.LedElsewhere or wire.LeaderChanged.
func (q *Queue) Receive(ctx context.Context, t *LeaderTerm, poll Poll, wait time.Duration) (
	[]queue.Effect, *wire.Error,
) {
	var r *Receiver
	end := q.o.Clock.Now().Add(wait)
	if err := q.RetryWhileFull(ctx, func() (err error) {
		r, err = q.StartReceive(t, poll)
		return err
	}); err != nil {
		return nil, Refusal(err)
	}
	if wait <= 0 {
		r.Cancel()
	} else {
		defer q.o.Clock.AfterFunc(wait, r.Cancel)()
	}
	select {
	case <-r.Done():
		got, err := r.Result()
		switch {
		case ctx.Err() != nil:
		case r.outdated.Load() && len(got) == 0 && err == nil:
			return q.Receive(ctx, t, poll, end.Sub(q.o.Clock.Now()))
		default:
			return got, err
		}
	case <-ctx.Done():
	case <-q.Gone():
		r.Abandon()
		return nil, nil
	}
	r.Abandon()
	return nil, &wire.Error{Code: wire.Stopping}
}
