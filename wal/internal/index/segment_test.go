package index

import (
	"slices"
	"testing"

	"weida/segment"
)

// After a truncation, an entry is found only at its later record.
func TestTruncationHidesEarlierRecords(t *testing.T) {
	var x Segment
	for _, row := range []segment.Row{
		{Kind: segment.KindEntry, Pos: 100, Index: 1},
		{Kind: segment.KindEntry, Pos: 200, Index: 2},
		{Kind: segment.KindEntry, Pos: 300, Index: 3},
		{Kind: segment.KindTruncate, Pos: 400, Index: 2},
		{Kind: segment.KindEntry, Pos: 500, Index: 2},
	} {
		x.Note(row)
	}
	if x.Lo != 1 || x.Hi != 3 || x.SpanOf(1) != 100 || x.SpanOf(2) != 400 {
		t.Fatalf("entries [%d, %d), 1 from byte %d, 2 from byte %d", x.Lo, x.Hi, x.SpanOf(1), x.SpanOf(2))
	}
}

func TestBodySpansAreNewestFirst(t *testing.T) {
	var x Segment
	for i, seq := range []uint64{7, 8, 7} {
		x.Note(segment.Row{Kind: segment.KindBody, Pos: int64(i) * SpanBytes, Ref: segment.BodyRef{Term: 1, Seq: seq}})
	}
	got := x.BodySpans(segment.BodyRef{Term: 1, Seq: 7}, 3*SpanBytes)
	if want := []Extent{{2 * SpanBytes, 3 * SpanBytes}, {0, SpanBytes}}; !slices.Equal(got, want) {
		t.Fatalf("spans %v, want %v", got, want)
	}
}
