//go:build full

package rabbitapi_test

import (
	"testing"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/testhook"
)

const withPlacementKeys = `{"consumer-disconnected-timeout":5000,"max-length":5,"member-placement-tag":"az"}`

func TestPolicyTakesPlacementKeys(t *testing.T) {
	run(t, 1, func(r rig) {
		r.putPolicy("p", withPlacementKeys)
		r.ask("root", "PUT queues/%2F/q").has(201)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 5})
	})
}

func TestPlacementKeysWaitForAllNodes(t *testing.T) {
	run(t, 1, func(r rig) {
		r.ask("root", `PUT policies/%2F/p {"pattern":"","definition":`+withPlacementKeys+"}").
			has(400, "needs cluster version 13")
	}, func(c *broker.Config) { testhook.Of(c).VersionLimit = feature.PlacementKeys - 1 })
}
