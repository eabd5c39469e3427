package queue

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// model is a queue as plain maps and lists: what the State has to agree with, effect by effect.
type model struct {
	next     uint64
	messages map[uint64]*modelMessage
	subs     []*modelSub
	turn     int
	turns    uint64 // counts those that ended while a subscription had a priority
	counts   Counts

	producers map[string]*modelProducer
	slots     uint64
	limits    limits

	extended, ticked     bool
	policy               Policy
	now, ranks, ttlSince uint64
	holders              []*modelSub // of leases
	target, moveSeq      uint64
	lastAged             int64 // firstPublished of the last message that kept its age
	tombstones           map[string]uint64

	assignedBelow               uint64                 // the state's cursor
	withdrawn                   []uint64               // by the last WithdrawPoll
	settled                     map[modelSettle]uint64 // the generation of each
	generation, generationSince uint64
}

type modelMessage struct {
	body     Ref
	length   uint64
	large    *Large
	codec    Codec
	priority uint8
	producer string
	seq      uint64
	sub      string // "" unless it is under delivery
	attempts uint64

	headers                           uint32
	published, due, expires, deadline uint64
	dead                              DeadReason
	moveSeq                           uint64 // 0 unless it is being moved
	trusted, routed, aged             bool
	firstPublished                    int64  // if it is aged
	poll                              uint64 // the token of the poll that leased it last

	schedule *modelSchedule // nil unless it is scheduled
}

type modelSub struct {
	id, owner                 string
	session, limit, delivered uint64

	identity                         [32]byte
	active, rank, timeout            uint64
	stalled, suspended, poll, leases bool
	cancelled, handedOver            bool

	token    uint64
	timedOut []delivery

	priority int32
	lastTurn uint64
}

type modelProducer struct {
	slot, low uint64
	identity  [32]byte
	done      map[uint64]modelDone // by sequence

	epoch, instance, active uint64
}

type modelDone struct {
	offset, term uint64
	digest       [16]byte
	rejected     bool // it is stored as dead, and answered as refused
	local        bool // a snapshot does not have the digest
}

func (p *modelProducer) next() uint64 {
	next := p.low
	for seq := range p.done {
		next = max(next, seq+1)
	}
	return next
}

func newModel() *model {
	return &model{
		messages: map[uint64]*modelMessage{}, producers: map[string]*modelProducer{}, tombstones: map[string]uint64{},
		settled: map[modelSettle]uint64{},
	}
}

// apply does one command in the plainest way.
func (m *model) apply(c Command) []Effect {
	var out []Effect
	next := m.next
	m.extended = m.extended || c.Extended()
	defer m.forgetRoutedAfter()()
	switch c.Kind {
	case Publish, PublishFrom, PublishClaimed:
		out = m.publish(c)
	case Register:
		out = []Effect{m.register(c)}
	case Claim:
		out = []Effect{m.claim(c)}
	case Retire:
		out = []Effect{m.retire(c)}
	case Configure:
		m.limits = limits{c.MaxMessages, c.MaxBytes, c.Closed}
	case Purge:
		out = m.purge(c)
	case Attach, Lease:
		out = m.attach(c)
	case Detach:
		if sub := m.sub(c.Subscription); sub != nil && sub.session == c.Session {
			sub.active = m.now
			out = m.endSession(sub)
		}
	case DetachAll, DetachBelow:
		for _, sub := range slices.Clone(m.subs) {
			if sub.session != 0 && (c.Kind == DetachAll || sub.session < c.Session) {
				sub.active = m.now
				out = append(out, m.endSession(sub)...)
			}
		}
	case Limit, Grant:
		if sub := m.sub(c.Subscription); sub != nil && (c.Kind == Limit || sub.session == c.Session) {
			sub.limit, sub.active = max(sub.limit, c.Limit), m.now
		}
	case Settle:
		out = m.settleDelivery(c)
	case Unsubscribe:
		if sub := m.sub(c.Subscription); sub != nil {
			out = m.unsubscribe(sub)
		}
	default:
		out = m.applyExtended(c)
	}
	switch c.Kind {
	case Register, Claim, Retire, Configure, Purge, EndProducers: // which let nobody take more
		return out
	}
	out = m.dropOldest(m.assign(out))
	if msg := m.messages[next]; msg != nil && msg.dead == 0 && !c.Scheduled && (c.Immediate || m.policy.TTLZero) {
		if msg.expires = m.now; msg.sub == "" {
			out = append(out, m.kill(next, DeadExpired)...)
		}
	}
	return out
}

// forgetRoutedAfter returns a function that forgets the routed messages if the last consumer has left meanwhile, and
// none was suspended.
func (m *model) forgetRoutedAfter() func() {
	attached := func(sub *modelSub) bool { return sub.session != 0 && !sub.poll && !IsPull(sub.id) }
	consumes := func(sub *modelSub) bool { return attached(sub) && !sub.cancelled }
	present := slices.ContainsFunc(m.subs, consumes) &&
		!slices.ContainsFunc(m.subs, func(sub *modelSub) bool { return attached(sub) && sub.suspended })
	return func() {
		if present && !slices.ContainsFunc(m.subs, consumes) {
			for _, msg := range m.messages {
				msg.routed = false
			}
		}
	}
}

// exceeds reports whether the ready messages and some more are beyond a maximum length.
func (m *model) exceeds(messages, bytes uint64) bool {
	for _, msg := range m.messages {
		if msg.ready() {
			messages, bytes = messages+1, bytes+msg.length-uint64(msg.headers)
		}
	}
	p := m.policy
	return (p.MaxLength != 0 || p.MaxLengthZero) && messages > p.MaxLength ||
		(p.MaxLengthBytes != 0 || p.MaxLengthBytesZero) && bytes > p.MaxLengthBytes
}

func (m *model) dropOldest(out []Effect) []Effect {
	for !m.policy.RejectPublish && !m.policy.RejectPublishDLX && m.exceeds(0, 0) {
		first := m.first(m.where((*modelMessage).ready))
		out = append(out, m.kill(first, DeadMaxLength)...)
	}
	return out
}

func (m *model) publish(c Command) []Effect {
	free := Effect{Kind: Freed, Ref: c.Body, Count: 1}
	var id string
	var p *modelProducer
	refused := func(r Reason) []Effect {
		e := Effect{Kind: Refused, Reason: r}
		if p != nil {
			e.Low = p.low
		}
		return []Effect{e, free}
	}
	if c.Kind != Publish {
		for name, x := range m.producers {
			if x.slot == c.Slot {
				id, p = name, x
			}
		}
		if p == nil {
			return refused(UnknownProducer)
		}
		if c.Epoch != p.epoch {
			return []Effect{{Kind: Refused, Reason: Fenced}, free}
		}
		p.low, p.active = max(p.low, c.Low), m.now
		maps.DeleteFunc(p.done, func(seq uint64, _ modelDone) bool { return seq < p.low })
		if c.Seq < p.low {
			out := refused(SeqRetired)
			if c.Seq < m.tombstones[id] && m.tombstones[id] > 1 {
				out[0].Next = p.next()
			}
			return out
		}
		if d, ok := p.done[c.Seq]; ok {
			if none := [16]byte{}; d.digest != none && c.Digest != none && d.digest != c.Digest {
				return refused(SeqConflict)
			}
			if d.rejected {
				return refused(TooLong)
			}
			return []Effect{{Kind: Duplicate, Offset: d.offset, Term: d.term, Low: p.low}, free}
		}
		if c.Seq >= p.low+SequencesMax {
			return refused(SeqTooFar)
		}
	}
	switch b := m.books(); {
	case m.limits.closed:
		return refused(Closed)
	case m.limits.messages > 0 && uint64(len(m.messages)) == m.limits.messages,
		m.limits.messages > 0 && uint64(len(m.messages)) > m.limits.messages,
		m.limits.bytes > 0 && b.Bytes+uint64(c.Length)+MessageCost > m.limits.bytes:
		return refused(Full)
	}
	if (c.Immediate || m.policy.TTLZero) && c.Dead == 0 && !c.Scheduled {
		c.TTL = 1
	}
	rejected := false
	if m.policy.RejectPublish || m.policy.RejectPublishDLX {
		if id == amqpID && c.Seq < p.next() {
			return refused(TooLong)
		}
		rejected = c.Dead == 0 && c.Age == 0 && !c.Scheduled && m.exceeds(1, uint64(c.Length)-uint64(c.HeaderBytes))
	}
	if rejected {
		if id != amqpID || !m.policy.RejectPublishDLX || !m.policy.DeadLetter {
			return refused(TooLong)
		}
		c.Dead, c.Delay, c.TTL = DeadMaxLength, 0, 0
	}
	msg := &modelMessage{
		body: c.Body, length: uint64(c.Length), large: c.Large, producer: id, seq: c.Seq,
		headers: c.HeaderBytes, published: m.now, due: m.after(c.Delay), expires: m.after(c.TTL),
		trusted: c.TrustedOrigin, dead: c.Dead, attempts: c.Attempt, codec: c.Codec, priority: c.Priority,
		routed: c.Routed,
	}
	if c.Scheduled {
		m.schedule(msg, c)
	} else {
		m.keepAge(msg, c.Age)
	}
	m.messages[m.next] = msg
	if c.Large != nil {
		m.messages[m.next].large = &Large{c.Large.Length, c.Large.Digest, c.PayloadDigest}
		if c.Codec != 0 && c.HeaderBytes == 0 {
			msg.large.PayloadDigest = c.Digest
		}
	}
	if p != nil {
		p.done[c.Seq] = modelDone{m.next, c.Body.Term, c.Digest, rejected, c.Kind == PublishFrom}
	}
	if m.next++; rejected {
		return refused(TooLong)[:1]
	}
	return []Effect{{Kind: Published, Offset: m.next - 1, Term: c.Body.Term}}
}

func (m *model) register(c Command) Effect {
	p := m.producers[c.Producer]
	if p == nil || p.identity != c.Identity && p.next() > 1 && p.next() == m.tombstones[c.Producer] {
		m.slots++
		p = &modelProducer{slot: m.slots, low: 1, identity: c.Identity, done: map[uint64]modelDone{}}
		m.producers[c.Producer] = p
		p.low = max(1, m.tombstones[c.Producer])
	}
	if p.identity != c.Identity {
		return Effect{Kind: Owned, Session: c.Session}
	}
	p.active = m.now
	return Effect{Kind: Registered, Session: c.Session, Slot: p.slot, Next: p.next(), Low: p.low, Epoch: p.epoch}
}

func (m *model) claim(c Command) Effect {
	switch p := m.producers[c.Producer]; {
	case c.Resume == 0:
	case p == nil || p.identity != c.Identity:
		return Effect{Kind: Refused, Reason: UnknownProducer, Session: c.Session}
	case p.epoch > 0 && p.instance != c.Instance, p.epoch == 0 && p.next() > c.Resume:
		return Effect{Kind: Refused, Reason: Fenced, Session: c.Session}
	}
	e := m.register(c)
	if p := m.producers[c.Producer]; e.Kind == Registered && (c.Instance == 0 || c.Instance != p.instance) {
		p.epoch, p.instance = p.epoch+1, c.Instance
		e.Epoch = p.epoch
	}
	return e
}

// restore forgets what a snapshot does not have.
func (m *model) restore() {
	for _, p := range m.producers {
		for seq, d := range p.done {
			if d.local {
				d.digest = [16]byte{}
				p.done[seq] = d
			}
		}
	}
}

func (m *model) retire(c Command) Effect {
	p := m.producers[c.Producer]
	switch {
	case p == nil:
		return Effect{Kind: RetiredProducer, Session: c.Session}
	case p.identity != c.Identity:
		return Effect{Kind: Owned, Session: c.Session}
	}
	if c.Tombstone {
		m.tombstones[c.Producer] = p.next()
	}
	delete(m.producers, c.Producer)
	return Effect{Kind: RetiredProducer, Session: c.Session, Slot: p.slot}
}

func (m *model) purge(c Command) []Effect {
	out := []Effect{{Kind: Purged, Session: c.Session}}
	for _, o := range m.offsets() {
		msg := m.messages[o]
		if msg.sub != "" || msg.moveSeq != 0 {
			out[0].Left++
			continue
		}
		out[0].Count++
		m.counts.Purged++
		delete(m.messages, o)
		if last := &out[len(out)-1]; last.Kind == Freed && last.Ref.Term == msg.body.Term &&
			last.Ref.Seq+last.Count == msg.body.Seq {
			last.Count++
			continue
		}
		out = append(out, Effect{Kind: Freed, Ref: msg.body, Count: 1})
	}
	return out
}

func (m *model) offsets() []uint64 { return slices.Sorted(maps.Keys(m.messages)) }

func (m *model) sub(id string) *modelSub {
	for _, s := range m.subs {
		if s.id == id {
			return s
		}
	}
	return nil
}

func (m *model) open(id string) (n int) {
	for _, msg := range m.messages {
		if msg.sub == id {
			n++
		}
	}
	return n
}

func (m *model) attach(c Command) (out []Effect) {
	if c.Kind == Lease && m.remembers(modelSettle{identity: c.Identity, token: c.Token}) {
		return []Effect{{Kind: Ended, Session: c.Session}}
	}
	sub := m.sub(c.Subscription)
	if sub == nil {
		sub = &modelSub{id: c.Subscription}
		m.subs = append(m.subs, sub)
	}
	if c.Kind == Attach && !sub.poll && c.Token != 0 && sub.token == c.Token && sub.identity == c.Identity {
		return m.resume(sub, c)
	}
	if active := m.longestAttached(); c.KeepsActive && m.policy.SingleActiveConsumer && active != nil && !active.stalled {
		defer func(priority int32) {
			if active.priority != priority {
				active.priority = priority
				m.endTurn(active)
			}
		}(max(active.priority, c.ConsumerPriority))
	}
	if sub.session != 0 && sub.session != c.Session {
		out = append(out, Effect{Kind: Superseded, Session: sub.session})
	}
	if sub.session == 0 && m.extended {
		m.ranks++
		sub.rank = m.ranks
	}
	if c.Token != 0 {
		sub.limit, sub.delivered = 0, 0
	}
	sub.limit = max(sub.limit, c.Limit)
	out = append(out, Effect{Kind: Attached, Session: c.Session, Delivered: sub.delivered, Limit: sub.limit})
	out = append(out, m.detach(sub)...)
	sub.session, sub.identity, sub.active = c.Session, c.Identity, m.now
	sub.poll, sub.timeout, sub.token = c.Kind == Lease, c.Delay, c.Token
	sub.priority, sub.owner = c.ConsumerPriority, c.Owner
	m.endTurn(sub)
	return out
}

func (m *model) detach(s *modelSub) (out []Effect) {
	s.session, s.stalled, s.suspended = 0, false, false
	s.token, s.timedOut = 0, nil
	s.priority, s.lastTurn, s.owner = 0, 0, ""
	s.cancelled, s.handedOver = false, false
	for _, o := range m.offsets() {
		if m.messages[o].sub == s.id {
			out = append(out, m.fail(o, 0)...)
		}
	}
	return out
}

func (m *model) unsubscribe(sub *modelSub) (out []Effect) {
	if sub.session != 0 {
		out = append(out, Effect{Kind: Ended, Session: sub.session})
	}
	if !sub.leases {
		m.subs = slices.DeleteFunc(m.subs, func(x *modelSub) bool { return x == sub })
		m.turn = 0
	}
	return append(out, m.detach(sub)...)
}

func (m *model) settle(sub *modelSub, c Command) []Effect {
	out := []Effect{{Kind: Stale, Session: c.Session, Offset: c.Offset, Attempt: c.Attempt}}
	if sub == nil {
		return out
	}
	sub.stalled, sub.active = false, m.now
	msg := m.messages[c.Offset]
	if msg == nil || msg.sub != sub.id || msg.attempts != c.Attempt || msg.body.Term != c.Term {
		return out
	}
	out[0].Kind = Settled
	switch c.Verb {
	case Extend:
		m.startDeadline(sub, msg, c.Delay)
		return out
	case Release:
		m.counts.Released++
		return append(out, m.fail(c.Offset, cmp.Or(c.Delay, m.backoff(msg)))...)
	case Withdraw:
		msg.takeBack()
		if step := m.policy.ReturnedRetryDelay; step != 0 && c.Redeliver {
			msg.due = m.after(m.retryDelay(step, msg))
		}
		return out
	case Reject:
		return append(out, m.kill(c.Offset, DeadRejected)...)
	default:
		return append(out, m.remove(c.Offset, &m.counts.Accepted))
	}
}

func (m *model) assign(out []Effect) []Effect {
	for range AssignMax {
		m.dropEmptyHolders()
		i, o, ok := m.choose()
		if !ok {
			break
		}
		to, msg := m.subs[i], m.messages[o]
		if m.expired(msg) {
			out = append(out, m.kill(o, DeadExpired)...)
			continue
		}
		holder := to
		if to.poll {
			if holder = m.holder(to.identity); holder == nil {
				holder = &modelSub{id: fmt.Sprintf("~lease-%x", to.identity[:16]), identity: to.identity, leases: true}
				m.holders = append(m.holders, holder)
			}
		}
		if m.open(to.id) == 0 && !to.stalled {
			to.active, holder.active = m.now, m.now
		}
		m.turn, msg.sub = (i+1)%len(m.subs), holder.id
		m.endTurn(m.subs[i])
		m.startDeadline(holder, msg, to.timeout)
		msg.attempts++
		msg.poll = to.token
		to.delivered++
		out = append(out, Effect{
			Kind: Assigned, Session: to.session, Offset: o, Attempt: msg.attempts, Term: msg.body.Term, Seq: msg.seq,
			Codec: msg.codec,
			Ref:   msg.body, Large: msg.large, Length: msg.length, HeaderBytes: msg.headers, Producer: msg.producer,
		})
	}
	return out
}

// books recomputes the counts.
func (m *model) books() Counts {
	c := m.counts
	c.In = m.next
	for _, msg := range m.messages {
		c.Bytes += msg.length + MessageCost
		switch {
		case msg.sub != "":
			c.Unsettled++
		case msg.dead != 0 || msg.moveSeq != 0:
			c.Dead++
		case msg.due != 0:
			c.Delayed++
		default:
			c.Ready++
		}
	}
	return c
}

func (m *model) peek(from uint64, n int) (list []Message) {
	for _, o := range m.offsets() {
		if msg := m.messages[o]; o >= from && len(list) < n {
			list = append(list, Message{
				Offset: o, Attempt: msg.attempts, Open: msg.sub != "", Ref: msg.body, Large: msg.large,
				Length: msg.length, Producer: msg.producer, Seq: msg.seq, HeaderBytes: msg.headers, Codec: msg.codec,
				Dead: msg.dead, Moving: msg.moveSeq != 0, Published: msg.published, Due: msg.due, Expires: msg.expires,
				TrustedOrigin: msg.trusted, Age: msg.age(), Routed: msg.routed,
			})
			msg.describeSchedule(&list[len(list)-1])
		}
	}
	return list
}
