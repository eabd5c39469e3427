//go:build full

package storage_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// leaderOf is which node serves a queue.
func leaderOf(d *rig.Disks, queue string) (at int) {
	d.T.Helper()
	d.Until(queue+" has a leader", func() bool {
		at = leads(d, queue)
		return at >= 0
	})
	return at
}

func leads(d *rig.Disks, queue string) int {
	uid := d.Queue(queue).Metadata.UID
	return slices.IndexFunc(d.Nodes, func(n *broker.Node) bool {
		_, serves := n.Live(uid)
		return serves
	})
}

// homeOf waits until a queue is led where the registry wants it to be, and returns where that is.
func homeOf(d *rig.Disks, queue string) (at int) {
	d.T.Helper()
	d.Placed(queue, func(rows []control.Replica) bool {
		i := slices.IndexFunc(rows, func(p control.Replica) bool { return p.Lead })
		if i < 0 {
			return false
		}
		at = d.At(rows[i].Number)
		return leads(d, queue) == at
	})
	return at
}

// writer publishes with an id and remembers what was confirmed.
type writer struct {
	d       *rig.Disks
	p       *client.Producer
	want    wire.Want // of messages; zero is the producer's
	sent    int
	kept    []string // bodies, in order
	refused int
}

func writerOf(d *rig.Disks, queue string, want wire.Evidence) *writer {
	d.T.Helper()
	p := d.Producer(d.Client(), queue, client.ProducerOptions{ID: "w", Want: want})
	return &writer{d: d, p: p}
}

// put publishes n messages in turn. Each must be confirmed, or refused for a full disk, which is counted.
func (w *writer) put(n int) {
	w.d.T.Helper()
	for range n {
		body := fmt.Sprintf("message %d%s", w.sent, strings.Repeat(".", 30<<10))
		w.sent++
		m := client.Message{Bytes: []byte(body), Want: w.want}
		res, err := w.p.Publish(w.d.Ctx, m)
		for err == nil && res.Outcome == client.Indeterminate {
			// The stream broke as the leadership moved, and the next node had a full disk. That says nothing about the first
			// attempt: a retry of the sequence finds out, once a node has free space.
			m.Seq = res.Seq
			res, err = w.p.Publish(w.d.Ctx, m)
		}
		var why *wire.Error
		switch {
		case err != nil:
			w.d.T.Fatal(err)
		case res.Outcome == client.OK:
			w.kept = append(w.kept, body)
		case res.Outcome == client.Refused && errors.As(res.Err, &why) && why.Code == wire.DiskFull:
			w.refused++
		default:
			w.d.T.Fatalf("message %d: %+v", w.sent-1, res)
		}
	}
}

// check fails unless the queue gives back what was confirmed, once and in order, and on all three disks.
func (w *writer) check(queue string) {
	w.d.T.Helper()
	homeOf(w.d, queue) // settles that come while the leadership moves may be refused
	got := w.d.Consume(w.d.Client(), queue, len(w.kept))
	if !slices.Equal(got, w.kept) {
		w.d.T.Errorf("%d messages came back, %d were confirmed, or not in that order", len(got), len(w.kept))
	}
	w.d.Until("all replicas have the same", func() bool {
		last := make(map[uint64]int)
		n := 0
		for _, x := range w.d.Nodes {
			for _, g := range x.Local().Groups {
				if g.Queue == queue {
					last[g.Flushed]++
					n++
				}
			}
		}
		return n == 3 && len(last) == 1
	})
}

// A leader whose disk fills transfers its leadership. Publishing continues and no confirmed message is lost. The
// leadership returns by itself, but only after space is freed.
func TestLeaderWithAFullDisk(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d := rig.NewDisks(t)
		d.MakeQueue("q", control.QueueSpec{Replicas: 3})
		w := writerOf(d, "q", wire.Replicated(2, wire.Flushed))
		w.put(20)
		first := homeOf(d, "q")
		d.Files[first].SetFull(true)
		for leads(d, "q") == first || leads(d, "q") < 0 {
			w.put(1)
		}
		t.Logf("%d were refused until another one led", w.refused)
		w.refused = 0
		d.Full(first)
		w.put(60)
		if w.refused > 0 || leaderOf(d, "q") == first {
			t.Errorf("%d refused by the new leader; the old one leads again: %v", w.refused, leaderOf(d, "q") == first)
		}
		// Nobody gets it back by asking.
		var why *wire.Error
		uid := d.Any().Registry().Queues[0].Metadata.UID
		if err := d.Nodes[first].Transfer(d.Ctx, uid, d.Nodes[first].Local().Node, false); !errors.As(err, &why) ||
			why.Code != wire.Unsafe {
			t.Errorf("a transfer to the full node: %v", err)
		}
		d.Full()
		w.want = wire.Replicated(3, wire.Flushed)
		if homeOf(d, "q") != first {
			t.Error("it does not lead again")
		}
		w.put(5)
		w.check("q")
	})
}

// A follower with a full disk falls back, while the queue keeps serving under the same leader. Nothing new is placed on
// it, and it catches up once space is freed.
func TestFollowerWithAFullDisk(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d := rig.NewDisks(t)
		d.MakeQueue("q", control.QueueSpec{Replicas: 3})
		w := writerOf(d, "q", wire.Replicated(2, wire.Flushed))
		w.put(5)
		lead := homeOf(d, "q")
		full := (lead + 1) % 3
		d.Full(full)
		w.put(60)
		for i := range 4 {
			name := fmt.Sprint("alone", i)
			d.MakeQueue(name, control.QueueSpec{Replicas: 1})
			rows := d.Placed(name, func(rows []control.Replica) bool { return len(rows) == 1 })
			if d.At(rows[0].Number) == full {
				t.Errorf("%s was placed on the full node", name)
			}
		}
		if w.refused > 0 || leaderOf(d, "q") != lead {
			t.Errorf("%d refused, the leader was %d and is %d", w.refused, lead, leaderOf(d, "q"))
		}
		d.Full()
		w.want = wire.Replicated(3, wire.Flushed)
		w.put(5)
		w.check("q")
	})
}

// Field report pulsar 6969: when two of three disks are full, or all, messages are refused with the typed error. Other
// commands still work, and the leadership stays. Messages are taken again as soon as a majority has free space.
func TestTooFewDisksHaveSpace(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d := rig.NewDisks(t)
		d.MakeQueue("q", control.QueueSpec{Replicas: 3})
		w := writerOf(d, "q", wire.Replicated(2, wire.Flushed))
		w.put(20)
		lead := homeOf(d, "q")
		before := termsOf(d, "q")
		for _, which := range [][]int{{(lead + 1) % 3, (lead + 2) % 3}, {0, 1, 2}} { // the leader last: it could go nowhere
			d.Full(which...)
			d.Until("messages are refused", func() bool {
				w.put(1)
				return w.refused > 0
			})
			w.refused = 0
			if w.put(5); w.refused != 5 {
				t.Errorf("%v full: %d of 5 refused", which, w.refused)
			}
			w.refused = 0
		}
		got := d.Consume(d.Client(), "q", 10) // their settles use the reserved space
		if !slices.Equal(got, w.kept[:10]) {
			t.Error("with all disks full other messages came")
		}
		w.kept = w.kept[10:]
		if now := termsOf(d, "q"); now != before || leaderOf(d, "q") != lead {
			t.Errorf("the leadership wandered from term %d to %d", before, now)
		}
		d.Full((lead + 1) % 3)
		d.Until("messages are taken when two have free space", func() bool {
			n := len(w.kept)
			w.put(1)
			return len(w.kept) > n
		})
		d.Full()
		w.check("q")
	})
}

// A message that the leader wrote before it knew that the other disks are full is answered in bounded time, as
// indeterminate and with the reason. Once space is freed it is stored once, even if it is sent again.
func TestWrittenBeforeTheOthersWereFull(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d := rig.NewDisks(t)
		d.MakeQueue("q", control.QueueSpec{Replicas: 3})
		w := writerOf(d, "q", wire.Replicated(2, wire.Flushed))
		w.put(3)
		lead := homeOf(d, "q")
		failWritesExcept(d, lead)
		m := client.Message{Bytes: []byte("waits")}
		res, err := w.p.Publish(d.Ctx, m)
		var why *wire.Error
		if err != nil || res.Outcome != client.Indeterminate || !errors.As(res.Err, &why) || why.Code != wire.Uncommitted {
			t.Fatalf("%v, %v with %v", err, res, why)
		}
		if !strings.Contains(why.Detail, "2 of 3 voters have no free space") ||
			strings.Contains(why.Detail, "nothing was stored") {
			t.Errorf("it says %q", why.Detail)
		}
		m.Seq = res.Seq
		if res, err = w.p.Publish(d.Ctx, m); err != nil || res.Outcome != client.Indeterminate {
			t.Errorf("sent again on full disks: %v, %+v", err, res)
		}
		for _, f := range d.Files {
			f.Heal()
		}
		d.Until("it is taken when all have free space", func() bool {
			res, err = w.p.Publish(d.Ctx, m)
			d.Check(err)
			return res.Outcome == client.OK
		})
		w.kept = append(w.kept, "waits")
		w.put(1)
		w.check("q")
	})
}

// failWritesExcept makes each write to the log of q fail as on a full disk, on all nodes but one.
func failWritesExcept(d *rig.Disks, node int) {
	for i, f := range d.Files {
		if segments := filepath.Join(d.GroupDir(i, "q"), "*.seg"); i != node {
			f.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: segments}, 1, -1, fsync.ErrDiskFull)
		}
	}
}

// termsOf is the newest term of a queue's group.
func termsOf(d *rig.Disks, queue string) (t uint64) {
	for _, n := range d.Nodes {
		for _, g := range n.Local().Groups {
			if g.Queue == queue {
				t = max(t, g.Term)
			}
		}
	}
	return t
}

// When two of three disks are completely full, a settle and a new consumer are also answered in bounded time. Once
// space is freed the settle has taken effect, and no refused consumer holds a subscription.
func TestConsumersWhereTheOthersAreFull(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d := rig.NewDisks(t)
		d.MakeQueue("q", control.QueueSpec{Replicas: 3})
		w := writerOf(d, "q", wire.Replicated(2, wire.Flushed))
		w.put(2)
		lead := homeOf(d, "q")
		o := client.ConsumerOptions{Subscription: "s", Patience: -1}
		c := d.Consumer(d.Client(), "q", o)
		first := nextNode(d, c)
		failWritesExcept(d, lead)
		uncommitted := func(what string, err error) {
			t.Helper()
			var why *wire.Error
			if !errors.As(err, &why) || why.Code != wire.Uncommitted ||
				!strings.Contains(why.Detail, "2 of 3 voters have no free space") {
				t.Fatalf("%s: %v", what, err)
			}
		}
		d.Check(first.Accept(d.Ctx))
		_, err := c.Flush(d.Ctx)
		uncommitted("the settle", err)
		_, err = d.Client().Consumer(d.Ctx, "q", client.ConsumerOptions{})
		uncommitted("the consumer", err)
		for _, f := range d.Files {
			f.Heal()
		}
		d.Until("messages are taken", func() bool {
			n := len(w.kept)
			w.put(1)
			return len(w.kept) > n
		})
		uid := d.Any().Registry().Queues[0].Metadata.UID
		d.Until("who was turned away leaves no subscription", func() bool {
			live, serves := d.Nodes[leaderOf(d, "q")].Live(uid)
			return serves && live.Subscriptions == 1
		})
		c = d.Consumer(d.Client(), "q", client.ConsumerOptions{})
		for nextNode(d, c).Offset != first.Offset+1 { // what the first consumer had open is given back
		}
		c.Close()
		w.kept = w.kept[1:] // the first one was accepted
		w.check("q")
	})
}

// nextNode is the next delivery.
func nextNode(d *rig.Disks, c *client.Consumer) *client.Delivery {
	d.T.Helper()
	for m := range d.Each(c.Deliveries(d.Ctx)) {
		return m
	}
	d.T.Fatal("no delivery came")
	return nil
}
