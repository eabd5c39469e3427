package connector

import (
	"context"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
)

// An exchange stores nothing, so the importer of an exchange differs from that of a queue in three ways:
//
//   - Its position is the highest that any queue behind the exchange has. Each copy carries the Low of the whole
//     source, which passes a message only when all its copies are stored. The Low in any one queue holds for all.
//   - An exchange fences no producer. The markers, and a fence that publishes nothing, are in the oldest of its queues.
//   - A message without a position is numbered from the clock, and keeps its sequence until all its copies are stored.
//
// Each partition counts against the limit of producers in each queue that it reaches. The markers and the fence are up
// to four more.

// errFenceEnded ends an attempt that may no longer be the only reader of its partitions.
var errFenceEnded = &wire.Error{
	Code: wire.LeaderChanged, Detail: "The queue with the source's markers has another leader, or another node runs it",
}

// survey asks the queues behind the exchange, once in an attempt. It also takes the fence, which ends another instance
// of the connector before this one positions its reader.
func (s *importer) survey(ctx context.Context) (*Reach, error) {
	if s.reach != nil {
		return s.reach, nil
	}
	reach := s.c.reach(ctx)
	if len(reach.Queues) > 0 {
		s.fence = &partition{id: s.c.id(), queue: reach.Queues[0]}
		if err := s.open(ctx, s.fence); err != nil {
			return nil, err
		}
	}
	s.reach = reach
	return reach, nil
}

// checkFence returns an error if another instance may have taken messages from under this one.
func (s *importer) checkFence() error {
	if f := s.fence; f != nil && (f.producer == nil || f.producer.Ended()) {
		return errFenceEnded
	}
	return nil
}

// openRouted is open for a partition that publishes to the exchange.
func (s *importer) openRouted(ctx context.Context, p *partition) (err error) {
	route := s.c.plan.route
	o := client.ProducerOptions{
		Want: s.c.plan.claim.evidence, ID: route.producerID(s.c.o.UID, p.id), Window: sequenceWindow, Patience: -1,
	}
	if p == s.plain {
		o.Patience = plainPatience
		s.number(ctx, o.ID)
	} else {
		reach, err := s.survey(ctx)
		if err != nil {
			return err
		}
		at := reach.Progress(o.ID)
		p.low, p.next, p.before = at.Complete+1, at.Highest+1, at.Highest+1
	}
	p.producer, err = s.client.ExchangeProducer(ctx, route.exchange, o)
	return err
}

// number chooses the sequences of the messages without a position. They must be above those of every earlier attempt.
// The clock gives such numbers, unless it is behind that of an earlier attempt. A queue then refuses them, and they
// start again above the highest that the queues have. The added fraction keeps two instances apart.
func (s *importer) number(ctx context.Context, id string) {
	p, now := s.plain, uint64(time.Now().UnixNano())
	if p.last == 0 {
		p.last = now
	}
	if !p.outrun { // no answer is outstanding
		return
	}
	p.last = max(p.last, s.c.reach(ctx).Progress(id).Highest) + sequenceWindow + now%uint64(time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range p.unsettled {
		m.seq = 0
	}
	p.unsettled, p.outrun = nil, false
}

// answeredRouted takes the exchange's answer to a message.
func (s *importer) answeredRouted(p *partition, m *imported, r client.Result) {
	r = asOneQueue(r)
	refusal := wire.OK
	if r.Outcome == client.Refused {
		refusal = r.Err.Code
	}
	switch {
	case isDropped(r):
		where, _ := s.locate(m)
		s.c.rejected(where, droppedError(s.c.plan.route.keyOf(m.Headers)))
		s.endFlight(func() { s.moved = true; s.decideLocked(m, stored) })
	case refusal == wire.TooLarge, refusal == wire.OutOfRange: // its size or its delay; no queue has it
		err := s.refuse(m, r.Err)
		s.endFlight(func() { s.failLocked(err) })
	case p == s.plain && (refusal == wire.SequenceRetired || refusal == wire.SequenceConflict):
		s.endFlight(func() { p.outrun = true; s.failLocked(errOutrun) })
	case refusal == wire.SequenceRetired: // the source's own Low has passed it
		s.c.update(func(now *Status) { now.Duplicates++ })
		s.endFlight(func() { s.decideLocked(m, stored) })
	default:
		s.answered(p, m, r)
	}
}

// errOutrun ends a round whose sequences are below those that a queue has from the source.
var errOutrun = &wire.Error{Code: wire.LeaderChanged, Detail: "Another node has run the source with higher sequences"}

// endFlight counts a message as answered, and calls decide with mu held.
func (s *importer) endFlight(decide func()) {
	defer s.mayPublish.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
	decide()
}
