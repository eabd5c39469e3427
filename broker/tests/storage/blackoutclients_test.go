//go:build full

package storage_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// restorePower starts the voters of q, and returns the first offset that the blackout took.
func (r *blackoutRig) restorePower() (from uint64) {
	r.T.Helper()
	for i := range 3 {
		r.Start(i)
	}
	r.Until("the queue reports the loss", func() bool {
		live := r.Reported()
		if live == nil || live.DataLoss == nil {
			return false
		}
		from = live.DataLoss.Events[0].FromOffset
		return true
	})
	return from
}

// runConnector runs a file connector of q outside the nodes, like one on a node that keeps its power.
func (r *blackoutRig) runConnector(dir string, spec control.ConnectorSpec) connector.Connector {
	spec.Protocol, spec.Queue = connector.Protocol, "q"
	c := connector.New(connector.Options{
		UID: 1, Spec: spec, Dir: dir, Client: r.ClientOptions(),
		Poll: 5 * time.Millisecond, BackoffMax: 200 * time.Millisecond,
	})
	ctx, cancel := context.WithCancel(r.Ctx)
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Run(ctx); err != nil {
			r.T.Error(err)
		}
	})
	r.T.Cleanup(func() { cancel(); running.Wait() })
	return c
}

// A source publishes the lines that a blackout took again, although its file does not grow.
func TestSourceAcrossBlackout(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, dir := newBlackoutRig(t), t.TempDir()
		f, err := os.Create(filepath.Join(dir, "in"))
		r.Check(err)
		defer f.Close()
		source := r.runConnector(dir, control.ConnectorSpec{
			Direction: "source", Address: "in", Evidence: "replicated:2", Loss: connector.LossPowerCut,
		})
		var lines []string
		r.blackoutAfter(func() {
			lines = append(lines, fmt.Sprint("line ", len(lines)))
			_, err := fmt.Fprintln(f, lines[len(lines)-1])
			r.Check(err)
			r.Until("the line is confirmed", func() bool { return source.Status().Position == uint64(len(lines)) })
		})
		if from := r.restorePower(); from >= uint64(len(lines)) {
			t.Fatalf("none of %d lines was lost", len(lines))
		}
		if got := r.Consume(r.client, "q", len(lines)); !slices.Equal(got, lines) {
			t.Errorf("the queue holds %q, want %q", got, lines)
		}
	})
}

// A sink writes a message whose offset it has written before the blackout.
func TestSinkAcrossBlackout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, dir := newBlackoutRig(t), t.TempDir()
		sink := r.runConnector(dir, control.ConnectorSpec{
			Direction: "sink", Address: "out", Evidence: "flushed", Loss: connector.LossDuplicates,
		})
		var want strings.Builder
		pass := func() client.Result {
			fmt.Fprintln(&want, "message", r.sent)
			res := r.send(wire.Stored(wire.Written))
			r.Until("the file has every message, flushed", func() bool {
				b, err := os.ReadFile(filepath.Join(dir, "out"))
				return err == nil && rig.First(string(b)) == want.String() && sink.Status().Position == uint64(len(b))
			})
			return res
		}
		r.blackoutAfter(func() { pass() })
		r.restorePower()
		if res := pass(); res.Offset >= r.sent-1 {
			t.Errorf("no offset was used again: %+v", res)
		}
	})
}

// A connected consumer gets the message that takes the offset of a lost one. The lost one's settle does not remove it.
func TestConsumerAcrossBlackout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		k := r.Consumer(r.client, "q", client.ConsumerOptions{Subscription: "s", Patience: inprocess.Timeout})
		defer k.Close()
		var held []*client.Delivery
		pass := func() *client.Delivery {
			res := r.send(wire.Stored(wire.Written))
			for d, err := range k.Deliveries(r.Ctx) {
				if r.Check(err); d.Offset == res.Offset && d.Term == res.Term {
					return d
				}
			}
			t.Fatalf("%+v was not delivered", res)
			return nil
		}
		r.blackoutAfter(func() { held = append(held, pass()) })
		from := r.restorePower()
		d := pass()
		body, err := io.ReadAll(d.Body())
		if r.Check(err); d.Offset != from || from >= uint64(len(held)) || string(body) != fmt.Sprint("message ", len(held)) {
			t.Fatalf("offset %d is %q after %d messages and a loss from %d on", d.Offset, body, len(held), from)
		}
		if e, ok := errors.AsType[*wire.Error](held[from].Accept(r.Ctx)); !ok || e.Code != wire.StaleSettle {
			t.Errorf("the settle of the lost message returned %v", e)
		}
	})
}

// The receipt of a lost message does not settle the message that takes its offset.
func TestLeaseAcrossBlackout(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		o := client.ReceiveOptions{Wait: time.Second, AckTimeout: time.Minute}
		lease := func() (receipt client.Receipt) {
			res := r.send(wire.Stored(wire.Written))
			r.Until("the message is leased", func() bool {
				for d, err := range r.client.Receive(r.Ctx, "q", o) {
					if err == nil {
						receipt = d.Receipt()
					}
				}
				return receipt.Offset == res.Offset && receipt.Term == res.Term
			})
			return receipt
		}
		var old []client.Receipt
		r.blackoutAfter(func() { old = append(old, lease()) })
		from := r.restorePower()
		if now := lease(); now.Offset != from || from >= uint64(len(old)) {
			t.Fatalf("%+v after %d messages and a loss from %d on", now, len(old), from)
		}
		r.Until("the settle is answered", func() bool {
			codes, err := r.client.Settle(r.Ctx, "q", []client.Settlement{{Receipt: old[from], Verb: wire.Accept}})
			if err == nil && codes[0] != wire.StaleSettle {
				t.Errorf("the settle of the lost message returned %v", codes[0])
			}
			return err == nil
		})
	})
}

// A producer with StopAtLoss leaves no gap, so the next one continues at the first lost message.
func TestProducerStopsAtLoss(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		o := client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Written), Patience: inprocess.Timeout, StopAtLoss: true}
		var err error
		r.p = r.Producer(r.client, "q", o)
		r.blackout()
		from := r.restorePower()
		if res, err := r.p.Publish(r.Ctx, client.Message{}); err == nil && res.Outcome == client.OK {
			t.Errorf("the producer went on: %+v", res)
		}
		p, err := r.client.Producer(r.Ctx, "q", o)
		if r.Check(err); p.Next() != from+1 || from >= r.sent {
			t.Errorf("the next sequence is %d after %d messages and a loss from offset %d on", p.Next(), r.sent, from)
		}
	})
}

// A learner that has applied what the voters lost is replaced without the operator.
func TestLearnerAheadOfBlackoutIsReplaced(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRigOf(t, 5)
		r.Stop(4) // the change waits for n5, so n4 stays a learner
		r.ApplyQueue("q", control.QueueSpec{Replicas: 5, Durability: control.Written})
		onN4 := func(rows []control.Replica) (row control.Replica) {
			n4 := r.Configs[3].Identity.Fingerprint().String()
			if i := slices.IndexFunc(rows, func(p control.Replica) bool { return p.Node == n4 }); i >= 0 {
				row = rows[i]
			}
			return row
		}
		learner := onN4(r.Placed("q", func(rows []control.Replica) bool { return onN4(rows).Learner }))
		r.Until("n4 has the queue", func() bool { return len(r.Nodes[3].Local().Groups) == 2 })
		r.blackoutAfter(func() { r.send(wire.Stored(wire.Written)) })
		from := r.restorePower()
		r.Start(3, 4)
		rows := r.Placed("q", func(rows []control.Replica) bool {
			return len(rows) == 5 && !slices.ContainsFunc(rows, func(p control.Replica) bool { return p.Learner })
		})
		if onN4(rows).Replica == learner.Replica {
			t.Errorf("the learner %+v was kept: %+v", learner, rows)
		}
		r.AwaitStatus(0, "a healthy cluster", func(s status.ClusterStatus) bool { return s.Healthy })
		if res := r.send(wire.Replicated(5, wire.Written)); res.Offset != from {
			t.Errorf("%+v after a loss from offset %d on", res, from)
		}
	})
}

// With a flush interval of a minute, a busy replica lets more than the default of a second pass between two flushes.
func TestFlushIntervalDelaysTheFlush(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		var flushed string
		var since time.Time
		r.Until("no flush for 2 s", func() bool {
			r.send(wire.Stored(wire.Written))
			time.Sleep(50 * time.Millisecond)
			for _, g := range r.Nodes[0].Local().Groups {
				if now := fmt.Sprint(g.Flushed); g.Queue == "q" && now != flushed {
					flushed, since = now, time.Now()
				}
			}
			return flushed != "" && time.Since(since) > 2*time.Second
		})
	})
}
