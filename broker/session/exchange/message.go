package exchange

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

const (
	// CopyWithin is how long a copy waits for further replicas, unless its message says otherwise. It ends before the
	// target's patience, so that a stored copy is below_request instead of indeterminate.
	CopyWithin = 3 * time.Second
	// copyRate is the bytes per second at which the copies of a large body have to be stored.
	copyRate = 1 << 20
	// copyTimeMax limits the time that they get for that.
	copyTimeMax = time.Minute
)

// Message is a message that has been routed.
type Message struct {
	router   *Router
	began    time.Time
	opened   time.Time // when its Publisher or Sender began
	producer string
	numbered bool           // the message is a Sender's
	message  client.Message // without a want, each copy asks for its queue's durability
	exchange string         // "" for the default one
	keys     Keys
	outdated bool // the node's bindings may have been old when it was routed
	delay    delay
	queues   []*destination
	deferral routing.Deferral
	refusals map[uint64]*wire.Error // see Refuse

	// A message that is routed again has the queues that have ended, and all that it has had; see rehash.go.
	former, served []*destination

	asIfDue     bool // it only finds the queues behind a delayed exchange; see behindDelay
	awaitsQueue bool // a delayed exchange on its way has no queue yet

	results []wire.Copy // by the index in queues
	left    atomic.Int32
	done    func([]wire.Copy)
	keptFor int // guarded by keeper.mu; the absences that have the message in large
}

// check refuses a message with a body of the given size if one of its queues would. It also reads the delay.
func (m *Message) check(size uint64) *wire.Error { return cmp.Or(m.checkQueues(size), m.readDelay()) }

func (m *Message) checkQueues(size uint64) *wire.Error {
	for _, q := range m.queues {
		if refused := q.check(m.message.Want, size); refused != nil {
			if refused.Code == wire.TooLarge {
				m.router.tooLarge.add(q.uid)
			}
			return refused
		}
	}
	return nil
}

// RequireRoute refuses a message whose queues are all ownerless. It is for a publisher that wants to know of a message
// without a route.
func (m *Message) RequireRoute() *wire.Error {
	if m.hasRoute() {
		return nil
	}
	return m.router.refuse(m.unroutable())
}

func (m *Message) hasRoute() bool {
	return slices.ContainsFunc(m.queues, func(q *destination) bool { return !q.ownerless })
}

// unroutable returns the refusal of a message that reaches no queue.
func (m *Message) unroutable() *wire.Error {
	switch {
	case m.outdated && m.numbered:
		return ErrOutdated
	case m.outdated: // its publisher may allow wire.Unroutable
		return errOutdatedRetry
	}
	return &wire.Error{Code: wire.Unroutable, Detail: fmt.Sprintf(
		"The routing key %q reaches no queue from the exchange %q", m.keys.First, m.exchange)}
}

// ImmediateQueues returns the uids of the queues that keep the message only if a consumer takes it at once.
func (m *Message) ImmediateQueues() (uids []uint64) {
	for _, q := range m.queues {
		if (q.zeroLimit || m.message.TTL == time.Millisecond) && (!q.holds || m.delay.headers == nil) {
			uids = append(uids, q.uid)
		}
	}
	return uids
}

// AwaitsRestore reports whether one of the message's queues takes no copies until a restore has loaded it.
func (m *Message) AwaitsRestore() bool {
	return slices.ContainsFunc(m.queues, func(q *destination) bool { return q.restoring })
}

// Reaches reports whether the queue with a uid is one of the message's.
func (m *Message) Reaches(uid uint64) bool {
	return slices.ContainsFunc(m.queues, func(q *destination) bool { return q.uid == uid })
}

// UIDs yields the uids of the message's queues.
func (m *Message) UIDs(yield func(uint64) bool) {
	for _, q := range m.queues {
		if !yield(q.uid) {
			return
		}
	}
}

// Queues yields the names of the message's queues.
func (m *Message) Queues(yield func(string) bool) {
	for _, q := range m.queues {
		if !yield(q.name) {
			return
		}
	}
}

// Targets yields the uid and the name of each of the message's queues.
func (m *Message) Targets(yield func(uint64, string) bool) {
	for _, q := range m.queues {
		if !yield(q.uid, q.name) {
			return
		}
	}
}

// HeaderBytes returns about what the message's headers take in a queue.
func (m *Message) HeaderBytes() (n int64) {
	for _, h := range m.message.Headers {
		n += int64(len(h.Key) + len(h.Value))
	}
	return n
}

// Refuse makes a refusal the result of the copy for the queue with a uid. Send then leaves that copy out.
func (m *Message) Refuse(uid uint64, why *wire.Error) {
	if m.refusals == nil {
		m.refusals = make(map[uint64]*wire.Error)
	}
	m.refusals[uid] = why
}

// Send sends the copies without waiting, and returns how many producers it opens for them. It keeps body.
//
// Send calls done once, with a result for each queue. A queue that has refused its copy because it is being deleted
// counts as unbound, so the results may be empty. done may be called from any goroutine, and must not block.
func (m *Message) Send(body []byte, done func([]wire.Copy)) (opened int) {
	if slices.ContainsFunc(m.queues, func(q *destination) bool { return q.hashed }) {
		m.router.rehash()
	}
	return m.send(body, done)
}

func (m *Message) send(body []byte, done func([]wire.Copy)) (opened int) {
	m.message.Bytes, m.done = body, done
	if time.Since(m.began) > RoutesAge { // it has waited in a transaction
		m.began = time.Now()
	}
	m.results = make([]wire.Copy, len(m.queues))
	m.left.Store(int32(len(m.queues)))
	for i, q := range m.queues {
		if why := m.refusals[q.uid]; why != nil {
			messageCopy{m, i}.report(&client.Result{Outcome: client.Refused, Err: why})
		} else if m.router.send(messageCopy{m, i}) {
			opened++
		}
	}
	return opened
}

// complete calls done. A queue's node may know of its deletion before this node does, so this node then catches up
// first.
func (m *Message) complete() {
	for i := range m.results {
		if c := &m.results[i]; reportsDeletion(c.Code) && !m.unbound(m.queues[i], c) {
			m.router.spawn(func() {
				m.router.o.CatchUp(m.router.ctx) // without the control leader, the refusal stands
				m.answer()
			})
			return
		}
	}
	m.answer()
}

func reportsDeletion(code wire.Code) bool { return endsQueue(code) || code == wire.UnknownQueue }

func endsQueue(code wire.Code) bool { return code == wire.QueueClosing || code == wire.QueueDeleted }

// answer calls done with the results of the queues that count as bound. A kept copy does not weaken the evidence of a
// stored one.
func (m *Message) answer() {
	bound, stored := m.results[:0], false
	for i, c := range m.results {
		if c.Answer == wire.TypeEvidence || !m.unbound(m.queues[i], &c) {
			bound = append(bound, c)
			stored = stored || c.Answer == wire.TypeEvidence && !isKept(c)
		}
	}
	if stored {
		bound = slices.DeleteFunc(bound, isKept)
	}
	m.done(bound)
}

// unbound reports whether a queue whose copy has failed counts as not bound.
func (m *Message) unbound(q *destination, c *wire.Copy) bool {
	if q.holds || c.Queue != q.name { // the latter is the result of another queue; see rehash.go
		return false
	}
	if q.isExclusive() || m.numbered { // a Sender's client could not tell a deletion from a fault
		return endsQueue(c.Code) || m.router.deleted(q.uid)
	}
	return c.Answer == wire.TypeRefused && reportsDeletion(c.Code) && m.router.deleted(q.uid)
}

// messageCopy is the copy of a message for one of its queues.
type messageCopy struct {
	*Message
	index int
}

func (c messageCopy) queue() *destination { return c.queues[c.index] }

func (m *Message) size() int {
	size := len(m.message.Bytes)
	for _, h := range m.message.Headers {
		size += len(h.Value)
	}
	return size
}

// waitsForReplicas reports whether the copy wants more replicas than its commit needs.
func (c messageCopy) waitsForReplicas() bool {
	return c.message.Want.Replicas > c.queue().offer.Replicas/2+1
}

// grace is how much longer than others the copy may take: for a large body, and for the Within of its message.
func (c messageCopy) grace() time.Duration {
	var grace time.Duration
	if c.size() > wire.InlineMax {
		grace = min(time.Duration(c.size()/(copyRate/1000)*len(c.queues))*time.Millisecond, copyTimeMax)
	}
	if c.waitsForReplicas() {
		grace += c.message.Within
	}
	return grace
}

// forProducer returns the copy as a producer takes it.
func (c messageCopy) forProducer() client.Message {
	m := c.message
	c.delay.apply(c.queue(), &m)
	m.Want = cmp.Or(m.Want, wire.Stored(c.queue().offer.Persistence))
	if c.waitsForReplicas() {
		m.Within = cmp.Or(m.Within, CopyWithin)
	}
	if len(m.Bytes) > wire.InlineMax {
		m.Bytes, m.Body, m.Length = nil, bytes.NewReader(m.Bytes), int64(len(m.Bytes))
	}
	return m
}

// refuse finishes a copy that was not sent.
func (c messageCopy) refuse(why *wire.Error) {
	c.finish(&client.Result{Outcome: client.Refused, Err: why})
}

// finish takes the result of a copy that Router.send has got.
func (c messageCopy) finish(r *client.Result) { c.conclude(r, r.Outcome == client.Refused) }

// conclude is finish. unstored says that the copy has certainly not arrived.
func (c messageCopy) conclude(r *client.Result, unstored bool) {
	awaited, excused := true, false
	if c.queue().isExclusive() {
		awaited, excused = c.router.keeper.settle(c, r)
	}
	switch {
	case unstored && c.hasLostQueue(r.Err) && c.routeAgain(awaited):
	case excused:
		c.confirmMissed()
	case awaited:
		c.report(r)
	}
}

// report records a result as the publisher sees it.
func (c messageCopy) report(r *client.Result) {
	result := wire.Copy{Queue: c.queue().name, Answer: wire.TypeIndeterminate}
	switch r.Outcome {
	case client.OK:
		result.Answer = wire.TypeEvidence
	case client.BelowRequest:
		result.Answer = wire.TypeBelow
	case client.Refused:
		result.Answer = wire.TypeRefused
	default:
	}
	if result.Answer == wire.TypeEvidence || result.Answer == wire.TypeBelow {
		result.Evidence, result.Offset, result.Term, result.Repeat = r.Evidence, r.Offset, r.Term, r.Repeat
	}
	if r.Err != nil {
		result.Code = r.Err.Code
		result.Detail = strings.ToValidUTF8(r.Err.Detail[:min(len(r.Err.Detail), wire.CopyDetailMax)], "")
	}
	c.record(result)
}

func (c messageCopy) record(result wire.Copy) {
	c.results[c.index] = result
	if c.left.Add(-1) == 0 {
		c.complete()
	}
}
