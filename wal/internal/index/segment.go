// Package index owns the in-memory indexes of a log: what each segment contains, sets of body refs, and a cache of
// record positions. It does no I/O. Only Positions is safe for concurrent use.
package index

import (
	"slices"
	"sort"

	"weida/segment"
)

// SpanBytes is how much of an unsealed segment one Span covers. A lookup reads at most one span and the record that
// crosses its end, so the value trades memory (about 64 bytes a span) against read size.
//
// A row for each record would cost about 60 bytes per message, and a ready message may cost 16 in all.
const SpanBytes = 16 << 10

// Span is a range of an unsealed segment, from Pos to the next span or the end of the segment. It begins at a record
// and bounds the entries and bodies in it.
type Span struct {
	Pos         int64
	First, Last segment.Index   // of its entries, truncated ones included; 0 if it has none
	Min, Max    segment.BodyRef // of its bodies, if HasBodies
	HasBodies   bool
}

// Extent is the range [From, End) of positions in a segment.
type Extent struct{ From, End int64 }

// Cut is a truncation record. It voids the entries with an index of at least From that are stored before Pos.
type Cut struct {
	Pos  int64
	From segment.Index
}

// Segment is the index of one segment.
type Segment struct {
	Spans   []Span // nil once the segment is sealed: lookups then use the footer on disk
	NewSpan bool   // the next record begins a span
	// Cuts rise in both fields, because a truncation from a lower index supersedes the earlier ones.
	Cuts           []Cut
	Refs           RefSet          // inline bodies in the segment
	Lo, Hi         segment.Index   // entries [Lo, Hi) are not truncated; Lo == Hi if there are none
	MinRef, MaxRef segment.BodyRef // bounds of Refs, if Bodies > 0
	Records        int64           // number of calls of Note
	Bodies         int64           // number of body records
	Payload        int64           // bytes of body records
	// Named is the last entry that names a body or settles a tombstone in this segment. The segment is needed until a
	// snapshot covers that entry.
	Named segment.Index
	Large int64 // large bodies named by entries in this segment
}

// Note adds one record to the index. Records must come in log order.
func (x *Segment) Note(row segment.Row) {
	x.Records++
	x.noteSpan(row)
	switch row.Kind {
	case segment.KindEntry:
		if x.Lo == x.Hi {
			x.Lo = row.Index
		}
		x.Hi = row.Index + 1
	case segment.KindTruncate:
		x.PushCut(row.Pos, row.Index)
		x.Truncate(row.Index)
	case segment.KindBody:
		x.Refs.Add(row.Ref)
		widen(&x.MinRef, &x.MaxRef, row.Ref, x.Bodies == 0)
		x.Bodies++
		x.Payload += row.Size
	default:
	}
}

func (x *Segment) noteSpan(row segment.Row) {
	if n := len(x.Spans); n == 0 || row.Pos-x.Spans[n-1].Pos >= SpanBytes || x.NewSpan {
		x.NewSpan = false
		x.Spans = append(x.Spans, Span{Pos: row.Pos})
	}
	s := &x.Spans[len(x.Spans)-1]
	switch row.Kind {
	case segment.KindEntry:
		if s.First == 0 || row.Index < s.First {
			s.First = row.Index
		}
		s.Last = max(s.Last, row.Index)
	case segment.KindBody:
		widen(&s.Min, &s.Max, row.Ref, !s.HasBodies)
		s.HasBodies = true
	default:
	}
}

// widen extends the range [lo, hi] to include ref.
func widen(lo, hi *segment.BodyRef, ref segment.BodyRef, empty bool) {
	if empty || ref.Less(*lo) {
		*lo = ref
	}
	if empty || hi.Less(ref) {
		*hi = ref
	}
}

// PushCut records a truncation that is stored in this segment at pos. It does not change Lo and Hi.
func (x *Segment) PushCut(pos int64, from segment.Index) {
	for len(x.Cuts) > 0 && x.Cuts[len(x.Cuts)-1].From >= from {
		x.Cuts = x.Cuts[:len(x.Cuts)-1]
	}
	x.Cuts = append(x.Cuts, Cut{Pos: pos, From: from})
}

// Truncate removes the entries at or above from. The truncation record may be in a later segment.
func (x *Segment) Truncate(from segment.Index) { x.Hi = max(x.Lo, min(x.Hi, from)) }

// After returns the position before which every record of entry i is void.
func (x *Segment) After(i segment.Index) int64 {
	n := sort.Search(len(x.Cuts), func(k int) bool { return x.Cuts[k].From > i })
	if n == 0 {
		return 0
	}
	return x.Cuts[n-1].Pos
}

// SpanOf returns where to begin looking for entry i in an unsealed segment.
func (x *Segment) SpanOf(i segment.Index) int64 {
	from := x.After(i)
	for _, s := range slices.Backward(x.Spans) {
		if s.First != 0 && s.First <= i || s.Pos <= from {
			return max(s.Pos, from)
		}
	}
	return from
}

// BodySpans returns the spans that may hold the body, newest first. The last span ends at end.
func (x *Segment) BodySpans(ref segment.BodyRef, end int64) (list []Extent) {
	for _, s := range slices.Backward(x.Spans) {
		if s.HasBodies && !ref.Less(s.Min) && !s.Max.Less(ref) {
			list = append(list, Extent{s.Pos, end})
		}
		end = s.Pos
	}
	return list
}

// Covers reports whether ref lies within the bounds of the segment's bodies.
func (x *Segment) Covers(ref segment.BodyRef) bool {
	return x.Bodies > 0 && !ref.Less(x.MinRef) && !x.MaxRef.Less(ref)
}
