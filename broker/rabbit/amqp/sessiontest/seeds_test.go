//go:build full

package sessiontest

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

var duration = flag.Duration("duration", 0, "how long TestManySessions runs; 1m by default, and 10m in the long tier")

func runSeed(t *testing.T, seed uint64) {
	t.Run(fmt.Sprint(seed), func(t *testing.T) {
		virtual.Test(t, func(t *testing.T) { runSession(t, seed) })
	})
}

func TestSessions(t *testing.T) {
	for _, seed := range testseed.Range(t, 2) {
		runSeed(t, seed)
	}
}

// TestManySessions runs consecutive seeds until its time is up.
func TestManySessions(t *testing.T) {
	tier.System(t)
	length := 20 * time.Second
	if tier.IsLong() {
		length = 10 * time.Minute
	}
	if *duration > 0 {
		length = *duration
	}
	began := time.Now()
	for seed := testseed.First(t); time.Since(began) < length && !t.Failed(); seed++ {
		runSeed(t, seed)
	}
}
