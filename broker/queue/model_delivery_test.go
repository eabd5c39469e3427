package queue

import (
	"cmp"
	"maps"
	"slices"
)

// This file has the model's rules for time, leases, moves and an admin's commands.

func (m *model) applyExtended(c Command) (out []Effect) {
	switch c.Kind {
	case Tick:
		return m.tick(c)
	case SetPolicy:
		if m.policy.TTL == 0 {
			m.ttlSince = m.now
		}
		m.policy = *c.Policy
		for _, msg := range m.messages {
			if msg.sub != "" && msg.deadline == 0 {
				msg.deadline = m.after(m.policy.AckTimeout)
			}
		}
	case SettleLease:
		return m.settleLease(c)
	case WithdrawPoll:
		return m.withdrawPoll(c)
	case WithdrawCredit:
		if sub := m.sub(c.Subscription); sub != nil && sub.session == c.Session {
			sub.limit = sub.delivered
			if c.Cancels && sub.session != 0 {
				sub.cancelled, sub.handedOver = true, c.HandsOver
			}
		}
		return []Effect{{Kind: Withdrawn, Session: c.Session}}
	case Suspend:
		for _, holder := range m.holders {
			holder.suspended = holder.suspended || c.Subscription == ""
		}
		for _, sub := range slices.Clone(m.subs) {
			named := c.Subscription == sub.id && sub.session == c.Session
			if !named && (c.Subscription != "" || sub.session >= c.Session) {
				continue
			}
			if sub.poll {
				out = append(out, m.unsubscribe(sub)...)
			}
			sub.suspended = sub.suspended || sub.session != 0
		}
	case BeginMove:
		return []Effect{m.beginMove(c)}
	case EndMove, AbortMove:
		return m.endMove(c)
	case EndSubscriptions:
		return m.endSubscriptions(c)
	case EndProducers:
		return m.endProducers(c)
	default:
		panic("the model lacks a command")
	}
	return out
}

// after returns the end of a duration, or 0 for none.
func (m *model) after(d uint64) uint64 {
	if d == 0 {
		return 0
	}
	return m.now + d
}

// where returns the offsets of the messages that match, in order.
func (m *model) where(match func(*modelMessage) bool) []uint64 {
	return slices.DeleteFunc(m.offsets(), func(o uint64) bool { return !match(m.messages[o]) })
}

func (msg *modelMessage) waits() bool { return msg.sub == "" && msg.dead == 0 && msg.moveSeq == 0 }
func (msg *modelMessage) ready() bool { return msg.waits() && msg.due == 0 }

func (m *model) expired(msg *modelMessage) bool {
	return msg.expires != 0 && msg.expires <= m.now || m.policy.TTL != 0 && m.policyExpiry(msg) <= m.now
}

// keepAge is called before the message is added.
func (m *model) keepAge(msg *modelMessage, age uint64) {
	if age == 0 || len(m.where(func(other *modelMessage) bool { return !other.aged })) > 0 {
		return
	}
	msg.aged, msg.firstPublished = true, int64(m.now)-int64(age)
	if len(m.messages) > 0 {
		msg.firstPublished = max(msg.firstPublished, m.lastAged)
	}
	m.lastAged = msg.firstPublished
}

func (msg *modelMessage) age() uint64 {
	if !msg.aged {
		return 0
	}
	return uint64(int64(msg.published) - msg.firstPublished)
}

func (m *model) policyExpiry(msg *modelMessage) uint64 {
	if msg.schedule != nil {
		return uint64(max(msg.schedule.arrival+int64(m.policy.TTL), 0))
	}
	if msg.aged {
		return uint64(max(msg.firstPublished+int64(m.policy.TTL), 0))
	}
	return max(msg.published, min(msg.published+TickInterval, m.ttlSince)) + m.policy.TTL
}

func (m *model) backoff(msg *modelMessage) uint64 {
	if step := m.policy.FailedRetryDelay; step != 0 {
		return m.retryDelay(step, msg)
	}
	d := m.policy.BackoffInitial
	for range msg.attempts - 1 {
		d = min(2*d, max(m.policy.BackoffMax, m.policy.BackoffInitial))
	}
	return d
}

func (m *model) startDeadline(sub *modelSub, msg *modelMessage, d uint64) {
	if d = cmp.Or(d, m.policy.AckTimeout); sub.leases {
		d = cmp.Or(d, LeaseTimeout)
	}
	msg.deadline = cmp.Or(m.after(d), msg.deadline)
}

func (m *model) fail(o, delay uint64) []Effect {
	msg := m.messages[o]
	switch {
	case m.policy.MaxAttempts != 0 && msg.attempts >= m.policy.MaxAttempts:
		return m.kill(o, DeadMaxAttempts)
	case m.expired(msg):
		return m.kill(o, DeadExpired)
	}
	msg.sub, msg.deadline, msg.due = "", 0, m.after(delay)
	return nil
}

func (m *model) kill(o uint64, reason DeadReason) []Effect {
	if msg := m.messages[o]; m.policy.DeadLetter {
		msg.sub, msg.deadline, msg.due, msg.expires, msg.dead = "", 0, 0, 0, reason
		return nil
	}
	counts := map[DeadReason]*uint64{
		DeadRejected: &m.counts.Rejected, DeadMaxAttempts: &m.counts.Exhausted, DeadExpired: &m.counts.Expired,
		DeadMaxLength: &m.counts.Dropped,
	}
	return []Effect{m.remove(o, counts[reason])}
}

func (m *model) remove(o uint64, count *uint64) Effect {
	e := Effect{Kind: Freed, Ref: m.messages[o].body, Count: 1}
	delete(m.messages, o)
	*count++
	return e
}

// The kinds of deadline, in the order in which they fire.
const (
	modelTimeout = iota
	modelDue
	modelArrival
	modelExpiry
	modelPolicyExpiry
)

type modelDeadline struct{ kind, time, offset uint64 }

// deadlines returns all that will happen by time, in the order of firing.
func (m *model) deadlines() (list []modelDeadline) {
	watched := m.watchedForExpiry()
	for o, msg := range m.messages {
		add := func(kind uint64, applies bool, time uint64) {
			if applies {
				list = append(list, modelDeadline{kind, time, o})
			}
		}
		add(modelTimeout, msg.deadline != 0, msg.deadline)
		add(modelDue, msg.due != 0 && !msg.awaitsSchedule(), msg.due)
		add(modelArrival, msg.awaitsSchedule(), msg.due)
		add(modelExpiry, msg.waits() && msg.expires != 0, msg.expires)
		add(modelPolicyExpiry, watched(o) && m.policy.TTL != 0, m.policyExpiry(msg))
	}
	slices.SortFunc(list, func(a, b modelDeadline) int {
		x, y := m.messages[a.offset].line(), m.messages[b.offset].line()
		if a.kind != modelPolicyExpiry {
			x, y = 0, 0
		}
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.time, b.time), x-y, cmp.Compare(a.offset, b.offset))
	})
	return list
}

func (m *model) tick(c Command) (out []Effect) {
	m.now = max(m.now, c.Time)
	if !m.ticked { // all that has happened counts as happening now
		m.ticked = true
		for _, msg := range m.messages {
			msg.published = m.now
		}
		for _, sub := range slices.Concat(m.subs, m.holders) {
			sub.active = m.now
		}
		for _, p := range m.producers {
			p.active = m.now
		}
	}
	m.beforeDeadlines()
	most := FireMax
	mayExpire := func(msg *modelMessage) bool {
		return msg.awaitsSchedule() && (msg.schedule.ttl != 0 || m.policy.TTLZero)
	}
	if len(m.where(mayExpire)) > 0 {
		most = AssignMax
	}
	for range most {
		list := m.deadlines()
		i := slices.IndexFunc(list, func(d modelDeadline) bool { return d.time <= m.now })
		if i < 0 {
			break
		}
		switch o := list[i].offset; list[i].kind {
		case modelTimeout:
			out = append(out, m.timeOut(o)...)
		case modelDue:
			m.messages[o].due = 0
		case modelArrival:
			m.arrive(m.messages[o])
		default:
			out = append(out, m.kill(o, DeadExpired)...)
		}
	}
	return out
}

func (m *model) timeOut(o uint64) []Effect {
	msg := m.messages[o]
	if sub := m.sub(msg.sub); sub != nil && sub.token != 0 {
		if sub.suspended {
			msg.deadline = m.now + resumeMargin
			return nil
		}
		sub.timedOut = append(sub.timedOut, delivery{o, msg.attempts})
	}
	e := Effect{Kind: TimedOut, Offset: o, Attempt: msg.attempts}
	m.counts.TimedOut++
	if sub := m.sub(msg.sub); sub != nil {
		e.Session, sub.stalled = sub.session, true
		if m.policy.SingleActiveConsumer {
			m.ranks++
			sub.rank = m.ranks
		}
	}
	return append([]Effect{e}, m.fail(o, m.backoff(msg))...)
}

func (m *model) holder(identity [32]byte) *modelSub {
	if i := slices.IndexFunc(m.holders, func(h *modelSub) bool { return h.identity == identity }); i >= 0 {
		return m.holders[i]
	}
	return nil
}

func (m *model) dropEmptyHolders() {
	for _, holder := range m.holders {
		holder.suspended = holder.suspended && len(m.leasedWithToken(holder)) > 0
	}
	m.holders = slices.DeleteFunc(m.holders, func(h *modelSub) bool { return m.open(h.id) == 0 })
}

// longestAttached returns nil if no subscription is attached.
func (m *model) longestAttached() *modelSub {
	attached := slices.DeleteFunc(slices.Clone(m.subs), func(s *modelSub) bool { return s.session == 0 || s.handedOver })
	if len(attached) == 0 {
		return nil
	}
	return slices.MinFunc(attached, func(a, b *modelSub) int {
		byPriority := 0
		switch {
		case !m.prioritized():
		case !a.stalled && !b.stalled:
			byPriority = cmp.Compare(b.priority, a.priority)
		case !a.stalled:
			byPriority = -1
		case !b.stalled:
			byPriority = 1
		}
		return cmp.Or(byPriority, cmp.Compare(a.rank, b.rank), cmp.Compare(a.session, b.session))
	})
}

func (m *model) prioritized() bool {
	return slices.ContainsFunc(m.subs, func(s *modelSub) bool { return s.priority != 0 })
}

func (m *model) endTurn(s *modelSub) {
	if m.prioritized() {
		m.turns++
		s.lastTurn = m.turns
	}
}

// choose returns the next assignment: the index of a subscription, and a message.
func (m *model) choose() (sub int, offset uint64, ok bool) {
	try := func(messages []uint64, may func(*modelSub) bool) (int, uint64, bool) {
		for k := range m.subs {
			i := (m.turn + k) % len(m.subs)
			if s := m.subs[i]; len(messages) > 0 && s.session != 0 && !s.suspended && s.delivered < s.limit && may(s) {
				return i, m.first(messages), true
			}
		}
		return 0, 0, false
	}
	ready := m.where((*modelMessage).ready)
	if m.policy.SingleActiveConsumer {
		awaited := m.books().Unsettled
		for _, s := range m.subs {
			if s.handedOver {
				awaited -= uint64(m.open(s.id))
			}
		}
		return try(ready, func(s *modelSub) bool {
			return s == m.longestAttached() && uint64(m.open(s.id)) == awaited
		})
	}
	line := slices.Clone(m.subs)
	slices.SortStableFunc(line, func(a, b *modelSub) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.lastTurn, b.lastTurn))
	})
	for _, next := range line {
		if sub, offset, ok = try(ready, func(s *modelSub) bool { return !s.stalled && (s == next || !m.prioritized()) }); ok {
			return sub, offset, ok
		}
	}
	healthy := func(s *modelSub) bool { return s.session != 0 && s.limit > 0 && !s.stalled && !s.suspended }
	if !slices.ContainsFunc(m.subs, healthy) {
		return try(ready, func(*modelSub) bool { return true })
	}
	fresh := slices.DeleteFunc(ready, func(o uint64) bool { return m.messages[o].attempts > 0 })
	return try(fresh, func(s *modelSub) bool { return m.open(s.id) == 0 })
}

func (m *model) moving() []uint64 {
	list := m.where(func(msg *modelMessage) bool { return msg.moveSeq != 0 })
	slices.SortFunc(list, func(a, b uint64) int { return cmp.Compare(m.messages[a].moveSeq, m.messages[b].moveSeq) })
	return list
}

func (m *model) beginMove(c Command) Effect {
	e := Effect{Kind: MoveBegun, Session: c.Session}
	list := m.where(func(msg *modelMessage) bool { return msg.dead != 0 && m.policy.DeadLetter })
	if len(c.Move.Offsets) > 0 && !c.Move.Dead {
		list = m.where((*modelMessage).ready)
	}
	if len(c.Move.Offsets) > 0 || c.Move.Dead {
		list = slices.DeleteFunc(list, func(o uint64) bool { return !slices.Contains(c.Move.Offsets, o) })
	}
	if len(list) == 0 || len(m.moving()) > 0 {
		return e
	}
	e.Seq, m.target = max(m.moveSeq+1, c.Seq), c.Move.Target
	list = list[:min(len(list), MoveMax)]
	if m.messages[list[0]].dead == 0 {
		slices.SortStableFunc(list, m.compareOrder)
	}
	for _, o := range list {
		m.moveSeq = e.Seq + e.Count
		m.messages[o].moveSeq = m.moveSeq
		e.Count++
	}
	return e
}

func (m *model) endMove(c Command) []Effect {
	out := []Effect{{Kind: MoveEnded, Session: c.Session}}
	list := m.moving()
	if len(list) == 0 || m.messages[list[0]].moveSeq != c.Seq {
		return out
	}
	for i, o := range list {
		switch msg := m.messages[o]; {
		case c.Kind == AbortMove:
			msg.moveSeq = 0
		case c.Limit != 0 && uint64(i) >= c.Limit:
			continue
		case msg.dead != 0:
			out = append(out, m.remove(o, &m.counts.DeadLettered))
		default:
			out = append(out, m.remove(o, &m.counts.Redriven))
		}
		out[0].Count++
	}
	return out
}

func (m *model) move() (move Move) {
	for i, o := range m.moving() {
		msg := m.messages[o]
		if i == 0 {
			move = Move{Target: m.target, Seq: msg.moveSeq, Redrive: msg.dead == 0}
		}
		move.Messages = append(move.Messages, MovedMessage{m.peek(o, 1)[0], msg.moveSeq})
	}
	return move
}

func (m *model) endSubscriptions(c Command) []Effect {
	out := []Effect{{Kind: AdminEnded, Session: c.Session}}
	for _, sub := range slices.Concat(m.subs, m.holders) {
		idle := m.now-sub.active >= c.Idle && (sub.session == 0 || m.open(sub.id) > 0)
		if c.Subscription == "" && idle || c.Subscription == sub.id && (c.Idle == 0 || idle) {
			out = append(out, m.unsubscribe(sub)...)
			out[0].Count++
		}
	}
	return out
}

func (m *model) endProducers(c Command) []Effect {
	out := []Effect{{Kind: AdminEnded, Session: c.Session}}
	for _, p := range m.listProducers() {
		if m.now-p.LastActivity >= c.Idle && (c.Producer == p.ID || c.Producer == "") {
			out = append(out, Effect{Kind: ProducerEnded, Producer: p.ID, Slot: p.Slot, Next: p.NextSeq})
			out[0].Count++
			m.tombstones[p.ID] = p.NextSeq
			delete(m.producers, p.ID)
		}
	}
	return out
}

// listProducers leaves out the counts of messages.
func (m *model) listProducers() (list []ProducerInfo) {
	for id := range maps.Keys(m.producers) {
		p := m.producers[id]
		list = append(list, ProducerInfo{id, p.identity, p.slot, p.active, p.next(), 0})
	}
	slices.SortFunc(list, func(a, b ProducerInfo) int { return cmp.Compare(a.Slot, b.Slot) })
	return list
}

func (m *model) listSubscriptions() (list []SubscriptionInfo) {
	for _, s := range slices.Concat(m.subs, m.holders) {
		list = append(list, SubscriptionInfo{
			ID: s.id, Identity: s.identity, Session: s.session, Stalled: s.stalled, Poll: s.poll, Leases: s.leases,
			Active:       s.session != 0 && (!m.policy.SingleActiveConsumer || s == m.longestAttached()),
			LastActivity: s.active, Unsettled: uint64(m.open(s.id)), Owner: s.owner,
		})
	}
	return list
}
