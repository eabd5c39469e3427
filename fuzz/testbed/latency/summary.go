package latency

import (
	"slices"
	"time"
)

// Window is the half-open time interval [From, To).
type Window struct{ From, To time.Time }

// Samples are the latencies of messages until their confirmation and until their delivery.
type Samples struct{ Confirmed, Delivered []time.Duration }

// Within returns the samples of the messages that were due in the windows, however late their answers came. It is
// called after End.
func (p *Probe) Within(windows ...Window) (s Samples) {
	p.mu.Lock()
	defer p.mu.Unlock()
	firstDue := func(t time.Time) int {
		return min(max(0, int((t.Sub(p.began)+p.interval-1)/p.interval)), len(p.samples.Confirmed))
	}
	for _, w := range windows {
		from, to := firstDue(w.From), firstDue(w.To)
		s.Confirmed = append(s.Confirmed, p.samples.Confirmed[from:to]...)
		s.Delivered = append(s.Delivered, p.samples.Delivered[from:to]...)
	}
	return s
}

// Summary holds quantiles of latencies.
type Summary struct {
	Count int           `json:"count"`
	P50   time.Duration `json:"p50_ns"`
	P99   time.Duration `json:"p99_ns"`
	Max   time.Duration `json:"max_ns"`
}

// Summarize returns the quantiles by the nearest-rank method. They are zero for an empty list.
func Summarize(list []time.Duration) Summary {
	if len(list) == 0 {
		return Summary{}
	}
	sorted := slices.Sorted(slices.Values(list))
	percentile := func(p int) time.Duration { return sorted[(p*len(sorted)+99)/100-1] }
	return Summary{Count: len(sorted), P50: percentile(50), P99: percentile(99), Max: percentile(100)}
}

// Ratio returns the p99 as a multiple of the baseline's p99, or 0 if the baseline is empty.
func (s Summary) Ratio(baseline Summary) float64 {
	if baseline.P99 == 0 {
		return 0
	}
	return float64(s.P99) / float64(baseline.P99)
}
