//go:build full

package cluster_test

import (
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func TestLargeHeadersAndLongTimesAreTaken(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		c := r.Client()
		r.Store(c, "q", client.Message{Headers: wire.Headers{{Key: "k", Value: strings.Repeat("v", wire.HeaderBytesMax)}}})
		r.Store(c, "q", client.Message{TTL: control.DelayMax + control.DelayMin})
		r.MakeQueue("long", control.QueueSpec{Delivery: control.DeliveryPolicy{TTL: control.Duration(2 * control.DelayMax)}})
	})
}
