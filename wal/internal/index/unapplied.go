package index

import (
	"slices"

	"weida/segment"
)

// Unapplied lists the bodies of the entries that are stored and not yet applied, in log order.
type Unapplied struct {
	runs []namedRun
	head int // the runs before it are dropped
}

// namedRun is bodies with consecutive refs that one entry names.
type namedRun struct {
	Run
	entry segment.Index
}

// idleRunsMax limits the capacity that an empty list keeps.
const idleRunsMax = 64

// Add appends a body of the last entry.
func (u *Unapplied) Add(entry segment.Index, ref segment.BodyRef) {
	if n := len(u.runs); n > u.head {
		if last := &u.runs[n-1]; last.entry == entry && last.Term == ref.Term && last.To == ref.Seq {
			last.To++
			return
		}
	}
	u.runs = append(u.runs, namedRun{Run{ref.Term, ref.Seq, ref.Seq + 1}, entry})
}

// Has reports whether a body is listed. It takes linear time.
func (u *Unapplied) Has(ref segment.BodyRef) bool {
	return slices.ContainsFunc(u.runs[u.head:], func(r namedRun) bool {
		return r.Term == ref.Term && r.From <= ref.Seq && ref.Seq < r.To
	})
}

// Applied drops a body if it is the first.
func (u *Unapplied) Applied(ref segment.BodyRef) {
	if u.head == len(u.runs) {
		return
	}
	if r := &u.runs[u.head]; r.Term == ref.Term && r.From == ref.Seq {
		if r.From++; r.From == r.To {
			u.dropFirst()
		}
	}
}

// DropThrough drops the bodies of the entries up to i.
func (u *Unapplied) DropThrough(i segment.Index) {
	for u.head < len(u.runs) && u.runs[u.head].entry <= i {
		u.dropFirst()
	}
}

// Truncate drops the bodies of the entries from i on.
func (u *Unapplied) Truncate(i segment.Index) {
	for n := len(u.runs); n > u.head && u.runs[n-1].entry >= i; n-- {
		u.runs = u.runs[:n-1]
	}
}

func (u *Unapplied) dropFirst() {
	if u.head++; u.head == len(u.runs) && cap(u.runs) > idleRunsMax {
		*u = Unapplied{}
	} else if 2*u.head >= len(u.runs) {
		u.runs, u.head = slices.Delete(u.runs, 0, u.head), 0
	}
}
