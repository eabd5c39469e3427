// Package latency counts how long publishes take to reach their evidence, in one histogram for each level.
package latency

import (
	"math/bits"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
	"weida/broker/wire"
)

// The bounds are 32, 48, 64, 96 … microseconds: two for each doubling, up to about 34 s.
const (
	firstShift = 5
	bounds     = 41
)

// levels are named as in the counter of publishes. Accepted is not measured, because it waits for no disk or replica.
var levels = [...]string{"stored:written", "stored:flushed", "replicated:flushed", "replicated:written"}

// Recorder holds the histograms of one node. It is safe for concurrent use, and the zero value is ready.
type Recorder struct{ levels [len(levels)]histogram }

type histogram struct {
	buckets [bounds + 1]atomic.Uint64 // the last one has no bound
	micros  atomic.Uint64             // the sum of all latencies
}

// Record counts n messages that reached the evidence of storage e after d. It neither allocates nor locks.
func (r *Recorder) Record(e wire.Evidence, d time.Duration, n int) {
	micros := uint64(max(d, 0)+time.Microsecond-1) / uint64(time.Microsecond)
	h := &r.levels[levelOf(e)]
	h.buckets[bucketOf(micros)].Add(uint64(n))
	h.micros.Add(micros * uint64(n))
}

func levelOf(e wire.Evidence) int {
	switch {
	case e.Replicas > 1 && e.Persistence == wire.Written:
		return 3
	case e.Replicas > 1:
		return 2
	case e.Persistence == wire.Flushed:
		return 1
	}
	return 0
}

// bucketOf returns the first bucket whose bound is not below micros.
func bucketOf(micros uint64) int {
	if micros <= 1<<firstShift {
		return 0
	}
	top := bits.Len64(micros-1) - 1
	upperHalf := int((micros - 1) >> (top - 1) & 1)
	return min(2*(top-firstShift)+1+upperHalf, bounds)
}

// boundOf returns the bound of a bucket in microseconds.
func boundOf(bucket int) uint64 { return uint64(2+bucket%2) << (firstShift - 1 + bucket/2) }

// Histograms returns the counts since the start, by level.
func (r *Recorder) Histograms() map[string]status.Histogram {
	all := make(map[string]status.Histogram, len(levels))
	for l, name := range levels {
		h := &r.levels[l]
		out := status.Histogram{
			Bounds: make([]float64, bounds), Counts: make([]uint64, bounds), Sum: float64(h.micros.Load()) / 1e6,
		}
		for i := range bounds {
			out.Count += h.buckets[i].Load()
			out.Bounds[i], out.Counts[i] = float64(boundOf(i))/1e6, out.Count
		}
		out.Count += h.buckets[bounds].Load()
		all[name] = out
	}
	return all
}
