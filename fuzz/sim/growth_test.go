package main

import (
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestGrowthRunsHaveEveryCase(t *testing.T) {
	tier.Search(t)
	cover(t, growthOptions, growthCases)
}
