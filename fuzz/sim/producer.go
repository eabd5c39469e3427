package main

import (
	"fmt"
	"slices"

	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/raftstore"
)

// producer is one instance of a publishing client. With an id or a key it sends a message again until the message is
// answered. Otherwise it does so only after a refusal, because the queue could not recognize a duplicate.
type producer struct {
	*cluster
	g        *group
	id       string
	instance uint64
	window   int
	target   raftstore.NodeID

	conn    *conn // nil between streams
	stream  *producerStream
	offer   wire.Evidence       // zero until the stream is open
	sending map[uint64]*message // the stream's unanswered messages, by their sequence on the wire
	frames  uint64              // sent on the stream

	streams  uint64     // how many streams have been opened
	claimed  bool       // a stream of this instance has been opened
	seq      uint64     // of the last message
	open     []*message // without a final answer, in order
	replaced bool       // a newer instance has been started
	stopped  bool
	leavesAt micros // it creates no message from then on, and ends with its last answer; 0 for never

	last   *message   // the last confirmed one
	resent bool       // it has lost its id, and sent old messages again
	keyed  []*message // the last few with a key, if it has no id
}

// wants are the requests that producers choose from. The zero Want takes the stream's default.
var wants = []wire.Want{
	{},
	wire.Accepted(), wire.Stored(wire.Written), wire.Stored(wire.Flushed), wire.Replicated(2, wire.Flushed),
	wire.Replicated(2, wire.Written), wire.Replicated(3, wire.Flushed), wire.Replicated(5, wire.Flushed),
}

// writtenWants are those of a written run.
var writtenWants = append(slices.Clone(wants), wire.Replicated(3, wire.Written), wire.Replicated(5, wire.Written))

func (c *cluster) newProducer(g *group, id string) *producer {
	c.instances++
	return &producer{cluster: c, g: g, id: id, instance: c.instances, window: 1 + c.rng.IntN(8), target: c.anyNode()}
}

func (c *cluster) startProducer(g *group, id string) *producer {
	p := c.newProducer(g, id)
	c.producers = append(c.producers, p)
	c.after(c.between(0, 100*millisecond), p.run)
	return p
}

func (p *producer) String() string {
	return fmt.Sprintf("g%d producer %s#%d", p.g.id, p.id, p.instance)
}

func (p *producer) finished() bool { return p.stopped || p.leaving() && len(p.open) == 0 }

func (p *producer) leaving() bool { return p.calm || p.leavesAt != 0 && p.now >= p.leavesAt }

// run takes the producer's next step and schedules the one after it.
func (p *producer) run() {
	if p.finished() {
		p.disconnect(false)
		return
	}
	p.after(p.between(p.o.pace/2, p.o.pace*2), p.run)
	if p.conn != nil && p.conn.givenUp(p.offer.IsZero() || len(p.sending) > 0) {
		p.disconnect(false)
	}
	switch {
	case p.conn == nil:
		p.connect()
	case p.offer.IsZero():
	case p.id != "" && p.id != resendingID && p.id != backlogID && !p.calm && p.chance(100):
		p.replace()
	default:
		for range pick(p.loop, []int{0, 1, 1, 1, 1, 3}) {
			switch {
			case p.leaving() || p.now < p.idleUntil || len(p.open) >= p.window:
			case p.o.closing:
				p.add(p.drawSize(), p.drawWant(), p.drawDeadline)
			case p.o.handOver:
				p.add(p.drawSize(), p.drawWant(), p.drawOptions, (*message).routeByHash)
			case p.o.work:
				p.add(p.drawSize(), p.drawWant(), p.drawOptions)
			default:
				p.add(p.drawSize(), p.drawWant())
			}
		}
		p.send()
	}
}

// replace starts a new instance under the same id. This instance keeps publishing until it is fenced.
func (p *producer) replace() {
	if !p.replaced {
		p.note("%v is replaced", p)
		p.stats.fault("producer replaced")
		p.replaced = true
		p.startProducer(p.g, p.id)
	}
}

// stop ends the instance. Its open messages may or may not be stored.
func (p *producer) stop() {
	p.stopped = true
	p.disconnect(false)
}

func (p *producer) drawSize() int {
	switch k := p.rng.IntN(1000); {
	case k < p.o.largePerMille:
		return 70_000 + p.rng.IntN(120_000)
	case k < 100 || p.o.fat && k < 800:
		return p.rng.IntN(40_000)
	}
	return p.rng.IntN(600)
}

// drawWant mostly returns a want that the queue offers.
func (p *producer) drawWant() wire.Want {
	list := wants
	if p.o.written {
		list = writtenWants
	}
	for {
		if w := pick(p.loop, list); w.IsZero() || p.offer.Covers(w) || p.chance(20) {
			return w
		}
	}
}

// add creates a message. The edits are made before the checker learns of it.
func (p *producer) add(size int, want wire.Want, edits ...func(*message)) *message {
	p.seq++
	m := newMessage(p.g.id, p.id, p.instance, p.seq, size)
	m.want = want
	for _, edit := range edits {
		edit(m)
	}
	if p.o.keys {
		p.drawKey(m)
	}
	p.open = append(p.open, m)
	p.check.created(m)
	return m
}

func (p *producer) connect() {
	claim := engine.Claim{ID: p.id, Instance: p.instance}
	if p.claimed {
		claim.Resume = p.seq + 1
	}
	if p.id == "" {
		claim.Resume = p.streams
	}
	s := newProducerStream(p.node(p.target), p.g, p, claim)
	p.conn, p.stream, p.sending, p.frames, p.target = s.conn, s, map[uint64]*message{}, 0, p.anyNode()
	p.conn.toNode(s.open)
}

// opened takes the node's answer to connect. next is the first unused sequence of the id.
func (p *producer) opened(offer wire.Evidence, next uint64) {
	if p.id != "" && !p.claimed {
		p.seq = max(p.seq+1, next) - 1
	}
	p.offer, p.claimed = offer, true
	p.streams++
	p.send()
}

// send writes the open messages that are not in flight.
func (p *producer) send() {
	var frames []attempt
	for _, m := range p.open {
		if m.pending {
			continue
		}
		m.sent++
		m.pending = true
		p.frames++
		f := m.frame()
		f.Seq, f.Within = p.frames, pick(p.loop, []uint64{0, 1, 300, 2000})
		if p.id != "" {
			f.Seq, f.Low = m.seq, p.open[0].seq
		}
		p.sending[f.Seq] = m
		frames = append(frames, attempt{m: m, frame: f})
	}
	if s := p.stream; len(frames) > 0 {
		p.conn.toNode(func() { s.inbox = append(s.inbox, frames...) })
	}
}

// take returns the message that an answer is for.
func (p *producer) take(seq uint64) *message {
	m := p.sending[seq]
	delete(p.sending, seq)
	m.pending = false
	return m
}

func (p *producer) resolve(m *message) {
	p.open = slices.DeleteFunc(p.open, func(o *message) bool { return o == m })
}

func (p *producer) confirmed(seq uint64, e wire.Evidence, offset uint64) {
	m := p.take(seq)
	m.evidence, m.offset, p.last = e, offset, m
	p.stats.acks++
	p.resolve(m)
}

func (p *producer) indeterminate(seq uint64) {
	p.stats.unknown++
	if m := p.take(seq); p.id == "" && m.key == "" {
		p.resolve(m)
	}
}

func (p *producer) refused(seq uint64, why *wire.Error) {
	m := p.take(seq)
	m.refused++
	p.stats.refusals[why.Code.String()]++
	if why.Code == wire.SequenceRetired && p.resent {
		p.stats.rule(endedIDRefused)
		p.resolve(m)
		return
	}
	switch why.Code {
	case wire.NotOffered, wire.TooLarge, wire.KeyConflict:
		p.resolve(m)
	case wire.OutOfRange:
		if m.delay == 0 {
			p.fail("Q9 %v has no delay and is refused: %v", m, why)
		}
		p.resolve(m) // the queue's ttl ends during the delay
	case wire.ProducerFenced, wire.UnknownProducer:
		p.lostID()
	case wire.SequenceRetired, wire.SequenceTooFar, wire.SequenceConflict, wire.BadSequence, wire.NeedsUpgrade:
		p.fail("Q9 %v follows the protocol and is refused: %v", m, why)
	default: // it is sent again
	}
}

// ended takes the end of the stream. why is nil if the client should just try again at target.
func (p *producer) ended(why *wire.Error, target raftstore.NodeID) {
	p.target = target
	lost := why != nil && (why.Code == wire.ProducerFenced || why.Code == wire.UnknownProducer)
	p.disconnect(lost) // a stream that ends with these codes has answered every message that it stored
	if lost {
		p.lostID()
	}
}

// lostID stops an instance whose id belongs to another one. The newest instance is restarted: a late registration of an
// older one may have fenced it, or a power cut may have taken its registration.
func (p *producer) lostID() {
	p.note("%v has lost its id", p)
	p.stats.fault("producer fenced")
	if p.id == resendingID {
		p.resend()
		return
	}
	if p.stop(); !p.replaced && !p.calm {
		p.startProducer(p.g, p.id)
	}
}

// disconnect leaves the stream. Its unanswered messages count as refused or as indeterminate.
func (p *producer) disconnect(refused bool) {
	if p.conn == nil {
		return
	}
	for _, seq := range sortedKeys(p.sending) {
		if refused {
			p.take(seq).refused++
		} else {
			p.indeterminate(seq)
		}
	}
	p.conn.closed = true
	p.conn.toNode(p.stream.hangUp)
	p.conn, p.stream, p.offer = nil, nil, wire.Evidence{}
}
