//go:build system

package interop

import (
	"context"
	"fmt"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/fuzz/testbed"
)

// replicatedQueue has three replicas, and its leader is not the connector's node.
var replicatedQueue = control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: "n2"}}

// underKills kills the connector's node, the other server and the queue's leader, each while messages pass. No message
// may be lost, and none repeated unless the spec says so. Nothing else may use the server meanwhile.
func underKills(t *testing.T, sys system, d direction) {
	newRig(t, 3).newFlow(sys, d).underKills()
}

// routedUnderKills is underKills for a source whose exchange leads to a second queue, which is on the connector's node.
func routedUnderKills(t *testing.T, sys system) {
	f := newRig(t, 3).newFlow(sys, source)
	f.exchange = uniqueName("exchange")
	second := uniqueName("second")
	f.createQueue(second, control.QueueSpec{})
	f.createQueue(f.spec.Queue, replicatedQueue)
	f.mustPut(adminclient.NewManifest(control.KindExchange, f.exchange, control.ExchangeSpec{Type: "fanout"}))
	f.within("the queues are bound", func() error {
		list := []control.Binding{{Queue: f.spec.Queue}, {Queue: second}}
		_, err := f.Nodes[0].API.Bind(f.ctx, f.exchange, list, adminclient.BindOptions{})
		return err
	})
	f.underKills()
	f.spec.Queue = second
	f.arrived(messageCount())
}

func (f *flow) underKills() {
	r, t, sys := f.rig, f.t, f.sys
	if !long {
		f.spec.Policy["window"] = "16" // or the few messages would pass before a kill
	}
	f.create(replicatedQueue)
	n := messageCount()
	first, second := n/3, n/3*2

	f.feed(numbered(0, first))
	f.apply()
	f.midFlow("the connector's node", first/10, first)
	r.must(r.Nodes[0].Kill())

	// The bare client must not meet the server's restart, or its own repeats would count against the connector.
	f.feed(numbered(first, second))
	before := f.movedNow()
	r.must(r.Start(r.Nodes[0]))
	f.midFlow("the other server", before+first/10, second)
	r.step("restart the other server", sys.Restart)

	leader := r.leaderOtherThanN1(f.spec.Queue)
	fed := make(chan error, 1)
	before = f.movedNow()
	go func() { fed <- f.send(r.ctx, numbered(second, n-1)) }()
	f.midFlow("the queue's leader", before+first/10, n-1)
	r.must(leader.Kill())
	r.must(r.Start(leader))
	r.step("feed during the kill", func(ctx context.Context) error {
		select {
		case err := <-fed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})

	// The last message shows that the connector works again, and follows the repeats of the others.
	f.feed(numbered(n-1, n))
	t.Logf("%d messages passed, with %d duplicates; loss: %s", n, f.arrived(n), f.spec.Loss)
}

// leaderOtherThanN1 waits until another node than n1 leads a queue, and returns that node.
func (r *rig) leaderOtherThanN1(queue string) (leader *testbed.Node) {
	r.t.Helper()
	r.within("another node than n1 leads "+queue, func() error {
		l, err := r.live(queue)
		if err != nil {
			return err
		}
		for _, leader = range r.Nodes[1:] {
			if leader.Name == l.Leader {
				return nil
			}
		}
		return fmt.Errorf("the leader is %q", l.Leader)
	})
	return leader
}

func (f *flow) movedNow() (n int) {
	f.t.Helper()
	f.within("the queue answers", func() (err error) {
		n, err = f.moved()
		return err
	})
	return n
}

// midFlow returns as soon as the connector has moved from messages, of the fed ones.
func (f *flow) midFlow(victim string, from, fed int) {
	f.t.Helper()
	f.poll(3*time.Millisecond, "messages pass before the kill of "+victim, f.hasMoved(from))
	f.t.Logf("killing %s after %d of %d messages", victim, f.movedNow(), fed)
}

// withoutControlQuorum checks that a source and a sink go on after two of three nodes are killed, also after a restart
// of their own node.
func withoutControlQuorum(t *testing.T, sys system) {
	r := newRig(t, 3)
	r.within("the control group has three voters", func() error {
		s, err := r.Nodes[0].API.Cluster(r.ctx)
		if err == nil && (!s.Healthy || len(s.Nodes) != 3) {
			err = fmt.Errorf("%+v", s.Groups)
		}
		return err
	})
	flows := []*flow{r.newFlow(sys, source), r.newFlow(sys, sink)}
	for _, f := range flows {
		f.create(control.QueueSpec{})
		f.apply()
	}
	const batch = 50
	sent := 0
	pass := func(when string) {
		for _, f := range flows {
			f.feed(numbered(sent, sent+batch))
		}
		sent += batch
		for _, f := range flows {
			r.within("messages pass "+when, f.hasMoved(sent))
		}
	}
	pass("at first")
	r.must(r.Nodes[1].Kill())
	r.must(r.Nodes[2].Kill())
	pass("without control quorum")
	r.must(r.Nodes[0].Stop())
	r.must(r.Start(r.Nodes[0]))
	pass("after a start without control quorum")
	for _, f := range flows {
		f.arrived(sent)
	}
}
