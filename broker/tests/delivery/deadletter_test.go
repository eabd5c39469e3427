//go:build full

package delivery_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// moveRig is a cluster whose queues move messages.
type moveRig struct {
	*rig.Cluster
	c *client.Client
}

func newMoveRig(t *testing.T, nodes int) moveRig {
	r := rig.NewCluster(t, nodes, inprocess.AdminPort)
	r.AwaitNewestVersion()
	return moveRig{r, r.Client()}
}

// send publishes messages that expire before their delivery, so they are dead without a consumer.
func (r moveRig) send(queue string, headers wire.Headers, bodies ...[]byte) {
	r.T.Helper()
	o := client.ProducerOptions{Want: wire.Stored(wire.Flushed), ID: "p", Patience: time.Hour}
	p := r.Producer(r.c, queue, o)
	for _, b := range bodies {
		m := client.Message{
			Body: bytes.NewReader(b), Length: int64(len(b)), Headers: headers, TTL: time.Millisecond, Delay: time.Hour,
		}
		r.Check(p.Send(r.Ctx, m, func(res client.Result) {
			if res.Outcome != client.OK {
				r.T.Error(res.Err)
			}
		}))
	}
	r.Check(p.Close(r.Ctx))
}

func (r moveRig) awaitTrouble(queue, text string) (leader int) {
	r.T.Helper()
	return r.AwaitLive(queue, text, func(l status.Live) bool { return strings.Contains(l.DeadLetterTrouble, text) })
}

func (r moveRig) awaitMoved(queue string, n int) {
	r.T.Helper()
	r.AwaitLive(queue, fmt.Sprint(n, " moved"), func(l status.Live) bool {
		return l.DeadLettered == uint64(n) && l.Dead == 0 && l.DeadLetterTrouble == ""
	})
}

// holds checks that a queue holds exactly the bodies, each with the headers first, and returns all their headers.
func (r moveRig) holds(queue string, headers wire.Headers, bodies [][]byte) (all []wire.Headers) {
	r.T.Helper()
	var got [][]byte
	r.Until("a peek succeeds", func() bool {
		got, all = nil, nil
		for d, err := range r.c.Peek(r.Ctx, queue, client.PeekOptions{}) {
			var body []byte
			if err == nil {
				body, err = io.ReadAll(d.Body())
			}
			if err != nil { // the leader has changed
				return false
			}
			got, all = append(got, body), append(all, d.Headers)
		}
		return true
	})
	sorted := func(list [][]byte) [][]byte { return slices.SortedFunc(slices.Values(list), bytes.Compare) }
	if !slices.EqualFunc(sorted(got), sorted(bodies), bytes.Equal) {
		r.T.Fatalf("%s holds %d other messages than the %d wanted", queue, len(got), len(bodies))
	}
	for _, h := range all {
		if len(h) < len(headers) || !slices.Equal(h[:len(headers)], headers) {
			r.T.Fatalf("a message of %s has the headers %.40v", queue, h)
		}
	}
	return all
}

func smallBodies(n int) (list [][]byte) {
	for i := range n {
		list = append(list, fmt.Append(nil, i))
	}
	return list
}

// A move that a full target holds up is completed after both leaders have stopped. A redrive through a node that does
// not lead takes everything back. Then messages move without a majority of the control group.
func TestDeadLettersInACluster(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newMoveRig(t, 3)
		three := control.QueueSpec{Replicas: 3}
		small := three
		small.Limits.Messages = 100
		r.MakeQueue("dead", small)
		r.MakeQueue("jobs", rig.DyingTo("dead", three))
		headers, bodies := wire.Headers{{Key: "k", Value: "v"}}, smallBodies(600)
		r.send("jobs", headers, bodies...)

		stopped := r.awaitTrouble("jobs", `"dead" is full`)
		r.Stop(stopped)
		r.awaitTrouble("jobs", `"dead" is full`)
		r.Start(stopped)
		stopped = r.AwaitLive("dead", "a leader", func(l status.Live) bool { return l.In == 100 })
		r.Stop(stopped)
		r.ApplyQueue("dead", three)
		r.awaitMoved("jobs", len(bodies))
		r.Start(stopped)
		for _, h := range r.holds("dead", headers, bodies) {
			if h.Get(wire.HeaderOriginQueue) != "jobs" || h.Get(wire.HeaderReason) != wire.ReasonExpired {
				t.Fatal(h)
			}
		}

		var moved uint64
		r.Until("the redrive is done", func() bool {
			leader := r.AwaitLive("dead", "a leader", func(status.Live) bool { return true })
			res, err := r.Admin((leader+1)%3).Redrive(r.Ctx, "dead", adminclient.RedriveOptions{})
			if refusal, ok := errors.AsType[*adminclient.Error](err); err != nil && (!ok || refusal.Status/100 == 4) {
				t.Fatal(err) // any other refusal means that a leader has changed
			}
			if res != nil {
				moved += res.Moved
			}
			return res != nil && res.Done && res.Pending == 0
		})
		if all := r.holds("jobs", headers, bodies); len(all[0]) != len(headers) || moved == 0 || moved > uint64(len(bodies)) {
			t.Errorf("%d moved, with the headers %v", moved, all[0])
		}
		r.holds("dead", nil, nil)

		alone := rig.On("n1")
		r.MakeQueue("dead1", alone)
		r.MakeQueue("jobs1", rig.DyingTo("dead1", alone))
		r.Stop(1, 2)
		r.send("jobs1", nil, smallBodies(3)...)
		r.awaitMoved("jobs1", 3)
	})
}

// Bodies around each threshold move with the most headers, although the target allows no larger ones than the source.
func TestDeadLetterSizes(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newMoveRig(t, 1)
		const largest = 1<<20 + 1
		spec := control.QueueSpec{Limits: control.QueueLimits{MessageBytes: largest - 1}}
		r.MakeQueue("dead", spec)
		source := strings.Repeat("q", control.NameMax)
		r.MakeQueue(source, rig.DyingTo("dead", control.QueueSpec{}))
		headers := wire.Headers{{Key: "k", Value: strings.Repeat("v", wire.HeaderBytesMax-4)}}
		var bodies [][]byte
		random := rand.NewChaCha8([32]byte{})
		for _, n := range []int{
			0, wire.InlineMax - wire.HeaderBytesMax, wire.InlineMax, wire.InlineMax + 1, 1<<20 - wire.HeaderBytesMax, 1 << 20,
			largest, 1,
		} {
			b := make([]byte, n)
			_, _ = random.Read(b)
			bodies = append(bodies, b)
		}
		r.send(source, headers, bodies...)
		r.awaitTrouble(source, "raise its limits.messageBytes")
		spec.Limits.MessageBytes = largest
		r.MakeQueue("dead", spec)
		r.awaitMoved(source, len(bodies))
		r.holds("dead", headers, bodies)
		r.Until("the redrive is done", func() bool {
			res, err := r.Admin(0).Redrive(r.Ctx, "dead", adminclient.RedriveOptions{})
			r.Check(err)
			return res.Done
		})
		r.holds(source, headers, bodies)
	})
}

// A message that is too large for the dead-letter queue waits through a policy without one and a
// restart. Another dead-letter queue then gets exactly what the first one lacks.
func TestDeadLettersFollowThePolicy(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newMoveRig(t, 1)
		bodies := slices.Insert(smallBodies(5), 2, make([]byte, 100))
		r.MakeQueue("jobs", rig.DyingTo("small", control.QueueSpec{}))
		r.send("jobs", nil, bodies...)
		r.AwaitLive("jobs", "all dead", func(l status.Live) bool { return l.Dead == 6 })
		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 99}})
		r.awaitTrouble("jobs", "raise its limits.messageBytes, or name another dead-letter queue")
		r.AwaitLive("jobs", "the others moved", func(l status.Live) bool { return l.DeadLettered == 5 })
		r.MakeQueue("jobs", control.QueueSpec{})
		r.awaitTrouble("jobs", "no longer has a dead-letter queue")
		r.Restart(0)
		r.awaitTrouble("jobs", "no longer has a dead-letter queue")
		r.MakeQueue("large", control.QueueSpec{})
		r.MakeQueue("jobs", rig.DyingTo("large", control.QueueSpec{}))
		r.awaitMoved("jobs", len(bodies))
		r.holds("small", nil, smallBodies(5))
		r.holds("large", nil, bodies[2:3])
	})
}

// A move goes on after a restart, and not into a new queue of its target's name. A deleted source drains into its
// dead-letter queue, which forgets its producer id when those messages have left.
func TestDeadLettersOfDeletedQueues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newMoveRig(t, 1)
		bodies := smallBodies(5)
		r.MakeQueue("dead", control.QueueSpec{Limits: control.QueueLimits{Messages: 2}})
		r.MakeQueue("jobs", rig.DyingTo("dead", control.QueueSpec{}))
		r.send("jobs", nil, bodies...)
		r.AwaitLive("jobs", "two moved", func(l status.Live) bool { return l.DeadLettered == 2 && l.Dead == 3 })
		r.Restart(0)
		r.awaitTrouble("jobs", `"dead" is full`)
		r.holds("dead", nil, bodies[:2])

		r.Change(rig.Remove("jobs", time.Hour))
		r.Change(rig.Remove("dead", 0))
		r.awaitTrouble("jobs", `"dead" does not exist`)
		r.MakeQueue("dead", control.QueueSpec{})
		r.AwaitGone("jobs")
		r.holds("dead", nil, bodies[2:])
		takeAll(r.Cluster, r.c, "dead", len(bodies[2:]), func(d *client.Delivery) error { return d.Accept(r.Ctx) })
		time.Sleep(time.Minute) // until the next look for the ids of deleted queues
		r.AwaitLive("dead", "no producer id", func(l status.Live) bool { return l.Producers == 0 })
		r.c.Close()
		r.Until("the movers' connection has ended", func() bool { return r.Any().Counters().Connections == 0 })
	})
}

// Every client creates an exchange before it binds it. The dead letters that have waited for it outlast that gap.
func TestDeadLettersWaitForTheBindingsOfALateExchange(t *testing.T) {
	t.Parallel()
	for name, binds := range map[string]bool{"bound": true, "never bound": false} {
		virtual.Run(t, name, func(t *testing.T) {
			r := newMoveRig(t, 1)
			r.MakeQueue("dead", control.QueueSpec{})
			policy := control.DeliveryPolicy{MaxLength: 1, DeadLetterExchange: "late"}
			r.MakeQueue("jobs", control.QueueSpec{Delivery: policy})
			for _, body := range smallBodies(5) {
				r.Store(r.c, "jobs", client.Message{Bytes: body})
			}
			r.awaitTrouble("jobs", "late")
			time.Sleep(2 * time.Minute)
			r.MakeExchange("late", control.ExchangeFanout)
			time.Sleep(30 * time.Second)
			if binds {
				r.Bind("late", control.Binding{Queue: "dead"})
				r.awaitMoved("jobs", 4)
				r.holds("dead", nil, smallBodies(4))
				return
			}
			time.Sleep(time.Minute)
			r.AwaitLive("jobs", "four are dropped", func(l status.Live) bool { return l.Dropped == 4 && l.Dead == 0 })
		})
	}
}

func TestDeadLettersBetweenCodecs(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newMoveRig(t, 1)
		headers, bodies := wire.Headers{{Key: "k", Value: "v"}}, rig.BodyForEachPath(t, wire.S2)
		for _, pair := range [][2]control.Compression{{"s2", "zstd"}, {"zstd", "none"}, {"none", "s2"}} {
			source, target := string("from-"+pair[0]), string("to-"+pair[1])
			r.MakeQueue(target, rig.Compressing(pair[1], control.QueueSpec{}))
			r.MakeQueue(source, rig.DyingTo(target, rig.Compressing(pair[0], control.QueueSpec{})))
			r.send(source, headers, bodies...)
			r.awaitMoved(source, len(bodies))
			r.holds(target, headers, bodies)
			r.AwaitCodecs(target, slices.Repeat([]wire.Codec{rig.Codecs[pair[1]]}, len(bodies))...)
			r.Until("the redrive is done", func() bool {
				res, err := r.Admin(0).Redrive(r.Ctx, target, adminclient.RedriveOptions{})
				r.Check(err)
				return res.Done
			})
			r.holds(source, headers, bodies)
			r.AwaitCodecs(source, slices.Repeat([]wire.Codec{rig.Codecs[pair[0]]}, len(bodies))...)
		}
	})
}
