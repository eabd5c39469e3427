package engine

import (
	"fmt"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// proposal is a batch in flight: either messages of one producer, or other commands.
type proposal struct {
	tag   uint64
	items int // with its Tick
	need  tickNeed
	tick  uint64          // the time of the Tick that is its first item; 0 if it has none
	free  func()          // called when the group no longer reads the items; may be nil
	index raftstore.Index // of its entry, once it is appended
	term  raftstore.Term
	began time.Time // when it was handed to the group
	// written says that its evidence is of persistence written. Unless flush is set too, replicas may acknowledge the
	// entry before they have flushed it.
	written bool
	// flush is set for what a power cut must not undo in a queue that outlives it: who holds a producer id, and that the
	// id has stored a message. A client can therefore tell a power cut from a fenced id or a new queue. It is also set for
	// an EndMove, after which the mover lets its target forget the ended sequences.
	flush bool

	// For commands. Each callback may be nil, runs at most once, on the shard, and must not block.
	durable func(queue.Effect)      // the entry is applied and as durable as the queue is
	dropped func(error)             // there is no entry
	unknown func(error)             // there may be an entry, and this node will not report on it
	overdue func(error)             // the entry is not committed in time because too few replicas have free space
	effect  queue.Effect            // the first effect of the command
	result  func(int, queue.Effect) // gets the first effect of each command that has one; may be nil

	// For messages.
	producer  *Producer
	messages  []Message     // one per item
	inOrder   bool          // one of them is; see refusalStop
	counted   bool          // refusals are sent, and open is valid
	open      int           // messages without an answer
	seen      wire.Evidence // at the last call of advance
	committed time.Time     // when it entered replicaWait
	deadline  time.Time     // the earliest one of its open messages
}

// applied records the result of item k. stored says that the item has added a message, which may be dead.
func (p *proposal) applied(k int, effects []queue.Effect, stored bool) {
	if p.tick != 0 {
		k--
	}
	if k < 0 || len(effects) == 0 {
		return
	}
	e := effects[0]
	if p.producer == nil {
		if p.effect = e; p.result != nil {
			p.result(k, e)
		}
		return
	}
	m := &p.messages[k]
	switch e.Kind {
	case queue.Published:
		m.offset, m.term = e.Offset, uint64(p.term)
		if p.flush {
			p.producer.unused.Store(false)
		}
	case queue.Duplicate:
		m.offset, m.term, m.repeat = e.Offset, e.Term, m.keyed
	case queue.Refused:
		m.refusal, m.next = e.Reason, e.Next
		if m.refusal != queue.AfterRefusal {
			why := m.refusalError(p.producer.q)
			p.producer.stop.noteProposed(m, why)
			p.producer.countRefusal(m, why, stored)
		}
	default:
		panic(fmt.Sprintf("bug: engine: a publish had effect %d", e.Kind))
	}
	if p.inOrder && k == len(p.messages)-1 {
		p.producer.stop.inFlight.Store(false)
	}
}

// advance answers the messages whose want is covered by e, the evidence that the applied entry has now. It reports
// whether every message has its answer.
func (p *proposal) advance(e wire.Evidence) (finished bool) {
	if !p.counted {
		p.counted = true
		p.sendRefusals()
		p.producer.stream.Flush()
	}
	if e != p.seen {
		p.seen = e
		p.sendEvidence(e)
		p.producer.stream.Flush()
	}
	return p.open == 0
}

// sendRefusals answers the messages that the state machine refused. It counts those that wait for evidence, and
// announces the repeats among them.
func (p *proposal) sendRefusals() {
	for i := range p.messages {
		switch m := &p.messages[i]; {
		case !m.unanswered():
		case m.refusal == queue.AfterRefusal:
			m.answered = true
			p.producer.stream.Refused(*m, p.producer.stop.proposed.Load())
		case m.refusal != 0:
			m.answered = true
			p.producer.stream.Refused(*m, m.refusalError(p.producer.q))
		default:
			p.open++
			if m.repeat {
				p.producer.stream.Repeat(*m)
			}
		}
	}
}

func (p *proposal) sendEvidence(e wire.Evidence) {
	run := evidenceRun{to: p.producer.stream, frame: wire.EvidenceFrame{Evidence: e}}
	open := p.open
	for i := range p.messages {
		if m := &p.messages[i]; m.unanswered() && e.Covers(m.want) {
			m.answered = true
			p.open--
			run.add(m.Seq, m.Size, m.offset, m.term)
		}
	}
	run.send()
	if o := &p.producer.q.o; o.Observe != nil && p.open < open {
		o.Observe(e, o.Clock.Now().Sub(p.began), open-p.open)
	}
}

// finish calls answer for every message that has no answer yet.
func (p *proposal) finish(answer func(*Message)) {
	for i := range p.messages {
		if m := &p.messages[i]; m.unanswered() {
			m.answered = true
			answer(m)
		}
	}
	p.open = 0
	p.producer.stream.Flush()
}

func (p *proposal) finishIndeterminate(why *wire.Error) {
	p.finish(func(m *Message) { p.producer.stream.Indeterminate(*m, why) })
}

// sendBelow answers a stored message with less evidence than it wanted.
func (p *proposal) sendBelow(m *Message, when string) {
	p.producer.stream.Below(*m, &wire.Below{
		Seq: m.Seq, Evidence: p.seen, Offset: m.offset, Term: m.term, Code: wire.NotReached,
		Detail: fmt.Sprintf("Wanted %v; %v had been reached %s", m.want, p.seen, when),
	})
}

// failFlush ends an applied proposal whose flush will never come.
func (p *proposal) failFlush(err error) {
	if p.unknown != nil {
		p.unknown(err)
	}
	if p.producer != nil {
		p.finishIndeterminate(storeFailed(err))
	}
}

func (p *proposal) updateDeadline() {
	first := true
	for i := range p.messages {
		m := &p.messages[i]
		if at := p.committed.Add(m.timeout); m.unanswered() && (first || at.Before(p.deadline)) {
			p.deadline, first = at, false
		}
	}
}

// expire answers the messages whose timeout has passed, and reports whether every message has its answer.
func (p *proposal) expire(now time.Time) (finished bool) {
	if p.seen.IsZero() { // no replica is known to hold the entry, so there is no evidence to report yet
		p.deadline = now.Add(WantTimeout)
		return false
	}
	for i := range p.messages {
		if m := &p.messages[i]; m.unanswered() && !p.committed.Add(m.timeout).After(now) {
			m.answered = true
			p.open--
			p.sendBelow(m, fmt.Sprintf("%v after the commit", m.timeout))
		}
	}
	p.updateDeadline()
	p.producer.stream.Flush()
	return p.open == 0
}

// abandon ends a proposal whose entry may be lost with the leadership. A producer with an id gets no answer: its stream
// ends, and the client sends the messages again to the new leader.
func (p *proposal) abandon(why error) {
	if p.unknown != nil {
		p.unknown(why)
	}
	if p.producer != nil && !p.producer.hasID() {
		p.finishIndeterminate(indeterminate(why))
	}
}

// conclude ends a committed proposal with evidence e, because this node no longer leads and will see no more. A
// producer with an id gets only the answers that e covers, and sends the other messages again to the new leader.
func (p *proposal) conclude(e wire.Evidence, why error) {
	switch {
	case p.advance(e) || p.producer.hasID():
	case e.IsZero():
		p.finishIndeterminate(indeterminate(why))
	default:
		p.finish(func(m *Message) { p.sendBelow(m, "when the leadership moved") })
	}
}

// reportOverdue answers a proposal whose entry is not committed in time because too few replicas have free space. The
// entry may still be committed, so the proposal stays in Machine.appended.
func (p *proposal) reportOverdue(why error) {
	if p.unknown != nil {
		p.unknown(why)
		p.unknown, p.durable = nil, nil
	}
	if p.overdue != nil {
		p.overdue(why)
		p.overdue = nil
	}
	if p.producer != nil {
		p.finishIndeterminate(indeterminate(why))
	}
}

// evidenceRun gathers messages with consecutive sequences and offsets into one frame.
type evidenceRun struct {
	to    ProducerStream
	frame wire.EvidenceFrame
	bytes int64
}

// add appends a message to the run. If the message does not continue the run, the run is sent first.
func (r *evidenceRun) add(seq uint64, size int64, offset, term uint64) {
	f := &r.frame
	stored := f.Evidence.Replicas > 0 // an accepted message has no offset yet
	if f.Count == 0 || seq != f.First+f.Count || stored && (offset != f.Offset+f.Count || term != f.Term) {
		r.send()
		f.First, f.Count, f.Offset, f.Term, r.bytes = seq, 0, offset, term, 0
	}
	f.Count++
	r.bytes += size
}

func (r *evidenceRun) send() {
	if r.frame.Count > 0 {
		r.to.Evidence(r.frame, r.bytes)
	}
}
