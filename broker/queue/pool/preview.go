package pool

import (
	"weida/broker/queue/engine"
	"weida/raftstore"
)

// Preview is what a group would hold if it were recovered from a log.
type Preview struct {
	Messages   uint64
	Discarded  uint64 // messages whose bodies are missing
	NextOffset uint64 // 0 for a pool
}

// previewer has the states of a log's queues by uid. That of a queue with a group of its own has ownUID.
type previewer struct {
	queues map[uint64]*engine.Preview
	leftAt uint64
}

// PreviewOf takes the log of a pool, or of a single queue. It only reads the log.
func PreviewOf(log *raftstore.LogReader) (sum Preview, err error) {
	p := previewer{queues: map[uint64]*engine.Preview{ownUID: new(engine.Preview)}}
	if err := log.Replay(p.restore, p.apply); err != nil {
		return sum, err
	}
	for uid, q := range p.queues {
		counts, discarded := q.Finish(log)
		sum.Messages += counts.Present()
		sum.Discarded += discarded
		if uid == ownUID {
			sum.NextOffset = counts.In
		}
	}
	return sum, log.Err
}

func (p *previewer) restore(b []byte) error {
	if len(b) == 0 || b[0] != snapshotFormat {
		return p.queues[ownUID].Restore(b)
	}
	s, err := readSnapshot(raftstore.PlainSnapshot(b))
	if err != nil {
		return err
	}
	p.leftAt = s.leftAt
	for _, q := range s.queues {
		p.queues[q.uid] = new(engine.Preview)
		if err := p.queues[q.uid].Restore(q.state.(raftstore.PlainSnapshot)); err != nil {
			return err
		}
	}
	return nil
}

// apply follows the rules of Pool.Apply.
func (p *previewer) apply(_ raftstore.Index, items []raftstore.Item) error {
	if len(items) == 0 || !isCommand(items[0].Command) {
		return p.queues[ownUID].Apply(items)
	}
	var leaving []uint64
	for len(items) > 0 {
		c, err := decode(items[0].Command)
		switch q := p.queues[c.uid]; {
		case err != nil:
		case c.kind == kindHead && q != nil:
			err = q.Apply(items[1 : 1+c.items])
		case c.kind == kindJoin && q == nil && c.version >= p.leftAt:
			p.queues[c.uid] = new(engine.Preview)
		case c.kind == kindLeave:
			p.leftAt = max(p.leftAt, c.version)
			leaving = append(leaving, c.uid)
		}
		if err != nil {
			return err
		}
		items = items[1+c.items:]
	}
	for _, uid := range leaving {
		delete(p.queues, uid)
	}
	return nil
}
