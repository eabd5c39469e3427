//go:build system

package cluster

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// pinned is a queue with a replica on each of some nodes.
func pinned(names ...string) control.QueueSpec {
	return control.QueueSpec{Replicas: len(names), Placement: control.PlacementSpec{Nodes: names}}
}

// Without a majority of the control group, every change is refused with the reason. Queues that have their own majority
// keep working, even after a survivor restarts.
func TestControlMajorityIsKilled(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 5)
	r.apply("three", pinned("n1", "n4", "n5"))
	r.apply("alone", pinned("n4"))
	r.voters(5)
	recorders := []*recorder{r.record("three"), r.record("alone")}
	finish := r.inUse(wire.Stored(wire.Flushed), 100, 5*time.Millisecond, recorders...)
	r.awaitTraffic(recorders...)
	r.kill(r.nodes[:3]...)
	r.awaitTraffic(recorders...)
	r.within(hang, "a change is refused", func() error { // what a leader had before may be made later
		if _, err := r.nodes[3].API.ApplyQueue(r.ctx, "perhaps", pinned("n4")); !adminclient.HasCode(err, wire.NotCommitted) {
			return errors.Join(errors.New("it is not"), err)
		}
		return nil
	})
	r.refusals()
	r.awaitTraffic(recorders...)
	n4 := r.nodes[3]
	r.kill(n4)
	r.start(n4)
	r.awaitTraffic(recorders...)
	r.refusals()
	r.start(r.nodes[:3]...)
	r.apply("new", pinned("n2"))
	for name, kind := range map[string]control.Kind{
		"fresh": control.KindQueue, "made": control.KindQueue, "c": control.KindConnector,
	} {
		if found, err := n4.API.Get(r.ctx, kind, name); !testbed.NotFound(err) {
			t.Errorf("%s was refused and is there: %+v, %v", name, found, err)
		}
	}
	finish()
}

// refusals tries every kind of change at once on a running node. Each must be refused as not committed.
func (r *rig) refusals() {
	r.t.Helper()
	api := r.nodes[3].API
	connector := adminclient.NewManifest(control.KindConnector, "c", control.ConnectorSpec{
		Protocol: "file", Direction: "sink", Address: "out", Queue: "alone", Evidence: "flushed", Loss: "duplicates",
	})
	made := adminclient.NewManifest(control.KindQueue, "made", pinned("n4"))
	var o adminclient.ChangeOptions
	list := []func() error{
		func() error { return errorOf(api.ApplyQueue(r.ctx, "fresh", pinned("n4"))) },
		func() error { return errorOf(api.Create(r.ctx, made, o)) },
		func() error { return errorOf(api.ApplyQueue(r.ctx, "alone", pinned("n5"))) },
		func() error { return errorOf(api.ApplyQueue(r.ctx, "three", pinned("n4"))) },
		func() error {
			return errorOf(api.Delete(r.ctx, control.KindQueue, "alone", adminclient.DeleteOptions{}))
		},
		func() error { return errorOf(api.Apply(r.ctx, connector, o)) },
		func() error { return errorOf(api.ChangeNode(r.ctx, control.NodeDrain, "n5", o)) },
	}
	began := time.Now()
	var asked sync.WaitGroup
	for i, change := range list {
		asked.Go(func() {
			if err := change(); !adminclient.HasCode(err, wire.NotCommitted) ||
				!strings.Contains(err.Error(), "a majority of its members is unavailable") {
				r.t.Errorf("change %d without control quorum: %v", i, err)
			}
		})
	}
	asked.Wait()
	r.t.Logf("%d changes were refused in %v", len(list), time.Since(began).Round(time.Millisecond))
}

// A queue that loses its majority refuses publishes, while other queues and the registry keep working. It recovers when
// the nodes return.
func TestQueueMajorityIsKilled(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 5)
	r.apply("broken", pinned("n1", "n2", "n3"))
	r.apply("whole", pinned("n3", "n4", "n5"))
	r.voters(5)
	broken, whole := r.record("broken"), r.record("whole")
	c := r.client()
	for range 5 {
		r.send(c, broken, wire.Replicated(2, wire.Flushed), hang)
	}
	finish := r.inUse(wire.Replicated(2, wire.Flushed), 100, 5*time.Millisecond, whole)
	r.kill(r.nodes[:2]...)
	r.refused(c, broken, wire.NoQuorum)
	r.awaitTraffic(whole)
	r.apply("made", pinned("n3", "n4", "n5"))
	r.change(func(api *adminclient.Client) error { return testbed.DeleteQueue(r.ctx, api, "made") })
	r.refused(c, broken, wire.NoQuorum)
	r.start(r.nodes[:2]...)
	r.leader("broken")
	r.within(hang, "it is taken again", func() error { // the leadership may move once more before it stays
		if _, res := r.send(c, broken, wire.Replicated(2, wire.Flushed), hang); res.Outcome != client.OK {
			return fmt.Errorf("all are back: %s, %w", res.Outcome, res.Err)
		}
		return nil
	})
	finish()
	r.finish(broken)
}
