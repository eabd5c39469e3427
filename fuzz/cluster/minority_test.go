//go:build system

package cluster

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// With one of three nodes dead, a publish that asks for three replicas is committed below request, and one that asks
// for two is ok. With two dead, publishes are refused for lack of a quorum, while a single-replica queue keeps working.
// The queue recovers when both return.
func TestNodesAreMissing(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	r.apply("q", control.QueueSpec{Replicas: 3})
	r.apply("alone", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{"n1"}}})
	l, alone := r.record("q"), r.record("alone")
	c := r.client()
	n2, n3 := r.nodes[1], r.nodes[2]
	two, three := wire.Replicated(2, wire.Flushed), wire.Replicated(3, wire.Flushed)

	r.kill(n3)
	r.leader("q")
	for range 5 {
		r.sendExpecting(c, l, three, 300*time.Millisecond, client.BelowRequest, two)
		r.sendExpecting(c, l, two, hang, client.OK, two)
	}

	r.kill(n2)
	began := time.Now()
	r.refused(c, l, wire.NoQuorum)
	t.Logf("refused for want of a quorum %v after the majority was killed", time.Since(began).Round(time.Millisecond))
	for range 5 {
		r.sendExpecting(c, alone, wire.Stored(wire.Flushed), hang, client.OK, wire.Stored(wire.Flushed))
	}

	r.start(n2, n3)
	p := &producer{r: r, l: l, id: "p", want: three, size: 100, most: 20, below: true}
	p.run(r.ctx)
	r.healthy(hang)
	r.ledAsPlaced("q") // a node that has returned takes its leadership back, which refuses a message in flight
	r.sendExpecting(c, l, three, hang, client.OK, three)
	l.check(r.peek(c, l))
	r.stop(r.nodes...)
	r.checkDisks(l)
	r.start(r.nodes...)
	r.finish(l)
	r.finish(alone)
}

// The disk check detects evidence that overstates the number of replicas.
func TestDisksAreCounted(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	l := r.create("q")
	c := r.client()
	dead := r.others(r.leader("q"))[0]
	r.kill(dead)
	sent := make(map[*load.Message]client.Result)
	for range 20 {
		m, res := r.send(c, l, wire.Replicated(2, wire.Flushed), hang)
		if sent[m] = res; res.Outcome != client.OK {
			t.Fatalf("%s, %v", res.Outcome, res.Err)
		}
	}
	r.stop(r.others(dead)...)
	r.checkDisks(l)
	all := r.read(checker.AtStop)
	if k := all[slices.Index(r.nodes, dead)].offsets(l.uid); len(k) > 0 {
		t.Fatalf("the node that was dead holds %+v", k)
	}
	for m, res := range sent { // pretend that a resend was confirmed on three replicas
		res.Evidence = wire.Replicated(3, wire.Flushed)
		m.Record()(res)
	}
	if short := l.underReplicated(all); len(short) != 20 {
		t.Fatalf("of 20 messages that two disks hold, %d are seen not to be on three", len(short))
	}
}

// send publishes one message without a producer id and records its result. within bounds the wait for its evidence.
func (r *rig) send(c *client.Client, l *recorder, want wire.Want, within time.Duration) (*load.Message, client.Result) {
	r.t.Helper()
	m := l.next("", 100, want)
	m.Within = within
	var prod *client.Producer
	r.within(hang, "queue "+l.queue+" takes a producer", func() (err error) {
		prod, err = c.Producer(r.ctx, l.queue, client.ProducerOptions{Want: want, Patience: -1})
		return err
	})
	ctx, cancel := context.WithTimeout(r.ctx, hang)
	defer cancel()
	res, err := m.SendAndWait(ctx, prod)
	r.must(err)
	_ = prod.Close(ctx) // the message has its result
	return m, res
}

// sendExpecting is send for a message whose outcome and evidence are known.
func (r *rig) sendExpecting(c *client.Client, l *recorder, want wire.Want, within time.Duration, outcome client.Outcome,
	evidence wire.Evidence,
) {
	r.t.Helper()
	if m, res := r.send(c, l, want, within); res.Outcome != outcome || res.Evidence != evidence {
		r.t.Fatalf("%v asked for %v and ended as %s with %v: %v", m, want, res.Outcome, res.Evidence, res.Err)
	}
}

// refused publishes until the queue refuses with a code. Earlier attempts may be indeterminate, because a leader does
// not notice at once that it has lost its majority.
func (r *rig) refused(c *client.Client, l *recorder, code wire.Code) {
	r.t.Helper()
	want := wire.Stored(wire.Flushed)
	r.within(hang, fmt.Sprintf("queue %s refuses with %v", l.queue, code), func() error {
		ctx, cancel := context.WithTimeout(r.ctx, hang)
		defer cancel()
		prod, err := c.Producer(ctx, l.queue, client.ProducerOptions{Want: want, Patience: -1})
		if err == nil {
			m := l.next("", 100, want)
			res, lost := m.SendAndWait(ctx, prod)
			if err = lost; lost == nil {
				err = res.Err
			}
			_ = prod.Close(ctx) // the message has its result
			if res.Outcome == client.OK {
				r.t.Fatalf("%v ended as ok with %v where nothing can be committed", m, res.Evidence)
			}
		}
		if load.CodeOf(err) == code {
			return nil
		}
		return err
	})
}
