package cluster_test

import (
	"errors"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/internal/cluster/feature"
	"weida/internal/testbed/virtual"
)

// While a node may run a release, no message or spec goes beyond that release's limits.
func TestLargeHeadersAndLongTimesNeedTheirVersion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for _, version := range []uint32{feature.LargeHeaders - 1, feature.LargeHeaders} {
			r := rig.NewHTTP(t, 1, rig.AtVersion(version))
			allowed, c := version >= feature.LargeHeaders, r.Client()
			for code, m := range map[wire.Code]client.Message{
				wire.HeadersTooLarge: {Headers: wire.Headers{{Key: "k", Value: strings.Repeat("v", wire.HeaderBytesMax)}}},
				wire.OutOfRange:      {TTL: control.DelayMax + control.DelayMin},
			} {
				m.Want = wire.Stored(wire.Written)
				_, err := c.PublishMessage(r.Ctx, "q", m)
				if refused, _ := errors.AsType[*wire.Error](err); allowed != (err == nil) || !allowed && refused.Code != code {
					t.Errorf("at version %d, the message that could get %v: %v", version, code, err)
				}
			}
			spec := control.QueueSpec{Delivery: control.DeliveryPolicy{TTL: control.Duration(2 * control.DelayMax)}}
			res, err := r.Mutate(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "long", Queue: &spec})
			if r.Check(err); allowed != (res.Err == nil) {
				t.Errorf("at version %d, a queue with a long ttl: %v", version, res.Err)
			}
		}
	})
}
