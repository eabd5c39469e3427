package codec

import (
	"math"
	"testing"

	"weida/segment"
)

func TestRunListKeepsOrder(t *testing.T) {
	large := segment.BodyRef{Term: 2, Seq: 9}
	runs := []BodyRun{
		{First: segment.BodyRef{Term: 3, Seq: 700}, N: 1 << 40},
		{First: segment.BodyRef{Term: 1, Seq: math.MaxUint64 - 1}, N: 1},
		{First: large, N: 1, Large: segment.Commit{Ref: large, Length: 5 << 20, Digest: segment.Digest{7}, Large: true}},
		{First: segment.BodyRef{Term: 2, Seq: 1}, N: 2},
	}
	var l RunList
	l.Push(runs[0])
	for i, want := range runs {
		if i+1 < len(runs) {
			l.Push(runs[i+1])
		}
		other := l
		if first, again := other.Pop(), l.Pop(); first != want || again != want {
			t.Fatalf("run %d is %+v in a copy and then %+v, want %+v", i, first, again, want)
		}
	}
	if l.Len() != 0 || l.packed != nil {
		t.Fatalf("an empty list is %+v", l)
	}
}

func TestRunListOfScatteredBodiesIsSmall(t *testing.T) {
	var l RunList
	for i := range uint64(1000) {
		l.Push(BodyRun{First: segment.BodyRef{Term: 1000, Seq: 1<<40 + 32*i}, N: 1})
	}
	if len(l.packed) > 3*l.Len()+10 {
		t.Fatalf("%d runs take %d bytes", l.Len(), len(l.packed))
	}
}
