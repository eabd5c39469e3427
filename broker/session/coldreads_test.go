package session

import (
	"testing"
	"time"
)

func TestColdReadsPauseOnlyBesidePublishes(t *testing.T) {
	for _, c := range []struct {
		processors, publishes int
		want                  time.Duration // for 3,000 reads of a millisecond
	}{{2, 0, 3 * time.Second}, {2, 3000, 9 * time.Second}, {2, 1, 3700 * time.Millisecond}, {8, 3000, 3 * time.Second}} {
		reads, start := newColdReads(c.processors), time.Now()
		now := start
		for i := 0; i < 3000 && reads.begin(t.Context()); i++ {
			if i < c.publishes {
				reads.notePublish()
			}
			ended := now.Add(time.Millisecond)
			now = ended.Add(reads.end(time.Millisecond, ended))
		}
		if got := now.Sub(start).Round(100 * time.Millisecond); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
