package codec

import (
	"encoding/binary"

	"weida/internal/varint"
	"weida/segment"
)

// RunList is a first-in, first-out list of body runs in memory. An inline run takes about three bytes, because a
// machine that settles out of order can have millions. Pop on a copy leaves the original unchanged. The zero value is
// empty.
//
// A queue that drains by priority does so.
type RunList struct {
	// packed has for each run the differences of its term and its sequence from those of the previous run, and N. A large
	// body has 0 instead of N, and then its length and its digest.
	packed         []byte
	pushed, popped segment.BodyRef // the first body of the last run that was pushed, and of the last that was popped
	n              int
}

// Len returns the number of runs.
func (l *RunList) Len() int { return l.n }

// Push appends a run, which must not be empty.
func (l *RunList) Push(run BodyRun) {
	l.packed = binary.AppendVarint(l.packed, int64(run.First.Term-l.pushed.Term))
	l.packed = binary.AppendVarint(l.packed, int64(run.First.Seq-l.pushed.Seq))
	if run.Large.Large {
		l.packed = append(varint.Append(l.packed, 0, uint64(run.Large.Length)), run.Large.Digest[:]...)
	} else {
		l.packed = varint.Append(l.packed, run.N)
	}
	l.pushed = run.First
	l.n++
}

// Pop removes the first run and returns it. The list must not be empty.
func (l *RunList) Pop() BodyRun {
	r := varint.Reader{Rest: l.packed}
	l.popped.Term += segment.Term(r.Int())
	l.popped.Seq += uint64(r.Int())
	run := BodyRun{First: l.popped, N: r.Uint()}
	if run.N == 0 {
		run.N, run.Large = 1, segment.Commit{Ref: run.First, Length: int64(r.Uint()), Large: true}
		copy(run.Large.Digest[:], r.Take(uint64(len(run.Large.Digest))))
	}
	l.packed = r.Rest
	if l.n--; l.n == 0 {
		*l = RunList{}
	}
	return run
}
