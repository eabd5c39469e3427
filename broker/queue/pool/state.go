package pool

import (
	"bytes"
	"io"
	"sync"

	"weida/internal/varint"
	"weida/raftstore"
	"weida/segment"
)

// closedState is the state of a closed member. It never changes.
type closedState struct {
	encoded []byte
	runs    []byte // for each run of bodies: its term, the distance of its first number from the last run's, its length
	large   []segment.Commit
}

func encodeState(state raftstore.BodySource) *closedState {
	var b bytes.Buffer
	_, _ = state.WriteTo(&b) // it returns only the errors of b
	return newClosedState(b.Bytes(), state)
}

// newClosedState copies the encoded form of a state, and its list of bodies.
func newClosedState(encoded []byte, state raftstore.BodySource) *closedState {
	s := &closedState{encoded: bytes.Clone(encoded)}
	runs, last := make([]byte, 0, 64), uint64(0)
	for first, n := range state.Bodies {
		runs = varint.Append(runs, uint64(first.Term), first.Seq-last, n) // a lower number wraps around
		last = first.Seq
	}
	s.runs = bytes.Clone(runs)
	for c := range state.LargeBodies {
		s.large = append(s.large, c)
	}
	return s
}

// WriteTo implements raftstore.Source.
func (s *closedState) WriteTo(w io.Writer) (int64, error) {
	return raftstore.PlainSnapshot(s.encoded).WriteTo(w)
}

// Bodies implements raftstore.BodySource.
func (s *closedState) Bodies(yield func(raftstore.BodyRef, uint64) bool) {
	var first raftstore.BodyRef
	for r := (varint.Reader{Rest: s.runs}); len(r.Rest) > 0; {
		first.Term = raftstore.Term(r.Uint())
		first.Seq += r.Uint()
		if !yield(first, r.Uint()) {
			return
		}
	}
}

// LargeBodies implements raftstore.BodySource.
func (s *closedState) LargeBodies(yield func(segment.Commit) bool) {
	for _, c := range s.large {
		if !yield(c) {
			return
		}
	}
}

// lazyState is the state of an open member between two of its changes. It is copied when it is read, or just before
// the next change. Copying all members at once would stop the group for longer than its followers wait.
type lazyState struct {
	mu      *sync.Mutex          // Pool.mu
	machine Machine              // guarded by mu; nil once the state is copied
	copied  raftstore.BodySource // guarded by mu
}

func (s *lazyState) getLocked() raftstore.BodySource {
	if s.machine != nil {
		s.copied = s.machine.Snapshot()
		s.machine = nil
	}
	return s.copied
}

func (s *lazyState) get() raftstore.BodySource {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.getLocked()
}

// keep takes the encoded form of the state, so that the next snapshot need not encode it again.
func (s *lazyState) keep(encoded []byte) {
	state := s.get()
	if _, kept := state.(*closedState); kept || len(encoded) > closedBytesMax {
		return
	}
	closed := newClosedState(encoded, state)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copied = closed
}

// WriteTo implements raftstore.Source.
func (s *lazyState) WriteTo(w io.Writer) (int64, error) { return s.get().WriteTo(w) }

// Bodies implements raftstore.BodySource.
func (s *lazyState) Bodies(yield func(raftstore.BodyRef, uint64) bool) { s.get().Bodies(yield) }

// LargeBodies implements raftstore.BodySource.
func (s *lazyState) LargeBodies(yield func(segment.Commit) bool) { s.get().LargeBodies(yield) }

// stateLocked returns the state of a member, whether it is open or closed. It may be read only without Pool.mu.
func (p *Pool) stateLocked(m *member) raftstore.BodySource {
	if closed := m.closed.Load(); closed != nil {
		return closed
	}
	in := p.open[m.uid]
	if in.state == nil {
		in.state = &lazyState{mu: &p.mu, machine: in.machine}
	}
	return in.state
}

// changingLocked returns the machine for a call that may change its state.
func (in *instance) changingLocked() Machine {
	if in.state != nil {
		in.state.getLocked()
		in.state = nil
	}
	return in.machine
}
