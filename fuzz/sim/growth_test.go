package main

import (
	"testing"

	"weida/internal/testbed/tier"
)

func TestGrowthRunsHaveEveryCase(t *testing.T) {
	tier.Search(t)
	cover(t, growthOptions, growthCases)
}
