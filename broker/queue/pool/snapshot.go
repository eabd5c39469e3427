package pool

import (
	"bytes"
	"fmt"
	"io"

	"weida/internal/varint"
	"weida/raftstore"
	"weida/segment"
)

// snapshotFormat is the first number of a snapshot. Pool.leftAt follows, and then the uid, the name and the state of
// Options.Own and of each member, in order of uid. No snapshot of a queue begins with it.
const snapshotFormat = 0x71

// snapshot is the state of a pool at one moment.
type snapshot struct {
	leftAt uint64
	queues []queueSnapshot
}

type queueSnapshot struct {
	uid   uint64
	name  string
	state raftstore.BodySource
}

// Snapshot implements raftstore.Machine.
func (p *Pool) Snapshot() raftstore.BodySource {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &snapshot{leftAt: p.leftAt, queues: make([]queueSnapshot, 0, 1+len(p.members))}
	s.queues = append(s.queues, queueSnapshot{uid: ownUID, state: p.o.Own.Snapshot()})
	for _, m := range p.members {
		s.queues = append(s.queues, queueSnapshot{m.uid, m.name, p.stateLocked(m)})
	}
	return s
}

// Parts implements raftstore.Machine. A closed member is encoded already.
func (p *Pool) Parts() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open)
}

// writeBytes is how much of a snapshot is collected for one write.
const writeBytes = 64 << 10

// WriteTo implements raftstore.Source.
func (s *snapshot) WriteTo(w io.Writer) (written int64, err error) {
	var state bytes.Buffer
	b := varint.Append(nil, snapshotFormat, s.leftAt)
	for k, q := range s.queues {
		state.Reset()
		_, _ = q.state.WriteTo(&state) // it returns only the errors of state
		if lazy, isOpen := q.state.(*lazyState); isOpen {
			lazy.keep(state.Bytes())
		}
		b = appendBytes(appendBytes(varint.Append(b, q.uid), []byte(q.name)), state.Bytes())
		if len(b) < writeBytes && k < len(s.queues)-1 {
			continue
		}
		n, err := w.Write(b)
		written += int64(n)
		if err != nil {
			return written, err
		}
		b = b[:0]
	}
	return written, nil
}

// Bodies implements raftstore.BodySource.
func (s *snapshot) Bodies(yield func(raftstore.BodyRef, uint64) bool) {
	for _, q := range s.queues {
		for first, n := range q.state.Bodies {
			if !yield(first, n) {
				return
			}
		}
	}
}

// LargeBodies implements raftstore.BodySource.
func (s *snapshot) LargeBodies(yield func(segment.Commit) bool) {
	for _, q := range s.queues {
		for c := range q.state.LargeBodies {
			if !yield(c) {
				return
			}
		}
	}
}

// readSnapshot splits a snapshot into the states of its queues. Those list no bodies.
func readSnapshot(src raftstore.Source) (*snapshot, error) {
	var b bytes.Buffer
	if _, err := src.WriteTo(&b); err != nil {
		return nil, err
	}
	r := varint.Reader{Rest: b.Bytes()}
	if r.Uint() != snapshotFormat {
		r.Fail("its format is unknown")
	}
	s := &snapshot{leftAt: r.Uint()}
	for first := true; first || len(r.Rest) > 0; first = false {
		q := queueSnapshot{uid: r.Uint()}
		q.name = string(r.Take(r.Uint()))
		q.state = raftstore.PlainSnapshot(r.Take(r.Uint()))
		if first != (q.uid == ownUID) || (!first && q.uid <= s.queues[len(s.queues)-1].uid) {
			r.Fail("its queues are out of order")
		}
		s.queues = append(s.queues, q)
	}
	if err := r.End(); err != nil {
		return nil, fmt.Errorf("the snapshot of a pool: %w", err)
	}
	return s, nil
}

// Restore implements raftstore.Machine. An open member keeps its engine. The engines of those that have left stop.
func (p *Pool) Restore(src raftstore.Source) error {
	s, err := readSnapshot(src)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.o.Own.Restore(s.queues[0].state); err != nil {
		return err
	}
	members := make([]*member, len(s.queues)-1)
	for k, q := range s.queues[1:] {
		members[k] = p.memberLocked(q.uid)
		if members[k] == nil {
			members[k] = newMember(q.uid, q.name)
		}
	}
	before := p.members
	p.setMembers(func() {
		p.members = members
		p.leftAt = s.leftAt
	})
	for _, m := range before {
		if p.memberLocked(m.uid) != nil {
			continue
		}
		if in := p.open[m.uid]; in != nil {
			p.stopLocked(in)
		}
		p.o.Left(m.uid)
	}
	defer p.o.Changed(ownUID)
	for k, q := range s.queues[1:] {
		if err := p.restoreLocked(members[k], q.state.(raftstore.PlainSnapshot)); err != nil {
			return fmt.Errorf("queue %q: %w", q.name, err)
		}
	}
	return nil
}

// restoreLocked replaces the state of a member. A closed one opens, and closes again if it is small and idle.
func (p *Pool) restoreLocked(m *member, state raftstore.PlainSnapshot) error {
	closed := m.closed.Load()
	if closed == nil {
		in := p.useLocked(m.uid)
		p.awaitLocked(in)
		return in.changingLocked().Restore(state)
	}
	if bytes.Equal(closed.encoded, state) {
		return nil
	}
	in, err := p.startLocked(m, state)
	if err != nil {
		return err
	}
	if len(state) <= closedBytesMax && in.isIdleLocked() {
		// An earlier release may have written other bytes for this state than an open member gives now.
		p.closeLocked(in, encodeState(in.machine.Snapshot()))
	} else {
		p.informLocked(in)
	}
	return nil
}
