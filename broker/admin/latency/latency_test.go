package latency

import (
	"math"
	"sync"
	"testing"
	"time"

	"weida/broker/wire"
)

var written = wire.Stored(wire.Written)

// A bound belongs to its own bucket, and one nanosecond more to the next.
func TestBounds(t *testing.T) {
	t.Parallel()
	for i := range bounds {
		var r Recorder
		bound := time.Duration(boundOf(i)) * time.Microsecond
		r.Record(written, bound, 2)
		r.Record(written, bound+1, 3)
		h := r.Histograms()["stored:written"]
		if h.Bounds[i] != float64(boundOf(i))/1e6 || h.Counts[i] != 2 || h.Count != 5 ||
			i > 0 && h.Counts[i-1] != 0 || i+1 < bounds && h.Counts[i+1] != 5 {
			t.Errorf("around %v: %+v", bound, h)
		}
	}
}

func TestExtremes(t *testing.T) {
	t.Parallel()
	var r Recorder
	for _, d := range []time.Duration{-time.Second, 0, time.Hour} {
		r.Record(written, d, 1)
	}
	h := r.Histograms()["stored:written"]
	if h.Counts[0] != 2 || h.Counts[bounds-1] != 2 || h.Count != 3 || h.Sum != 3600 {
		t.Errorf("%+v", h)
	}
}

// Each level has its own histogram, and concurrent records all count.
func TestLevels(t *testing.T) {
	t.Parallel()
	var r Recorder
	var all sync.WaitGroup
	for i, e := range []wire.Evidence{
		written, wire.Stored(wire.Flushed), wire.Replicated(2, wire.Flushed), wire.Replicated(3, wire.Flushed),
	} {
		all.Go(func() {
			for range 100 {
				r.Record(e, time.Millisecond, i+1)
			}
		})
	}
	all.Wait()
	got := r.Histograms()
	for level, want := range map[string]uint64{
		written.String(): 100, wire.Stored(wire.Flushed).String(): 200, "replicated:flushed": 700,
	} {
		if h := got[level]; h.Count != want || math.Abs(h.Sum-float64(want)/1000) > 1e-9 {
			t.Errorf("%s has %d messages in %v s, want %d", level, h.Count, h.Sum, want)
		}
	}
}

func BenchmarkRecord(b *testing.B) {
	var r Recorder
	b.ReportAllocs()
	for b.Loop() {
		r.Record(wire.Stored(wire.Flushed), 700*time.Microsecond, 8)
	}
}
