package engine

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// Use describes a subscription or a producer id, as the queue's leader sees it.
type Use struct {
	ID        string
	Identity  [32]byte // of its client; zero if the log has not recorded it
	Connected bool     // it has a stream on this node
	// Idle is the time since its last activity. It may be up to a second too high.
	Idle  time.Duration
	Timed bool // the queue has a time; otherwise Idle is 0

	Active    bool   // of a subscription: it is connected, and not waiting behind a single active consumer
	Unsettled uint64 // of a subscription
	NextSeq   uint64 // of a producer
	Messages  uint64 // of a producer: those that are in the queue
	// Session, Owner and From, of a subscription, are as in Held.
	Session     uint64
	Owner, From string

	spared bool // it is never ended for being idle
}

// IdleFor reports whether u may be ended because it has been idle for d. That excludes a connected one, a consumer that
// may still return after a change of leader, leases, which end by themselves, and the ids of movers.
func (u *Use) IdleFor(d time.Duration) bool { return !u.Connected && !u.spared && u.Idle >= d }

// Subscriptions returns the queue's subscriptions, sorted by id.
func (q *Queue) Subscriptions() []Use {
	all := read(q, (*queue.State).ListSubscriptions)
	now, list := q.Time(), make([]Use, len(all))
	for i, s := range all {
		stream := q.streams.consumer(s.Session)
		connected := s.Session != 0 && stream != nil
		list[i] = Use{
			ID: s.ID, Identity: s.Identity, Connected: connected, Idle: elapsed(s.LastActivity, now), Timed: now != 0,
			Active: connected && s.Active, Unsettled: s.Unsettled, spared: s.Session != 0 || s.Leases,
			Session: s.Session, Owner: s.Owner,
		}
		if stream != nil {
			list[i].From = stream.From()
		}
	}
	return sortedByID(list)
}

// Consumers counts the attached subscriptions that ask for messages, and the polls whose messages are still leased. A
// pull is not among them. One that has lost its stream is, because it holds its messages and may resume.
func (q *Queue) Consumers() uint64 {
	return read(q, func(s *queue.State) uint64 { return uint64(s.BusyPolls() + s.Consumers()) })
}

// Producers returns the queue's producer ids, sorted by id.
func (q *Queue) Producers(t *LeaderTerm) []Use {
	all := read(q, (*queue.State).ListProducers)
	now, list := q.Time(), make([]Use, len(all))
	for i, p := range all {
		list[i] = Use{
			ID: p.ID, Identity: p.Identity, Connected: t.holders.users(holderKey{p.ID, p.Identity}) > 0,
			Idle: elapsed(p.LastActivity, now), Timed: now != 0, NextSeq: p.NextSeq, Messages: p.Messages,
			spared: queue.IsMover(p.ID),
		}
	}
	return sortedByID(list)
}

func sortedByID(list []Use) []Use {
	slices.SortFunc(list, func(a, b Use) int { return strings.Compare(a.ID, b.ID) })
	return list
}

// elapsed returns the duration between two queue times.
func elapsed(then, now uint64) time.Duration {
	return time.Duration(now-min(then, now)) * time.Millisecond
}

// OldestAge returns the age of the oldest present message on the leader. It is 0 only if the queue is empty or has no
// time yet.
func (q *Queue) OldestAge() time.Duration { return q.ageOf((*queue.State).Oldest) }

// OldestReadyAge is OldestAge for the ready messages.
func (q *Queue) OldestReadyAge() time.Duration { return q.ageOf((*queue.State).OldestReady) }

func (q *Queue) ageOf(oldest func(*queue.State) (uint64, bool)) time.Duration {
	var published uint64
	var known bool
	q.Read(func(s *queue.State) { published, known = oldest(s) })
	now := q.Time()
	if !known || now == 0 {
		return 0
	}
	return max(elapsed(published, now), time.Millisecond)
}

// Ending says on which condition a subscription or producer id is ended. The zero value ends it in any case.
type Ending struct {
	IfIdle bool          // only if it is still not connected, and has not been active for Idle
	Idle   time.Duration // with IfIdle
}

// EndSubscription ends a subscription of the list, and reports whether it did. Its unsettled messages return to the
// queue, and its consumer gets wire.Unsubscribed.
func (t *LeaderTerm) EndSubscription(ctx context.Context, u Use, how Ending, ask AskFunc) (bool, *wire.Error) {
	c := queue.Command{Kind: queue.EndSubscriptions, Subscription: u.ID, Session: t.NewSession()}
	if how.IfIdle { // an Idle of 0 would end a consumer that has attached since the list was made
		c.Idle = uint64(max(how.Idle.Milliseconds(), 1))
	}
	return askEnd(ctx, c, u.ID, ask)
}

// EndProducer ends a producer id of the list, and reports whether it did. Any identity may then register the id, but
// its old sequences are refused.
//
// A connected producer is fenced first, so each of its messages either precedes the command in the log or is refused.
// Registrations of the id wait for the result.
func (t *LeaderTerm) EndProducer(ctx context.Context, u Use, how Ending, ask AskFunc) (bool, *wire.Error) {
	if err := CheckEndProducer(u.ID); err != nil {
		return false, err
	}
	h := t.holders.acquire(holderKey{u.ID, u.Identity})
	defer t.holders.release(h, nil)
	if !h.lock(ctx) {
		return false, &wire.Error{Code: wire.Stopping}
	}
	defer h.unlock()
	c := queue.Command{Kind: queue.EndProducers, Producer: u.ID, Session: t.NewSession()}
	if how.IfIdle {
		if t.holders.users(h.key) > 1 { // this call is one of them
			return false, nil
		}
		c.Idle = uint64(how.Idle.Milliseconds())
	}
	if p := t.holders.current(h.key); p != nil {
		p.ended.Store(true)
		p.fence(0)
	}
	return askEnd(ctx, c, u.ID, ask)
}

// CheckEndProducer refuses the id of a mover. Without it, a move that is repeated could not finish.
func CheckEndProducer(id string) *wire.Error {
	if !queue.IsMover(id) {
		return nil
	}
	return &wire.Error{Code: wire.Unsafe, Detail: fmt.Sprintf("The id %.80q moves messages here from another queue; it "+
		"is removed after that queue is deleted", id)}
}

func askEnd(ctx context.Context, c queue.Command, id string, ask AskFunc) (bool, *wire.Error) {
	if id == "" {
		panic("bug: engine: an empty id would end every subscription or producer")
	}
	e, err := ask(ctx, c)
	return err == nil && e.Count > 0, err
}

// users counts the streams that hold an id or are registering it, and the calls that are ending it.
func (t *holders) users(key holderKey) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[key]; h != nil {
		return h.refs
	}
	return 0
}

// endedError is the error for a producer whose id an admin has ended. It has the code of a fenced producer, which tells
// clients of every release that their unanswered messages were not stored.
func endedError(id string) *wire.Error {
	return &wire.Error{Code: wire.ProducerFenced, Detail: fmt.Sprintf("An admin deleted the id %.80q", id)}
}
