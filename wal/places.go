package wal

import (
	"sync/atomic"

	"weida/segment"
)

// Consumers that compete each read every n-th body, at a pace of their own, so none finds its body behind the one that
// was read last. Whoever had to search for a small body notes where those behind it stand, and the others read theirs
// with one small read. A place is a guess: the record that is found there has to prove itself like any other.

const (
	// placesKept is how far apart readers may be, in bodies, and still gain from each other. It makes 32 KiB for an open
	// segment file that is read out of order; they go when it is closed.
	placesKept = 4096
	// surveyedMax is the largest record, in bytes, that is worth it: of larger ones a span holds few.
	surveyedMax = spanBytes / 4
)

// places holds, by a ref's sequence: 32 bits of position, 16 of size, 16 of the rest of the sequence. Any goroutine.
type places [placesKept]atomic.Uint64

func (p *places) put(ref segment.BodyRef, pos, size int64) {
	if pos < 1<<32 && size < 1<<16 {
		p[ref.Seq%placesKept].Store(uint64(pos)<<32 | uint64(size)<<16 | uint64(uint16(ref.Seq/placesKept)))
	}
}

func (p *places) get(ref segment.BodyRef) (x extent, ok bool) {
	if p == nil {
		return x, false
	}
	v := p[ref.Seq%placesKept].Load()
	pos := int64(v >> 32)
	return extent{pos, pos + int64(uint16(v>>16))}, v != 0 && uint16(v) == uint16(ref.Seq/placesKept)
}

// survey notes the places of the bodies in one span's length behind the one that was just read.
func (w *where) survey() {
	if w.hint.size > surveyedMax {
		return
	}
	if w.h.places.Load() == nil {
		w.h.places.CompareAndSwap(nil, new(places))
	}
	p := w.h.places.Load()
	x := extent{w.hint.pos, min(w.hint.pos+spanBytes, w.end)}
	never := func(segment.Kind, error) bool { return false }
	// It ends inside a record, or at damage, which is told to whoever asks for that body.
	_ = walkOver(w.h.f, w.s.file, x, never, func(r segment.Record) (bool, error) {
		if r.Kind != segment.KindBody {
			return true, nil
		}
		ref, _, err := segment.ParseBody(r.Body)
		if err == nil {
			p.put(ref, r.Pos, r.Size)
		}
		return true, err
	})
}
