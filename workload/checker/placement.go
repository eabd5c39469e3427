package checker

import "slices"

// placement tracks which message is at which offset. It checks Phantom, Offsets, Duplicates, Copies, Refusals and
// Sequences.
type placement struct {
	*scope
	messages  map[identity]*message
	offsets   map[uint64]*message // includes messages that have left the queue
	producers map[string]sequences
	reports   *reports
}

// identity is a producer id with a sequence, or else a digest.
type identity struct {
	producer string
	seq      uint64
	digest   Digest
}

func (m *Message) identity() identity {
	if m.Producer == "" {
		return identity{digest: m.Digest}
	}
	return identity{producer: m.Producer, seq: m.Seq}
}

// sequences are the highest sequences of a producer that were sent and that are known to be stored.
type sequences struct {
	sent, stored uint64
	storedAt     Time
}

// send records a send and returns its message.
func (p *placement) send(e *Publish) *message {
	m := p.messages[e.identity()]
	if m == nil {
		m = &message{
			Message: e.Message, queue: p.Queue, stream: e.Stream, gapless: e.Gapless, began: p.now(), published: p.here(),
			keyed: e.Key != "",
		}
		p.messages[e.identity()] = m
		if e.Producer != "" {
			m.stream = "producer " + e.Producer
			s := p.producers[e.Producer]
			s.sent = max(s.sent, e.Seq)
			p.producers[e.Producer] = s
		}
	} else if m.Message != e.Message {
		p.violate(Form, m.shown(), "%v is resent with a different body", m)
	}
	m.sends++
	m.open++
	return m
}

// identify returns the published message that the queue shows as s, or nil after reporting that there is none.
func (p *placement) identify(s *Stored, how string) *message {
	p.checked(Phantom)
	m := p.messages[s.identity()]
	if m == nil {
		var shown []mark
		if other := p.offsets[s.Offset]; other != nil {
			shown = other.shown(other.first().mark)
		}
		p.violate(Phantom, shown, "%v %s an unknown message at offset %d: %d bytes, digest %v, producer %q, sequence %d",
			p.scope, how, s.Offset, s.Length, s.Digest, s.Producer, s.Seq)
		return nil
	}
	if m.Message != s.Message {
		m.damaged = true
		p.violate(Phantom, m.shown(), "%v was published as %d bytes with digest %v, but the queue %s %d bytes with digest "+
			"%v at offset %d", m, m.Length, m.Digest, how, s.Length, s.Digest, s.Offset)
		return nil
	}
	if !m.seen {
		m.seen, m.sighted = true, p.here()
		if !m.confirmed && !m.accepted && m.open == 0 {
			p.report.Counted.Found++
		}
	}
	p.checkRefused(m)
	return m
}

func (p *placement) checkRefused(m *message) {
	if !m.alwaysRefused() {
		return
	}
	p.checked(Refusals)
	if m.seen || len(m.places) > 0 {
		p.violate(Refusals, m.shown(m.sighted), "%v is in the queue although every send of it was refused", m)
	}
}

// locate records a reported position of m. stale means that the report may predate a fault that lost the message.
// added is true if the position is new. evicted is a message that a fault took from this offset: m itself if the report
// is out of date, or the previous holder.
func (p *placement) locate(m *message, here place, stale bool) (added bool, evicted *message) {
	p.checked(Offsets)
	p.checked(Duplicates)
	known, other := m.placeAt(here.offset), p.offsets[here.offset]
	switch {
	case known != nil && known.term == here.term:
		return false, nil
	case stale && m.first().term > here.term:
		return false, nil // it has been stored again since
	case known != nil && known.term < here.term && p.mayForget(m, known.at):
		p.reports.lost(m, *known)
		*known = here
		return false, nil
	case known != nil:
		p.violate(Offsets, m.shown(known.mark), "%v is at %v, but was at %v", m, here, *known)
		return false, nil
	case other != nil:
		was := *other.placeAt(here.offset)
		if was.term > here.term && stale {
			return false, m
		}
		if was.term >= here.term || !p.mayForget(other, was.at) {
			p.violate(Offsets, append(m.shown(), other.shown(was.mark)...), "%v is at %v, but %v was at %v", m, here, other, was)
			return false, nil
		}
		p.reports.lost(other, was)
		other.places = slices.DeleteFunc(other.places, func(x place) bool { return x.offset == here.offset })
		delete(p.offsets, here.offset)
		evicted = other
	}
	if len(m.places) > 0 && !p.allowSecond(m, here) {
		return false, evicted
	}
	m.places = append(m.places, here)
	p.offsets[here.offset] = m
	if s := p.producers[m.Producer]; m.Seq > s.stored {
		p.producers[m.Producer] = sequences{s.sent, m.Seq, m.began}
	}
	return true, evicted
}

// allowSecond checks a further position of a message that already has one.
func (p *placement) allowSecond(m *message, here place) bool {
	was := m.places[0]
	if !m.deduplicated() {
		p.checked(Copies)
		if m.unseenCopies() == 0 {
			m.doubled = true
			p.violate(Copies, m.shown(was.mark), "%v is at %v and at %v, but only %d of its %d sends can have been stored", m,
				was, here, m.sends-m.refused, m.sends)
		}
		return m.unseenCopies() > 0
	}
	if was.term < here.term && p.mayForget(m, was.at) { // the queue lost it and stored it again
		p.reports.lost(m, was)
		p.unplace(m)
		return true
	}
	m.doubled = true
	p.violate(Duplicates, m.shown(was.mark), "%v is stored twice, at %v and at %v", m, was, here)
	return false
}

func (p *placement) unplace(m *message) {
	for _, x := range m.places {
		delete(p.offsets, x.offset)
	}
	m.places = nil
}

// opened checks the next sequence that the queue reports to a producer.
func (p *placement) opened(e *Opened) {
	p.checked(Sequences)
	switch s := p.producers[e.Producer]; {
	case e.Next <= s.stored && !p.mayRewind(s.storedAt):
		p.violate(Sequences, nil, "%v expects sequence %d from producer %s, but has stored %d", p.scope, e.Next, e.Producer,
			s.stored)
	case e.Next > s.sent+1:
		p.violate(Sequences, nil, "%v expects sequence %d from producer %s, which has sent it no more than %d", p.scope,
			e.Next, e.Producer, s.sent)
	}
}

// prune forgets the messages that the audit at this time did not list and that will not be resent, and returns them.
// If one shows up again, it violates Phantom.
func (p *placement) prune(window uint64) map[*message]bool {
	pruned := make(map[*message]bool)
	for id, m := range p.messages {
		if m.audited != p.now() && m.open == 0 && (m.Producer == "" || m.Seq+window < p.producers[m.Producer].sent) {
			p.unplace(m)
			delete(p.messages, id)
			pruned[m] = true
		}
	}
	return pruned
}
