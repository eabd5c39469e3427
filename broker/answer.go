package broker

import (
	"context"

	"weida/broker/engine"
	"weida/broker/wire"
)

// This file is what a producer is told.

// drain waits until every message has its answer; false if ctx ends first.
func (p *producer) drain(ctx context.Context) bool {
	for {
		room := p.queue.Progress()
		p.mu.Lock()
		n := p.count
		p.mu.Unlock()
		if n == 0 {
			return true
		}
		select {
		case <-room:
		case <-p.term.Done(): // what has no answer gets none here
			return true
		case <-p.engine.Moved():
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// answered gives the window room for so many messages and bytes.
func (p *producer) answered(count int, bytes int64) {
	p.mu.Lock()
	p.count -= count
	p.bytes -= bytes
	p.mu.Unlock()
}

// Flush implements engine.ProducerStream.
func (p *producer) Flush() { p.out.wake() }

// Evidence implements engine.ProducerStream.
func (p *producer) Evidence(f wire.EvidenceFrame, bytes int64) {
	p.answered(int(f.Count), bytes)
	p.session.node.counters.confirmed(f.Evidence, f.Count)
	p.out.evidence(f)
}

// Refused implements engine.ProducerStream.
func (p *producer) Refused(m engine.Message, why *wire.Error) {
	p.answered(1, m.Size)
	p.refused(m.Seq, why)
}

func (p *producer) refused(seq uint64, err *wire.Error) {
	p.session.node.counters.refused(err.Code)
	p.out.add(&wire.Refused{Seq: seq, Code: err.Code, Detail: clip(err.Detail)})
}

// Indeterminate implements engine.ProducerStream.
func (p *producer) Indeterminate(m engine.Message, why *wire.Error) {
	p.answered(1, m.Size)
	p.session.node.counters.indeterminate.Add(1)
	p.out.add(&wire.Indeterminate{Seq: m.Seq, Code: why.Code, Detail: why.Detail})
}

// Below implements engine.ProducerStream.
func (p *producer) Below(m engine.Message, f *wire.Below) {
	p.answered(1, m.Size)
	p.session.node.counters.below.Add(1)
	p.out.add(f)
}

// Explain implements engine.ProducerStream.
func (p *producer) Explain(err error) (why *wire.Error, moved bool) {
	return p.session.told(p.queue, err), p.queue.LedElsewhere(err) || p.session.node.closedHere(err)
}

func clip(s string) string { return s[:min(len(s), wire.DetailMax)] }
