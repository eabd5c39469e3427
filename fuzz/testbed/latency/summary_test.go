//go:build full

package latency

import (
	"slices"
	"testing"
	"time"
)

func TestSummarize(t *testing.T) {
	var list []time.Duration
	for d := time.Duration(100); d > 0; d-- {
		list = append(list, d)
	}
	for n, want := range map[int]Summary{0: {}, 1: {1, 100, 100, 100}, 100: {100, 50, 99, 100}} {
		if got := Summarize(list[:n]); got != want {
			t.Errorf("%d latencies: %+v, want %+v", n, got, want)
		}
	}
}

// A window includes the messages that were due in it.
func TestWithin(t *testing.T) {
	all := []time.Duration{0, 1, 2, 3, 4}
	p := &Probe{began: time.Now(), interval: time.Second, samples: Samples{all, all}}
	for w, want := range map[Window][]time.Duration{
		{p.due(-1), p.due(2)}:                      {0, 1},
		{p.due(1).Add(time.Millisecond), p.due(4)}: {2, 3},
		{p.due(3), p.due(9)}:                       {3, 4},
	} {
		if got := p.Within(w).Confirmed; !slices.Equal(got, want) {
			t.Errorf("%v to %v: %v, want %v", w.From.Sub(p.began), w.To.Sub(p.began), got, want)
		}
	}
}
