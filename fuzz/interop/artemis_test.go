//go:build system

package interop

import (
	"testing"

	"weida/fuzz/testbed/tier"
)

func useArtemis(t *testing.T) *artemis {
	t.Helper()
	t.Parallel()
	return startArtemis(t)
}

func TestArtemisSourceUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useArtemis(t), source)
}

func TestArtemisSinkUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useArtemis(t), sink)
}

func TestArtemisMistakes(t *testing.T) {
	tier.Long(t)
	withMistakes(t, useArtemis(t))
}

func TestArtemisWithoutControlQuorum(t *testing.T) {
	tier.Long(t)
	withoutControlQuorum(t, useArtemis(t))
}

func TestArtemisManual(t *testing.T) {
	tier.Long(t)
	manualManifests(t, useArtemis(t), "Apache Artemis", "payments", "receipts")
}

// It is not parallel, because it measures rates.
func TestArtemisRoundTripAndRate(t *testing.T) {
	tier.Long(t)
	sys := startArtemis(t)
	roundTrip(t, sys)
	rateBesideBareClient(t, sys, source)
	rateBesideBareClient(t, sys, sink)
}
