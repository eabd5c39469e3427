// Package tier lets a test state when it runs. WEIDA_TIER selects a tier, and each tier includes those before it.
//
//   - default: the test needs only Go, builds nothing, and asserts nothing about real time. It states no tier.
//   - search: the test tries many crash points, seeds or sizes. The default tier runs a sample of them. Tests
//     that move much data belong here too.
//   - system: the test uses processes, signals, kernel features or other programs.
//   - long: the test needs minutes, or another broker. In this tier, system tests also run at their larger sizes.
//   - soak: the tests of power cuts and of a steady load run for hours.
//
// A test calls Search, Volume, System or Long in its first line, where the command in ./list finds it.
package tier

import (
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Variable is the environment variable that selects the tier.
const Variable = "WEIDA_TIER"

var tiers = []string{"default", "search", "system", "long", "soak"}

// includes reports whether the selected tier includes the given one. It reads the variable at each call, because Go's
// test cache notices only the variables that are read while tests run.
func includes(tier string) bool {
	return slices.Index(tiers, os.Getenv(Variable)) >= slices.Index(tiers, tier)
}

// checkVariable fails the test if the variable names no tier.
func checkVariable(t testing.TB) {
	t.Helper()
	if selected := os.Getenv(Variable); selected != "" && !slices.Contains(tiers, selected) {
		t.Fatalf("%s=%q is none of %s", Variable, selected, strings.Join(tiers, ", "))
	}
}

// Need is something that a test needs besides Go.
type Need int

const (
	// Root makes the test skip for another user.
	Root Need = iota
	// PowerCuts is Root for a test that cuts the power of a loop device. CI runs such tests in a step of their own.
	PowerCuts
)

// System states that the test belongs to the system tier, and skips it in an earlier one.
func System(t testing.TB, needs ...Need) {
	t.Helper()
	require(t, "system", needs)
}

// Long states that the test belongs to the long tier, and skips it in an earlier one.
func Long(t testing.TB, needs ...Need) {
	t.Helper()
	require(t, "long", needs)
}

func require(t testing.TB, tier string, needs []Need) {
	t.Helper()
	checkVariable(t)
	if !includes(tier) {
		t.Skipf("a %s test; set %s=%s", tier, Variable, tier)
	}
	if len(needs) > 0 && os.Geteuid() != 0 {
		t.Skip("the test needs root")
	}
}

// Volume states that the test belongs to the search tier because it moves much data or measures memory. The default
// tier skips it.
func Volume(t testing.TB) {
	t.Helper()
	require(t, "search", nil)
}

// SkipWithRaceDetector skips a test that measures memory or work if the race detector is on.
func SkipWithRaceDetector(t testing.TB) {
	t.Helper()
	build, _ := debug.ReadBuildInfo()
	if slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector empties pools, shuffles goroutines and enlarges stacks")
	}
}

// IsSystem reports whether system tests run.
func IsSystem() bool { return includes("system") }

// IsLong reports whether tests run at their larger sizes.
func IsLong() bool { return includes("long") }

// IsSoak reports whether the tests of power cuts and of a steady load run for hours.
func IsSoak() bool { return includes("soak") }

// searches has the names of the tests that have called Search.
var searches sync.Map

// Search states that the test belongs to the search tier. It skips nothing: the test asks Sampled how much to do.
func Search(t testing.TB) {
	t.Helper()
	checkVariable(t)
	searches.Store(t.Name(), true)
	if Sampled(t) {
		t.Logf("this is a sample; %s=search runs all of it", Variable)
	}
}

// Sampled reports whether a test or subtest runs only a sample. It is false for a test that has not called Search,
// because no later tier would run the rest.
func Sampled(t testing.TB) bool {
	test, _, _ := strings.Cut(t.Name(), "/")
	_, search := searches.Load(test)
	return search && !includes("search")
}

// Size returns sample if the test is Sampled, and otherwise full.
func Size[T any](t testing.TB, sample, full T) T {
	if Sampled(t) {
		return sample
	}
	return full
}

// Every returns every nth element of a list if the test is Sampled, and otherwise the list.
func Every[T any](t testing.TB, n int, list []T) (some []T) {
	for chunk := range slices.Chunk(list, Size(t, n, 1)) {
		some = append(some, chunk[0])
	}
	return some
}
