package testseed

import (
	"cmp"
	"flag"
	"os"
	"strconv"
	"testing"

	"weida/fuzz/testbed/tier"
)

const (
	seedVariable = "WEIDA_SEED"
	runsVariable = "WEIDA_RUNS"
)

// First returns WEIDA_SEED, or 1 if it is not set, and logs the seed.
func First(t testing.TB) uint64 {
	t.Helper()
	seed := number(t, seedVariable, 1)
	t.Logf("repeat with %s=%d", seedVariable, seed)
	return seed
}

// Range returns consecutive seeds that start at First. It returns n of them unless the environment says otherwise. The
// sample of a search has an eighth of them.
func Range(t testing.TB, n int) []uint64 {
	t.Helper()
	n = tier.Size(t, (n+7)/8, n)
	if os.Getenv(seedVariable) != "" {
		n = 1
	}
	first := number(t, seedVariable, 1)
	seeds := make([]uint64, number(t, runsVariable, uint64(n)))
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	t.Logf("%d seeds from %d; %s repeats one", len(seeds), first, seedVariable)
	return seeds
}

// Costly is Range for a test whose runs cost as much as ten others. It takes a tenth of WEIDA_RUNS.
func Costly(t testing.TB, n int) []uint64 {
	t.Helper()
	seeds := Range(t, n)
	if os.Getenv(runsVariable) != "" {
		return seeds[:(len(seeds)+9)/10]
	}
	return seeds
}

// FixRapid makes the property tests of package rapid start at WEIDA_SEED, or at 1. A test package calls it from init.
// RAPID_SEED and the flag -rapid.seed take precedence.
func FixRapid() {
	if os.Getenv("RAPID_SEED") != "" {
		return
	}
	seed := cmp.Or(os.Getenv(seedVariable), "1")
	if err := flag.Set("rapid.seed", seed); err != nil {
		panic("bug: testseed: set the seed of rapid: " + err.Error())
	}
}

func number(t testing.TB, variable string, fallback uint64) uint64 {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%q is not a whole number", variable, text)
	}
	return n
}
