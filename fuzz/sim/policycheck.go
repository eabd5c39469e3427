package main

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/raftstore"
)

// model judges what the commands of one queue's log did with its messages. It takes durations from what the users asked
// for and times from the true clock, never from the log. check.go lists its rules.
type model struct {
	k      *checker
	l      *ledger
	g      raftstore.GroupID
	replay bool            // the commands have been counted before
	now    micros          // the latest proposal so far; nothing that a command does can be earlier
	index  raftstore.Index // of the command's entry

	policy  control.DeliveryPolicy
	ticked  bool
	present map[queue.Ref]*tracked
	byOff   map[uint64]*tracked // also those that have left
	counts  queue.Counts        // Dead, TimedOut and the removals

	ready uint64 // messages that were ready after the last command

	holders map[string]*holder // by subscription
	line    uint64             // places given out in the line of a single active consumer

	prioritized   bool // a message with a priority has been stored
	hadUnboundKey bool // a policy has had unboundKey

	withdrawnPolls map[uint64]bool // by token

	withoutTokens map[[32]byte]bool // the identities that have polled without a token

	pause   pauseModel
	spared  uint64 // how far closes may have filled the queue beyond its maximum length
	usage   usage
	history historyModel

	moves  map[uint64]*tracked        // by the sequence of their move
	stamps map[uint64]queue.MoveStamp // likewise
	copies map[*stored]bool           // the messages of other queues that were moved here
}

// tracked is a message that the queue has stored.
type tracked struct {
	*stored
	offset   uint64
	priority uint8
	group    string // "" if it has none in this queue
	// concurrency is the highest that the queue has given its groups since the publish.
	concurrency uint64
	published   micros
	wait        span // before its next delivery

	attempts  uint64
	holder    *holder     // nil unless it is under delivery
	open      *assignment // the last one
	timeout   span        // of the open delivery; without a length it has none
	rest      span        // of the timeout, from when the consumer got the delivery
	grace     span        // of the timeout, from a resume or a change of leader
	doomed    queue.DeadReason
	dead      queue.DeadReason
	move      *move // nil unless it is being moved
	selected  bool  // an operator has selected it for its last move
	surplus   bool  // the queue has dropped it for its maximum length
	immediate bool  // its time to live is 0
	left      bool

	scheduled  bool // it joins the queue when its delay ends
	metZeroTTL bool // it is scheduled, and may have arrived under a time to live of 0
}

// holder is a subscription, or a poll with its leases.
type holder struct {
	session   uint64 // 0 while it is detached
	place     uint64 // in the line; 0 for all that attached before the first Tick
	poll      bool
	identity  [32]byte
	token     uint64 // 0 if it has none; a poll keeps it for its leases
	suspended bool
	priority  int32
	timedOut  bool // a delivery has timed out, so its priority may not count

	handedOver bool // it is cancelled, and no single active consumer waits for it
}

func newModel(k *checker, l *ledger, g raftstore.GroupID) *model {
	return &model{
		k: k, l: l, g: g, present: map[queue.Ref]*tracked{}, byOff: map[uint64]*tracked{}, holders: map[string]*holder{},
		moves: map[uint64]*tracked{}, copies: map[*stored]bool{}, withdrawnPolls: map[uint64]bool{},
		stamps: map[uint64]queue.MoveStamp{}, withoutTokens: map[[32]byte]bool{},
	}
}

func (m *model) count(r rule) {
	if !m.replay {
		m.k.stats.rule(r)
	}
}

// all returns the present messages in order.
func (m *model) all() []*tracked {
	return slices.SortedFunc(maps.Values(m.present), func(a, b *tracked) int { return cmp.Compare(a.offset, b.offset) })
}

// waiting reports whether a message waits for the end of a delay.
func (m *model) waiting() bool {
	return slices.ContainsFunc(m.all(), func(t *tracked) bool { return t.wait.from+t.wait.length > m.k.now })
}

// apply judges one command with its effects. The ledger's state has applied it.
func (m *model) apply(c *appliedCommand, effects []queue.Effect) {
	m.now, m.index = max(m.now, c.proposed), c.index
	ofBacklog := true
	if m.k.o.history {
		effects, ofBacklog = m.followHistory(c, effects)
	}
	if !ofBacklog || m.followUse(c, effects) {
		return
	}
	m.command(c, effects)
	firstDrop := m.firstDrop(effects)
	for i, e := range effects {
		m.checkRejection(e, m.ready, c.Scheduled)
		switch t := m.byOff[e.Offset]; e.Kind {
		case queue.Published:
			m.published(c, e.Offset)
		case queue.Assigned:
			m.assigned(c, t, e)
		case queue.Settled:
			m.settled(c, t)
		case queue.Repeated:
			m.count(map[queue.Kind]rule{queue.Settle: settleRepeated, queue.SettleLease: leaseSettleRepeated}[c.Kind])
		case queue.TimedOut:
			m.timedOut(c, t)
		case queue.Freed:
			if dropped := m.present[e.Ref]; dropped != nil && i >= firstDrop {
				dropped.surplus = true
			}
			m.freed(c, e.Ref, e.Count)
			if e.Scattered != nil {
				for first, n := range e.Scattered.BodyRuns {
					m.freed(c, first, n)
				}
				for ref := range e.Scattered.LargeBodies {
					m.freed(c, ref, 1)
				}
			}
		case queue.MoveBegun:
			m.moveBegun(c, e)
		case queue.Duplicate, queue.Refused:
			m.notStored(c, e)
		case queue.ProducerEnded:
			m.count(producerEnded)
		default:
		}
	}
	m.findDead()
	m.checkLength(c)
	m.ready = m.l.state.Counts().Ready
	m.checkGroups(effects)
}

// freed judges the messages of n bodies that are no longer needed.
func (m *model) freed(c *appliedCommand, first queue.Ref, n uint64) {
	for ref := first; ref.Seq < first.Seq+n; ref.Seq++ {
		if t := m.present[ref]; t != nil {
			m.removed(c, t)
			delete(m.present, ref)
		}
	}
}

// command follows what a command does before its effects: to the policy, the subscriptions and the move.
func (m *model) command(c *appliedCommand, effects []queue.Effect) {
	switch h := m.holders[c.Subscription]; c.Kind {
	case queue.Tick:
		m.ticked = true
	case queue.SetPolicy:
		m.setPolicy(c)
	case queue.Attach, queue.Lease:
		m.attach(c, effects)
	case queue.Detach:
		if h != nil && h.session == c.Session {
			m.lose(h)
		}
	case queue.WithdrawCredit:
		if h := m.holders[c.Subscription]; c.HandsOver && h != nil && h.session == c.Session {
			h.handedOver = true
		}
	case queue.Suspend:
		m.suspend(c)
	case queue.WithdrawPoll:
		m.withdrawPoll(c)
	case queue.DetachBelow:
		for _, id := range sortedKeys(m.holders) {
			if h := m.holders[id]; h.session < c.Session {
				m.lose(h)
			}
		}
	case queue.Unsubscribe:
		m.unsubscribe(c.Subscription)
	case queue.EndSubscriptions:
		if effects[0].Count > 0 {
			m.count(subscriptionEnded)
			m.unsubscribe(c.Subscription)
			m.endLeases(c.Subscription)
		}
	case queue.EndMove:
		m.moveKept(c, effects[0])
	case queue.Owe:
		m.count(messageOwed)
	case queue.ParkMove:
		m.moveParked(effects[0])
	case queue.AbortMove:
		m.moveAborted(effects[0])
	default:
		m.followLever(c, effects)
	}
}

func (m *model) endOfLine() uint64 {
	if m.ticked {
		m.line++
	}
	return m.line
}

func (m *model) setPolicy(c *appliedCommand) {
	if m.policy = m.l.policies[*c.Policy]; len(m.present) > 0 {
		m.count(policyChanged)
	}
	m.hadUnboundKey = m.hadUnboundKey || m.policy.DeadLetterRoutingKey == unboundKey
	for _, t := range m.present {
		t.concurrency = max(t.concurrency, m.policy.GroupConcurrency)
		t.metZeroTTL = t.metZeroTTL || (t.scheduled && m.policy.TTLZero)
		if t.holder != nil && t.timeout.length == 0 {
			t.timeout = span{c.proposed, microsOf(m.policy.AckTimeout), ackTimeout}
		}
	}
}

// lose detaches a holder. The deliveries of a subscription fail, and those of a poll stay leased.
func (m *model) lose(h *holder) {
	if h.session = 0; h.poll {
		return
	}
	for _, t := range m.all() {
		if t.holder != h {
			continue
		}
		if m.failed(t, 0, span{}); h.awaited() {
			m.count(notResumed)
		}
	}
	h.token, h.suspended, h.handedOver = 0, false, false
}

func (m *model) unsubscribe(id string) {
	if h := m.holders[id]; h != nil {
		m.lose(h)
		delete(m.holders, id)
	}
}

// endLeases fails the leases that an admin has ended by the id under which they are listed.
func (m *model) endLeases(id string) {
	for _, t := range m.present {
		if h := t.holder; h != nil && h.poll && id == "~lease-"+hex.EncodeToString(h.identity[:16]) {
			m.failed(t, 0, span{})
		}
	}
}

func (m *model) published(c *appliedCommand, offset uint64) {
	s := m.l.stored[offset]
	if s == nil { // Q1 has failed
		return
	}
	t := &tracked{stored: s, offset: offset, published: c.proposed, wait: span{c.proposed, s.m.delay, publishDelay}}
	m.present[c.Body], m.byOff[offset] = t, t
	t.immediate = m.policy.TTLZero
	m.noteSchedule(c, t)
	m.notePriority(c, t)
	m.noteGroup(t)
	if s.m.origin != nil {
		m.copied(t)
	}
}

// onTime fails the run if a span has not ended, and otherwise counts it.
func (m *model) onTime(t *tracked, s span, happens string) {
	if early := m.l.early(s, m.now); early > 0 {
		m.k.fail("W2 g%d: %v %s %v early: its %s of %v began at %v", m.g, t.m, happens, early.duration(), s.what,
			s.length.duration(), s.from)
	} else if s.length > 0 {
		m.count(s.what)
	}
}

func (m *model) assigned(c *appliedCommand, t *tracked, e queue.Effect) {
	var h *holder
	for _, x := range m.holders {
		if x.session == e.Session {
			h = x
		}
	}
	switch {
	case t == nil || h == nil: // Q6c reports the first
		m.k.fail("W3 g%d: offset %d is assigned to session %x, which is not attached", m.g, e.Offset, e.Session)
		return
	case t.holder != nil || t.move != nil || t.left:
		m.k.fail("W3 g%d: %v is assigned while it is under delivery, being moved or gone", m.g, t.m)
	case t.doomed != 0 || t.dead != 0 || m.routesDue():
		m.k.fail("W3 g%d: %v is assigned for attempt %d, and is dead: %v", m.g, t.m, e.Attempt, cmp.Or(t.dead, t.doomed))
	case e.Attempt != t.attempts+1:
		m.k.fail("Q6c g%d: %v is assigned for attempt %d after %d attempts", m.g, t.m, e.Attempt, t.attempts)
	case t.immediate && c.Body != e.Ref:
		m.k.fail("W2 g%d: %v has a time to live of 0, and is assigned after its publish", m.g, t.m)
	case h.suspended:
		m.k.fail("H3 g%d: %v is assigned to session %x, which is suspended", m.g, t.m, e.Session)
	}
	m.checkPause(t)
	m.checkPriority(t)
	if m.onTime(t, t.wait, "is delivered"); m.policy.SingleActiveConsumer {
		m.checkSingleActive(t, h)
	}
	t.holder, t.wait, t.rest, t.grace = h, span{}, span{}, span{}
	if t.open = (&assignment{Effect: e}); !m.replay {
		t.assignments = append(t.assignments, t.open)
	}
	t.attempts++
	t.timeout = span{c.proposed, microsOf(m.policy.AckTimeout), ackTimeout}
	if h.poll {
		t.timeout.what = leaseTimeout
		t.timeout.length = cmp.Or(leaseLength(h.identity), t.timeout.length, queue.LeaseTimeout*millisecond)
	}
}

// checkSingleActive checks that h is the first in the line, and that nobody else has a delivery without having handed
// over.
func (m *model) checkSingleActive(t *tracked, h *holder) {
	prioritized := false
	for _, other := range m.holders {
		prioritized = prioritized || other.session != 0 && other.priority != 0
	}
	for _, id := range sortedKeys(m.holders) {
		switch other := m.holders[id]; {
		case other == h || other.session == 0 || other.handedOver:
		case prioritized && (h.timedOut || other.timedOut), other.priority < h.priority:
		case other.priority > h.priority:
			m.k.fail("W7 g%d: %v goes to session %x, and %q has a higher priority", m.g, t.m, h.session, id)
		case other.place < h.place:
			m.k.fail("W7 g%d: %v goes to session %x, and %q has been attached longer", m.g, t.m, h.session, id)
		default:
			m.count(singleActive)
		}
	}
	for _, other := range m.all() {
		if other.holder != nil && other.holder != h && !other.holder.handedOver {
			m.k.fail("W7 g%d: %v goes to session %x while another consumer has %v", m.g, t.m, h.session, other.m)
		}
	}
}

func (m *model) settled(c *appliedCommand, t *tracked) {
	h := t.holder
	if h == nil || c.Attempt != t.attempts || h.poll != (c.Kind == queue.SettleLease) ||
		h.poll && h.identity != c.Identity || !h.poll && h != m.holders[c.Subscription] {
		m.k.fail("W3 g%d: %v is settled by a client that does not hold attempt %d", m.g, t.m, c.Attempt)
		return
	}
	if h.poll {
		m.count(leaseSettled)
	}
	asked := askedDelay(t.offset, t.attempts)
	switch {
	case c.Verb == queue.Extend:
		if m.k.o.maintenance { // the worker asks for the ack timeout, to which the engine adds a millisecond
			asked = micros(c.Delay-1) * millisecond
		}
		t.timeout, t.rest, t.grace = span{c.proposed, asked, extension}, span{}, span{}
	case c.Verb == queue.Reject:
		m.endDelivery(t, c.Verb)
		t.doomed = queue.DeadRejected
	case c.Verb == queue.Accept:
		m.endDelivery(t, c.Verb)
		t.left = true
	case c.Verb == queue.Withdraw:
		if h.poll {
			m.count(leaseWithdrawn)
		}
		m.withdrawn(t)
	case c.Delay == 0:
		m.failed(t, c.Verb, m.backoff(c, t))
	default:
		m.failed(t, c.Verb, span{c.proposed, asked, releaseDelay})
	}
}

// endDelivery ends the open delivery of a message by a verb, or by none.
func (m *model) endDelivery(t *tracked, verb queue.Verb) {
	t.holder = nil
	t.open.endedIn, t.open.endedAt, t.open.verb = m.index, m.now, verb
}

// backoff returns the wait after a message's last attempt has failed.
func (m *model) backoff(c *appliedCommand, t *tracked) span {
	if step := microsOf(m.policy.FailedRetryDelay); step != 0 {
		return span{c.proposed, min(step*micros(t.attempts), max(microsOf(m.policy.MaxRetryDelay), step)), retryDelay}
	}
	b := m.policy.Backoff
	s := span{c.proposed, microsOf(b.Initial), backoff}
	for n := uint64(1); n < t.attempts && s.length < microsOf(b.Max); n++ {
		s.length, s.what = min(2*s.length, microsOf(b.Max)), doubledBackoff
	}
	return s
}

func (m *model) timedOut(c *appliedCommand, t *tracked) {
	if t.holder == nil || t.timeout.length == 0 {
		m.k.fail("W2 g%d: %v times out, and has no delivery with a deadline", m.g, t.m)
		return
	}
	m.onTime(t, t.timeout, "times out")
	m.onTime(t, t.rest, "times out")
	m.onTime(t, t.grace, "times out")
	if t.open.timedOut = true; t.holder.awaited() {
		m.k.fail("H3 g%d: %v times out while its consumer may resume", m.g, t.m)
	}
	t.holder.timedOut = true
	if m.counts.TimedOut++; m.policy.SingleActiveConsumer && !t.holder.poll {
		t.holder.place = m.endOfLine()
	}
	m.failed(t, 0, m.backoff(c, t))
}

// failed ends a delivery without success: by a release, or by no verb.
func (m *model) failed(t *tracked, verb queue.Verb, wait span) {
	if a := t.open; m.k.o.maintenance {
		m.k.fail("M1 g%d: %v fails; it has timed out: %v; a handler has seen it: %v", m.g, a, a.timedOut, a.handled)
	}
	m.endDelivery(t, verb)
	t.wait = wait
	if most := m.policy.MaxAttempts; most != 0 && t.attempts >= most {
		t.doomed = queue.DeadMaxAttempts
	}
}

// died checks that a message has a reason to be dead, and returns it. Expiry is the one that no command announces.
func (m *model) died(t *tracked) queue.DeadReason {
	t.wait = span{}
	if t.doomed != 0 {
		return t.doomed
	}
	if m.routesDue() {
		return m.becameDue(t)
	}
	if t.surplus {
		m.checkDrop(t)
		return queue.DeadMaxLength
	}
	if (t.immediate || t.metZeroTTL || m.policy.TTLZero) && t.holder == nil && t.move == nil {
		m.onTime(t, t.afterSchedule(span{from: t.published}), "expires")
		m.count(expiredAtOnce)
		return queue.DeadExpired
	}
	life := span{t.published, t.m.ttl, messageTTL}
	if d := microsOf(m.policy.TTL); d != 0 && (life.length == 0 || d < life.length) {
		life.length, life.what = d, queueTTL
	}
	if life.length == 0 || t.holder != nil || t.move != nil {
		m.k.fail("W4 g%d: %v is dead or removed without a reason, after %d attempts", m.g, t.m, t.attempts)
	}
	m.onTime(t, t.afterSchedule(life), "expires")
	return queue.DeadExpired
}

// findDead judges the messages that the last command has left for the dead-letter queue.
func (m *model) findDead() {
	if m.l.state.Counts().Dead == m.counts.Dead {
		return
	}
	for _, x := range m.l.state.View().Peek(0, len(m.present)) {
		if t := m.byOff[x.Offset]; t != nil && x.Dead != 0 && t.dead == 0 {
			t.surplus = x.Dead == queue.DeadMaxLength
			if t.dead = m.died(t); t.dead != x.Dead || !m.hasDeadLetterQueue() {
				m.k.fail("W4 g%d: %v is dead as %v, for the reason %v and with the policy %+v", m.g, t.m, x.Dead, t.dead, m.policy)
			}
			m.counts.Dead++
		}
	}
}

func (m *model) hasDeadLetterQueue() bool { return m.policy.KeepsDeadLetters() }

// removed checks that a message has a reason to leave the queue.
func (m *model) removed(c *appliedCommand, t *tracked) {
	if t.dead != 0 || t.move != nil {
		m.counts.Dead--
	}
	switch {
	case t.left:
		m.counts.Accepted++
	case c.Unroutable:
		m.droppedAsUnroutable(t)
	case t.move != nil || c.Kind == queue.EndDead && t.dead != 0:
		m.moved(c, t)
	case c.Kind == queue.Purge && t.holder == nil:
		m.counts.Purged++
		m.count(purged)
	case t.isRemoved(c):
		m.counts.Purged++
		m.count(messageRemoved)
	case m.hasDeadLetterQueue() || t.dead != 0:
		m.k.fail("W4 g%d: %v is removed, and not moved to the dead-letter queue", m.g, t.m)
	default:
		t.dead = m.died(t)
		m.dropped(t.dead)
	}
	t.left = true
}

// dropped counts a dead message of a queue without a dead-letter queue.
func (m *model) dropped(why queue.DeadReason) {
	switch why {
	case queue.DeadRejected:
		m.counts.Rejected++
	case queue.DeadMaxAttempts:
		m.counts.Exhausted++
		m.count(exhausted)
	case queue.DeadExpired:
		m.counts.Expired++
		m.count(expired)
	case queue.DeadMaxLength:
		m.counts.Dropped++
	}
}

// checkCounts compares the counts of an empty queue with what the model has seen.
func (m *model) checkCounts(r *replica, got queue.Counts) {
	want := m.counts
	want.In, want.Released = got.In, got.Released
	if got != want {
		m.k.fail("Q11 %v counts %+v, and the log has %+v", r, got, want)
	}
}
