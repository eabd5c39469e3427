package wal

import (
	"testing"

	"weida/segment"
)

// Medium bodies are read from open and sealed segments, survive a power cut, and are copied by a compaction.
func TestMediumBodies(t *testing.T) {
	s := newTestQueue(t, 2<<20)
	sizes := []int{segment.InlineMax, segment.InlineMax + 1, windowBytes, segment.BatchMax, segment.MediumMax}
	for _, size := range sizes {
		s.take(1, 100, 1)
		s.take(1, size, 1)
		s.check()
	}
	s.crash()
	s.check()
	s.take(12, segment.MediumMax, 0)
	must(t, s.jobs())
	s.check()
	s.settle()
	if !s.event(EventCompacted) || s.log.HasSegment(1, false) {
		t.Fatal("the first segment was not compacted")
	}
	s.check()
	s.crash()
	s.check()
	scrub := s.log.NewScrub(func(d Damage) { t.Errorf("%+v", d) })
	if _, done, err := scrub.Step(1 << 30); !done || err != nil {
		t.Fatalf("scrub: done %v, %v", done, err)
	}
}
