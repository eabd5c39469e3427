package wal

import (
	"weida/segment"
	"weida/wal/internal/index"
)

// EachBodyFrom calls fn for an inline body, and then for those that follow it in its segment, until fn returns false.
// It reads them sequentially and verifies their records. A payload is valid only during the call.
//
// It ends silently at a body that is absent or damaged, for which OpenBody gives the reason. Any goroutine.
func (l *Log) EachBodyFrom(first segment.BodyRef, fn func(ref segment.BodyRef, payload []byte) bool) {
	bt := l.bodies
	w, err := bt.locate(first)
	if err != nil || w.s == nil {
		return
	}
	defer bt.segs.release(w.h)
	bt.look(&w, first)
	body, err := w.read(first)
	if err != nil || body == nil || !fn(first, body) {
		return
	}
	never := func(segment.Kind, error) bool { return false }
	rest := index.Extent{From: w.hint.pos, End: w.end}
	_ = walkRecords(w.h, w.s.file, rest, never, func(r segment.Record) (bool, error) {
		if r.Kind != segment.KindBody {
			return true, nil
		}
		ref, payload, err := segment.ParseBody(r.Body)
		return err == nil && fn(ref, payload), nil
	})
}
