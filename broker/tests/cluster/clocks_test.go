//go:build full

package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/virtual"
)

// wallError is the error of a node's wall clock.
type wallError struct{ atomic.Int64 }

func (e *wallError) set(d time.Duration) { e.Store(int64(d)) }

// attach is the option that gives a node this error.
func (e *wallError) attach(c *broker.Config) {
	rig.UseWallClock(c, func() time.Time { return time.Now().Round(0).Add(time.Duration(e.Load())) })
}

// wrongClockCluster starts nodes of which the first has a wrong clock.
func wrongClockCluster(t *testing.T, nodes int, by time.Duration) (*rig.Cluster, *wallError) {
	e := new(wallError)
	e.set(by)
	r := rig.NewCluster(t, nodes, inprocess.AdminPort, rig.Only("n1", e.attach))
	r.AwaitNewestVersion()
	r.Registered(0)
	time.Sleep(2 * time.Second)
	return r, e
}

// A drain lasts as long as was asked, whichever node has the wrong clock, and also if that node restarts.
func TestDrainWithAWrongClock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		by            time.Duration
		leader, asked int
	}{
		"the leader is ahead":      {2 * time.Hour, 0, 1},
		"the asked node is behind": {-2 * time.Hour, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Test(t, func(t *testing.T) {
				r, e := wrongClockCluster(t, 3, c.by)
				r.LedBy("q", c.leader)
				r.PublishNumbered(r.Producer(r.Client(), "q", client.ProducerOptions{Want: rig.Flushed}), 0, 20)
				const drain = 40 * time.Second
				began := time.Now()
				res, err := r.Nodes[c.asked].Mutate(r.Ctx, rig.Remove("q", drain))
				if r.Check(err); res.Err != nil {
					t.Fatal(res.Err)
				}
				time.Sleep(10 * time.Second)
				e.set(2 * c.by)
				time.Sleep(10 * time.Second)
				r.StopAll()
				r.StartAll()
				r.AwaitGone("q")
				if took := time.Since(began); took < drain || took > drain+15*time.Second {
					t.Fatalf("a drain of %v took %v", drain, took)
				}
			})
		})
	}
}

// Once a drain runs, no step of the clocks ends it, even if most of them step.
func TestDrainWhileMostClocksStep(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		e := new(wallError)
		r := rig.NewCluster(t, 3, inprocess.AdminPort, rig.Only("n1", e.attach), rig.Only("n2", e.attach))
		r.AwaitNewestVersion()
		r.LedBy("q", 0)
		r.PublishNumbered(r.Producer(r.Client(), "q", client.ProducerOptions{Want: rig.Flushed}), 0, 5)
		time.Sleep(2 * time.Second)
		r.Change(rig.Remove("q", time.Hour))
		time.Sleep(2 * time.Second)
		e.set(2 * time.Hour)
		if time.Sleep(40 * time.Second); r.Queue("q").Metadata.UID == 0 {
			t.Fatal("the step has ended the drain")
		}
	})
}

// A single node's clock steps during a drain. A second request shortens the drain to what it asks for.
func TestDrainOfASingleNodeWithASteppingClock(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, e := wrongClockCluster(t, 1, 0)
		r.MakeQueue("q", rig.On("n1"))
		r.PublishNumbered(r.Producer(r.Client(), "q", client.ProducerOptions{Want: rig.Flushed}), 0, 1)
		r.Change(rig.Remove("q", time.Hour))
		for _, by := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
			e.set(by)
			r.Change(rig.Remove("q", 30*time.Minute))
			r.Restart(0)
			if time.Sleep(5 * time.Second); r.Queue("q").Metadata.UID == 0 {
				t.Fatalf("an error of %v has ended the drain", by)
			}
		}
		e.set(2 * time.Hour)
		r.Change(rig.Remove("q", 0))
		r.AwaitGone("q")
	})
}

// One node's clock steps in both directions while nodes restart. No key is forgotten, no message expires, no delay ends
// and no unused queue is deleted.
func TestClockStepsWithRestarts(t *testing.T) {
	t.Parallel()
	seed := testseed.First(t)
	virtual.Test(t, func(t *testing.T) {
		r, e := wrongClockCluster(t, 3, -15*time.Minute)
		r.LedBy("q", 0)
		single := rig.On("n1")
		single.Lifetime.Expires = control.Duration(10 * time.Minute)
		r.MakeQueue("single", single)
		check := func(round int, queues ...string) {
			conn := r.Client()
			defer conn.Close()
			for _, name := range queues {
				p := r.Producer(conn, name, client.ProducerOptions{Want: rig.Flushed, ID: fmt.Sprint("p", round)})
				r.Publish(p, client.Message{IdempotencyKey: "expires", TTL: 10 * time.Minute, Bytes: []byte("a")})
				r.Publish(p, client.Message{IdempotencyKey: "delayed", Delay: 10 * time.Minute, Bytes: []byte("b")})
				if live := r.Live(name); live.Ready != 1 || live.Delayed != 1 || live.In != 2 {
					t.Fatalf("round %d, queue %s: %+v", round, name, live)
				}
			}
		}
		check(0, "q", "single")
		r.Restart(1)
		r.Restart(2)
		r.Stop(0)
		check(1, "q")
		r.Start(0)
		random := rand.New(rand.NewPCG(seed, 0))
		for round, by := range []time.Duration{2 * time.Hour, -24 * time.Hour, 20 * time.Minute} {
			e.set(by)
			for _, node := range random.Perm(3) {
				time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
				r.Restart(node)
			}
			check(2+round, "q", "single")
		}
	})
}

// A single node cannot tell a step of its clock from the time for which it was down. That time ends no key's window and
// no queue's lifetime. A step before the stop ends nothing.
func TestSingleNodeRestartsWithAWrongClock(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, e := wrongClockCluster(t, 1, 0)
		spec := rig.On("n1")
		spec.Lifetime.Expires = control.Duration(10 * time.Minute)
		r.MakeQueue("q", spec)
		publish := func() {
			p := r.Producer(r.Client(), "q", client.ProducerOptions{Want: rig.Flushed})
			r.Publish(p, client.Message{IdempotencyKey: "k", TTL: 10 * time.Minute, Bytes: []byte("a")})
		}
		publish()
		e.set(time.Hour)
		time.Sleep(2 * time.Second)
		r.Restart(0)
		if time.Sleep(2 * time.Second); r.Live("q").Ready != 1 {
			t.Fatal("a step before the restart has ended the time to live")
		}
		r.Stop(0)
		e.set(2 * time.Hour)
		r.Start(0)
		time.Sleep(20 * time.Second)
		if publish(); r.Live("q").In != 1 {
			t.Fatalf("the repeat was stored: %+v", r.Live("q"))
		}
	})
}

// A node starts without its peers and with a wrong clock, and takes messages. Its clock is right at the next start.
func TestStartAloneWithAWrongClock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes int
		by    time.Duration
	}{
		"a single node is behind": {1, -2 * time.Hour},
		"a member is behind":      {3, -2 * time.Hour},
		"a member is ahead":       {3, 2 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Test(t, func(t *testing.T) {
				r, e := wrongClockCluster(t, c.nodes, 0)
				r.MakeQueue("q", rig.On("n1"))
				publish := func(d time.Duration) {
					conn := r.Client()
					defer conn.Close()
					p := r.Producer(conn, "q", client.ProducerOptions{Want: rig.Flushed})
					r.Publish(p, client.Message{TTL: d, Bytes: []byte("a")})
					r.Publish(p, client.Message{Delay: d, Bytes: []byte("b")})
				}
				publish(time.Hour)
				r.StopAll()
				time.Sleep(40 * time.Second)
				e.set(c.by)
				r.Start(0)
				publish(30 * time.Second) // shorter than the stop before it
				r.Stop(0)
				e.set(0)
				r.StartAll()
				time.Sleep(3 * time.Second)
				if live := r.Live("q"); live.Ready != 2 || live.Delayed != 2 {
					t.Fatalf("a time to live or a delay has ended early: %+v", live)
				}
			})
		})
	}
}

// A member that starts before its peers counts the time for which it was down once it has read their clocks.
func TestMemberCountsItsStopByItsPeersClocks(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, e := wrongClockCluster(t, 3, 0)
		r.MakeQueue("q", rig.On("n1"))
		conn := r.Client()
		p := r.Producer(conn, "q", client.ProducerOptions{Want: rig.Flushed})
		r.Publish(p, client.Message{Delay: 30 * time.Second, Bytes: []byte("a")})
		r.Publish(p, client.Message{Delay: time.Hour, Bytes: []byte("b")})
		conn.Close()
		r.StopAll()
		time.Sleep(40 * time.Second)
		e.set(2 * time.Hour)
		r.Start(0)
		time.Sleep(3 * time.Second)
		r.Start(1)
		r.Start(2)
		time.Sleep(5 * time.Second)
		if live := r.Live("q"); live.Ready != 1 || live.Delayed != 1 {
			t.Fatalf("only the shorter delay should have ended: %+v", live)
		}
	})
}

func TestStatusNamesAWrongClock(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, e := wrongClockCluster(t, 3, -15*time.Minute)
		notices := func(s status.ClusterStatus) []status.Notice {
			return slices.DeleteFunc(s.Notices, func(n status.Notice) bool { return n.Reason != status.ReasonClock })
		}
		list := notices(r.StatusOf(1))
		if len(list) != 1 || list[0].Object != "node/n1" || !list[0].Unhealthy ||
			!strings.Contains(list[0].Message, "15m0s behind") {
			t.Fatalf("the notices are %+v", list)
		}
		if text := r.Metrics(0); !strings.Contains(text, "\nweida_node_clock_offset_seconds -900\n") &&
			!strings.Contains(text, "\nweida_node_clock_offset_seconds -899.9") {
			t.Fatalf("no metric has the offset:\n%s", text)
		}
		e.set(0)
		if list := notices(r.StatusOf(1)); len(list) != 0 {
			t.Fatalf("the clock is right again, and the notices are %+v", list)
		}
	})
}
