//go:build full

package storage_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func termOf(n *broker.Node, queue string) uint64 {
	groups := n.Local().Groups
	return groups[slices.IndexFunc(groups, func(g status.Group) bool { return g.Queue == queue })].Term
}

// Bits are flipped in the files of the leader and of a follower while they run: every message comes to the consumer
// once and whole, nothing is deleted, and each node has its bytes back from the others.
func TestDamageHealsItself(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, func(c *broker.Config) { c.ScrubEvery = 300 * time.Millisecond })
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		c := r.Client()
		p := r.Producer(c, "q", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
		text := func(i int) string { return strings.Repeat(fmt.Sprintf("<message %d>", i), 100+i) }
		publish := func(i int, body io.Reader, n int64) {
			t.Helper()
			m := client.Message{Bytes: []byte(text(i))}
			if body != nil {
				m = client.Message{Body: body, Length: n}
			}
			r.Publish(p, m)
		}
		for i := range 20 {
			publish(i, nil, 0)
		}
		large := strings.Repeat("a large message ", 20_000)
		publish(20, strings.NewReader(large), int64(len(large)))
		lead := r.Leads("q")
		follower := (lead + 1) % 3
		// A leader whose repair takes more than a second, as on a slow machine, transfers its leadership. Deliveries are then
		// repeated. raftstore tests with counted ticks that a quick leader stays.
		term := termOf(r.Nodes[lead], "q")
		stayed := func() bool { return termOf(r.Nodes[lead], "q") == term }
		r.Flip(lead, text(3))
		r.Flip(lead, large[:10_000])
		r.Flip(follower, text(7))
		got := map[string]int{}
		k := r.Consumer(c, "q", client.ConsumerOptions{Subscription: "s"})
		for d := range r.Each(k.Deliveries(r.Ctx)) {
			b, err := io.ReadAll(d.Body())
			if err != nil { // a large one is found damaged on the way, and comes again
				if !strings.Contains(err.Error(), "E3003") && stayed() || d.Offset != 20 {
					t.Fatalf("message %d: %v", d.Offset, err)
				}
				time.Sleep(20 * time.Millisecond)
				if err := d.Release(r.Ctx); err != nil && stayed() {
					t.Fatal(err)
				}
				continue
			}
			if err := d.Accept(r.Ctx); err != nil && stayed() {
				t.Fatal(err)
			}
			if got[string(b)]++; len(got) == 21 {
				break
			}
		}
		for i := range 21 {
			want := text(i)
			if i == 20 {
				want = large
			}
			if got[want] == 0 || got[want] > 1 && stayed() {
				t.Errorf("message %d came %d times", i, got[want])
			}
		}
		for _, i := range []int{lead, follower} {
			r.Until("it is repaired", func() bool {
				s := r.Nodes[i].Counters().Scrub
				return s.Found > 0 && s.Open == 0 && s.Mended == s.Found
			})
		}
		if s := r.Nodes[(lead+2)%3].Counters().Scrub; s.Found != 0 {
			t.Errorf("a node whose files nobody touched: %+v", s)
		}
	})
}

// With one replica the message whose body is damaged ends with the reason and can be settled, and the status names its
// file; the others come, and more are taken.
func TestDamageOfTheOnlyReplica(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, func(c *broker.Config) { c.ScrubEvery = 300 * time.Millisecond })
		r.MakeQueue("q", control.QueueSpec{Replicas: 1})
		c := r.Client()
		p := r.Producer(c, "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		text := func(i int) string { return strings.Repeat(fmt.Sprintf("<message %d>", i), 100) }
		for i := range 10 {
			r.Publish(p, client.Message{Bytes: []byte(text(i))})
		}
		path := r.Flip(0, text(4))
		r.Until("it is found", func() bool { return r.Nodes[0].Counters().Scrub.Open == 1 })
		shown := slices.ContainsFunc(r.Nodes[0].Local().Groups, func(g status.Group) bool {
			d := g.Damage
			return g.Queue == "q" && d != nil && d.Open == 1 && strings.Contains(d.Why, path) && g.Trouble == ""
		})
		if !shown {
			t.Errorf("the status does not say so: %+v", r.Nodes[0].Local().Groups)
		}
		k := r.Consumer(c, "q", client.ConsumerOptions{Subscription: "s", Limit: 10})
		i := 0
		for d := range r.Each(k.Deliveries(r.Ctx)) {
			b, err := io.ReadAll(d.Body())
			switch {
			case i == 4 && (err == nil || !strings.Contains(err.Error(), "E3003")):
				t.Errorf("the damaged message: %q, %v", b, err)
			case i != 4 && (err != nil || string(b) != text(i)):
				t.Errorf("message %d is another: %v", i, err)
			}
			settle := d.Accept
			if i == 4 {
				settle = d.Reject
			}
			r.Check(settle(r.Ctx))
			i++
		}
		r.Publish(p, client.Message{Bytes: []byte("more")})
	})
}
