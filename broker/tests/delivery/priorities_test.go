//go:build full

package delivery_test

import (
	"bytes"
	"slices"
	"strconv"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

// mixedPriorities are the priorities of the messages at the offsets 0 to 5, and byPriority is their order of delivery.
var (
	mixedPriorities = []int{0, 5, 31, 0, 5, 1}
	byPriority      = []uint64{2, 1, 4, 5, 0, 3}
)

func withPriority(value string, body []byte) client.Message {
	return rig.MessageOf(body, wire.Headers{{Key: "k", Value: "v"}, {Key: wire.HeaderPriority, Value: value}})
}

// mixedMessages returns messages with mixedPriorities. They take the bodies in turn.
func mixedMessages(bodies ...[]byte) (list []client.Message) {
	for i, priority := range mixedPriorities {
		list = append(list, withPriority(strconv.Itoa(priority), bodies[i%len(bodies)]))
	}
	return list
}

// takeAll receives n messages with one subscription, and settles them after the last. It returns their offsets.
func takeAll(r *rig.Cluster, c *client.Client, queue string, n int, settle func(*client.Delivery) error) []uint64 {
	r.T.Helper()
	k := r.Consumer(c, queue, client.ConsumerOptions{Limit: uint64(n)})
	defer k.Close()
	var offsets []uint64
	var held []*client.Delivery
	for d := range r.Each(k.Deliveries(r.Ctx)) {
		r.Body(d)
		offsets, held = append(offsets, d.Offset), append(held, d)
	}
	for _, d := range held {
		r.Check(settle(d))
	}
	_, err := k.Flush(r.Ctx)
	r.Check(err)
	return offsets
}

// expectOrder accepts messages, and checks their offsets.
func expectOrder(r *rig.Cluster, c *client.Client, queue string, want ...uint64) {
	r.T.Helper()
	got := takeAll(r, c, queue, len(want), func(d *client.Delivery) error { return d.Accept(r.Ctx) })
	if !slices.Equal(got, want) {
		r.T.Fatalf("%s delivered the offsets %v, want %v", queue, got, want)
	}
}

func awaitReady(r *rig.Cluster, queue string, n int) {
	r.T.Helper()
	r.AwaitLive(queue, strconv.Itoa(n)+" are ready", func(l status.Live) bool { return l.Ready == uint64(n) })
}

// Every way back to the queue keeps a message's priority.
func TestPrioritiesSurviveRetries(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
		r.AwaitNewestVersion()
		c, backoff := r.Client(), control.DeliveryPolicy{}
		backoff.Backoff.Initial = control.Duration(20 * time.Millisecond)
		for name, x := range map[string]struct {
			policy control.DeliveryPolicy
			settle func(*client.Delivery) error
		}{
			"release":  {settle: func(d *client.Delivery) error { return d.Release(r.Ctx) }},
			"delay":    {settle: func(d *client.Delivery) error { return d.ReleaseAfter(r.Ctx, 20*time.Millisecond) }},
			"backoff":  {backoff, func(d *client.Delivery) error { return d.Release(r.Ctx) }},
			"withdraw": {settle: func(d *client.Delivery) error { return d.Withdraw(r.Ctx) }},
			"lost":     {settle: func(*client.Delivery) error { return nil }},
		} {
			r.MakeQueue(name, control.QueueSpec{Delivery: x.policy})
			r.Store(c, name, mixedMessages(nil)...)
			if got := takeAll(r, c, name, 3, x.settle); !slices.Equal(got, byPriority[:3]) {
				t.Fatalf("%s first delivered %v", name, got)
			}
			awaitReady(r, name, len(byPriority))
			expectOrder(r, c, name, byPriority...)
		}
	})
}

func TestPrioritiesOfDelayedMessagesAndLeases(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
		r.AwaitNewestVersion()
		r.MakeQueue("q", control.QueueSpec{})
		c, messages, later := r.Client(), mixedMessages(nil), withPriority("31", nil)
		messages[1].Delay, messages[2].Delay, later.Delay = 30*time.Millisecond, time.Millisecond, time.Hour
		r.Store(c, "q", append(messages, later)...)
		awaitReady(r, "q", len(byPriority))
		for _, timeout := range []time.Duration{time.Second, time.Hour} { // the first leases end by their deadline
			awaitReady(r, "q", len(byPriority))
			var got []uint64
			for d := range r.Each(c.Receive(r.Ctx, "q", client.ReceiveOptions{Max: 10, AckTimeout: timeout})) {
				got = append(got, d.Offset)
			}
			if !slices.Equal(got, byPriority) {
				t.Fatalf("a poll leased the offsets %v, want %v", got, byPriority)
			}
		}
	})
}

// A consumer resumes under a new leader. It keeps its delivery, and gets what it had fetched ahead in the same order.
func TestPrioritiesSurviveAResume(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		c := m.Client()
		m.Store(c, "q", mixedMessages(nil)...)
		_, next := m.Take(c, client.ConsumerOptions{})
		for i, want := range byPriority {
			d := next()
			if i == 1 {
				m.Transfer()
			}
			if d.Offset != want {
				t.Fatalf("delivery %d has the offset %d, want %d", i, d.Offset, want)
			}
			m.Check(d.Accept(m.Ctx))
		}
		m.AwaitAccepted(len(byPriority))
	})
}

// Compressed bodies of each size class keep their priority in a snapshot for new replicas, in a restart of all nodes,
// and under the next leader. The accepted message leaves a gap between the bodies of that snapshot.
func TestPrioritiesInACluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.SmallSegments)
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.Compressing("zstd", control.QueueSpec{}))
		o := r.ClientOptions()
		o.Addrs, o.Single = []string{r.NonLeader("q")}, true
		forwarded := r.Dial(o)
		r.Store(forwarded, "q", mixedMessages(rig.BodyForEachPath(t, wire.Zstd)...)...)
		expectOrder(r, forwarded, "q", byPriority[:2]...)
		forwarded.Close()

		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.AwaitCodecs("q", slices.Repeat([]wire.Codec{wire.Zstd}, 4)...)
		r.StopAll()
		r.StartAll()
		r.AwaitCodecs("q", slices.Repeat([]wire.Codec{wire.Zstd}, 4)...)
		r.Stop(r.Leads("q"))
		expectOrder(r, r.Client(), "q", byPriority[2:]...)
	})
}

// A move takes its messages by offset, so they have the same order of offsets in each queue.
func TestPrioritiesSurviveDeadLettersAndRedrive(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newMoveRig(t, 1)
		limited := control.QueueSpec{Limits: control.QueueLimits{Messages: 6}} // the redrive asks for the room that is left
		r.MakeQueue("dead", control.QueueSpec{})
		r.MakeQueue("q", rig.DyingTo("dead", limited))
		for i, m := range mixedMessages(nil) {
			r.Store(r.c, "q", m)
			takeAll(r.Cluster, r.c, "q", 1, func(d *client.Delivery) error { return d.Reject(r.Ctx) })
			r.awaitMoved("q", i+1)
		}
		got := takeAll(r.Cluster, r.c, "dead", len(byPriority), func(d *client.Delivery) error { return d.Release(r.Ctx) })
		if !slices.Equal(got, byPriority) {
			t.Fatalf("the dead-letter queue delivered %v, want %v", got, byPriority)
		}
		r.Until("the redrive is done", func() bool {
			res, err := r.Admin(0).Redrive(r.Ctx, "dead", adminclient.RedriveOptions{})
			r.Check(err)
			return res.Done
		})
		expectOrder(r.Cluster, r.c, "q", 8, 7, 10, 11, 6, 9)
	})
}

// A purge of a queue with priorities frees its bodies, and spares the open delivery with its priority.
func TestPurgeOfPriorities(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.AdminRole)
		r.AwaitNewestVersion()
		r.MakeQueue("q", control.QueueSpec{})
		c := r.Client()
		r.Store(c, "q", mixedMessages(bytes.Repeat([]byte("x"), segment.MediumMax+1), nil, nil)...)
		takeAll(r, c, "q", 1, func(d *client.Delivery) error {
			purged, err := c.Purge(r.Ctx, "q")
			r.Check(err)
			if purged.Count != 5 {
				t.Errorf("the purge: %+v", purged)
			}
			r.Store(c, "q", withPriority("30", nil))
			return d.Release(r.Ctx)
		})
		r.Until("the files of the large bodies are gone", func() bool { return r.BodyFiles(0) == 0 })
		expectOrder(r, c, "q", 2, 6)
	})
}

// A program from before priorities may send a header of that name, with any value.
func TestPriorityHeaderThatIsOrdinary(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, values := rig.NewCluster(t, 1), []string{"", "256", "-1", "high", "261", "1.5"}
		r.MakeQueue("q", rig.On("n1"))
		c := r.Client()
		r.Store(c, "q", client.Message{})
		for _, value := range values {
			r.Store(c, "q", withPriority(value, nil))
		}
		want := append([]string{""}, values...)
		offsets := takeAll(r, c, "q", len(want), func(d *client.Delivery) error {
			if got := d.Headers.Get(wire.HeaderPriority); got != want[d.Offset] {
				t.Errorf("offset %d has the header %q, want %q", d.Offset, got, want[d.Offset])
			}
			return d.Accept(r.Ctx)
		})
		if !slices.IsSorted(offsets) {
			t.Errorf("the values %q gave the order %v", values, offsets)
		}
	})
}
