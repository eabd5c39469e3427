//go:build full

package backup

import (
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

func TestRestoreBesideADrainedNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 3)
		_, err := c.client.PublishMessage(c.Ctx, "demo", client.Message{Bytes: []byte("body")})
		succeed(t, err)
		contents := c.backUpAll()
		c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "demo", Drain: new(control.Duration)})
		c.AwaitGone("demo")
		c.Change(control.Mutation{Verb: control.NodeDrain, Kind: control.KindNode, Name: "n3"})
		c.restoreAll(contents)
		if q := c.Queue("demo"); len(q.Status.Placement) != 3 || c.Live("demo").Ready != 1 {
			t.Errorf("%+v, %+v", q.Status, c.Live("demo"))
		}
	})
}
