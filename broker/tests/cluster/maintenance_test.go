//go:build full

package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

func setReplicas(m *rig.Maintained, n int) {
	m.Spec.Replicas = n
	m.Apply()
}

func fill(m *rig.Maintained, n int) { m.Store(m.Client(), "q", make([]client.Message, n)...) }

// A consumer holds one delivery, has fetched others ahead, and keeps all of them through each kind of maintenance.
func TestDeliveriesSurviveMaintenance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		nodes   int
		forward bool
		event   func(m *rig.Maintained, via int)
	}{
		{"transfer", 3, false, func(m *rig.Maintained, _ int) { m.Transfer() }},
		{"leader restarts", 3, false, func(m *rig.Maintained, _ int) { m.Restart(m.Leader()) }},
		{"owner restarts", 1, false, func(m *rig.Maintained, _ int) { m.Restart(0) }},
		{"forwarding node restarts", 3, true, func(m *rig.Maintained, via int) { m.Restart(via) }},
		{"forwarded transfer", 3, true, func(m *rig.Maintained, _ int) { m.Transfer() }},
		{"replicas change", 3, false, func(m *rig.Maintained, _ int) { setReplicas(m, 1); setReplicas(m, 3) }},
	} {
		virtual.Run(t, c.name, func(t *testing.T) {
			m := rig.NewMaintained(t, c.nodes)
			via, cl := m.Follower(), m.Client()
			if c.forward {
				cl = m.ClientAs("client", via, true)
			}
			const each = 5
			for i, subscription := range []string{"", "named"} {
				fill(m, each)
				k, next := m.Take(cl, client.ConsumerOptions{Subscription: subscription})
				held := next()
				c.event(m, via)
				m.Check(held.Accept(m.Ctx))
				for offset := held.Offset + 1; offset < held.Offset+each; offset++ {
					d := next()
					if d.Offset != offset || d.Attempt != 1 {
						t.Fatalf("got offset %d, attempt %d; want offset %d, attempt 1", d.Offset, d.Attempt, offset)
					}
					m.Check(d.Accept(m.Ctx))
				}
				if stale, err := k.Flush(m.Ctx); len(stale) > 0 || err != nil {
					t.Fatalf("stale settles %v, %v", stale, err)
				}
				k.Close()
				m.AwaitAccepted((i + 1) * each)
			}
			m.Until("only the named subscription is left", func() (one bool) {
				m.Serving("q").Read(func(s *queue.State) { one = s.Subscriptions() == 1 })
				return one
			})
		})
	}
}

// Settles are under way at each change of leader, so the answers of some are lost.
func TestBacklogIsDrainedOnceThroughTransfers(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		cl := m.Client()
		p := m.Producer(cl, "q", client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Flushed)})
		k, next := m.Take(cl, client.ConsumerOptions{})
		var moving sync.WaitGroup
		var moved atomic.Bool
		moving.Go(func() {
			defer moved.Store(true)
			for range 4 {
				m.Transfer()
			}
		})
		defer moving.Wait()
		n := 0
		for !moved.Load() {
			const batch = 200
			for range batch {
				m.Check(p.Send(m.Ctx, client.Message{}, nil))
			}
			for end := n + batch; n < end; n++ {
				d := next()
				if d.Offset != uint64(n) || d.Attempt != 1 {
					t.Fatalf("delivery %d has offset %d, attempt %d", n, d.Offset, d.Attempt)
				}
				m.Check(d.Accept(m.Ctx))
			}
		}
		if stale, err := k.Flush(m.Ctx); len(stale) > 0 || err != nil {
			t.Fatalf("stale settles %v, %v", stale, err)
		}
		m.AwaitAccepted(n)
	})
}

func TestLargeBodyContinuesUnderTheNextLeader(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		body, cl := bytes.Repeat([]byte("0123456789abcde"), 2<<20), m.Client()
		_, err := cl.Publish(m.Ctx, "q", body)
		m.Check(err)
		_, next := m.Take(cl, client.ConsumerOptions{})
		d := next()
		got := make([]byte, 1000)
		_, err = io.ReadFull(d.Body(), got)
		m.Check(err)
		m.Transfer()
		rest, err := io.ReadAll(d.Body())
		if err != nil || !bytes.Equal(append(got, rest...), body) {
			t.Fatalf("read %d more bytes: %v", len(rest), err)
		}
		m.Check(d.Accept(m.Ctx))
		m.AwaitAccepted(1)
	})
}

// A job outlasts its ack timeout while its node restarts, and is extended before and after.
func TestJobOutlastsItsAckTimeoutAndItsNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 1)
		const ackTimeout = 2 * time.Second
		m.Spec.Delivery.AckTimeout = control.Duration(ackTimeout)
		m.Apply()
		fill(m, 1)
		ctx, stop := context.WithCancel(m.Ctx)
		err := m.Client().WorkWith(ctx, "q", client.WorkOptions{}, func(ctx context.Context, _ client.Job) error {
			defer stop()
			m.Stop(0)
			time.Sleep(ackTimeout)
			m.Start(0)
			time.Sleep(2 * ackTimeout)
			return ctx.Err()
		})
		if !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		m.AwaitAccepted(1)
	})
}

// A worker whose handler runs fetches nothing ahead when it resumes. Such a message would time out unseen.
func TestBusyWorkerFetchesNothingWhenItResumes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		fill(m, 2)
		ctx, stop := context.WithCancel(m.Ctx)
		err := m.Client().Work(ctx, "q", func(ctx context.Context, job client.Job) error {
			defer stop()
			for range 2 {
				m.Transfer()
				m.Check(job.Extend(ctx, time.Hour)) // the worker has resumed
				m.Check(job.Extend(ctx, time.Hour)) // follows any credit in the log
				if c := m.Counts(); c.Unsettled != 1 {
					t.Errorf("the worker has %d messages", c.Unsettled)
				}
			}
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		m.AwaitAccepted(1)
	})
}

// A consumer that does not return loses its deliveries after the grace, and its subscription with them.
func TestSuspendedSubscriptionEnds(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		virtual.Run(t, fmt.Sprint(nodes), func(t *testing.T) {
			m := rig.NewMaintained(t, nodes)
			fill(m, 1)
			via := m.Follower()
			cl := m.ClientAs("client", via, true)
			_, next := m.Take(cl, client.ConsumerOptions{})
			next()
			m.Stop(via)
			cl.Close()
			m.Start(via)
			m.Until("the attempt has failed", func() bool { return m.Counts().Exhausted == 1 })
			m.Serving("q").Read(func(s *queue.State) {
				if s.Subscriptions() != 0 {
					t.Errorf("subscriptions are left: %+v", s.ListSubscriptions())
				}
			})
		})
	}
}

// Polls wait at a follower, or at the only node, while messages arrive and that node stops.
func TestStoppingNodeLosesNoLease(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		virtual.Run(t, fmt.Sprint(nodes), func(t *testing.T) {
			m := rig.NewMaintained(t, nodes)
			via := m.Follower()
			u := m.Keyless(via)
			var polls sync.WaitGroup
			var received atomic.Uint64
			for range 50 {
				polls.Go(func() {
					for {
						a, err := u.Try("POST", rig.OnQ+"/receive?wait=1m&ackTimeout=1h", nil)
						if received.Add(uint64(len(a.Messages))); err != nil || a.Status != http.StatusOK {
							return
						}
					}
				})
			}
			p := m.Producer(m.Client(), "q", client.ProducerOptions{Want: wire.Accepted()})
			publishing, stop := context.WithCancel(m.Ctx)
			var publisher sync.WaitGroup
			publisher.Go(func() {
				for publishing.Err() == nil && p.Send(publishing, client.Message{}, nil) == nil {
					time.Sleep(time.Millisecond)
				}
			})
			m.Until("polls are served", func() bool { return received.Load() > 100 })
			m.Restart(via)
			polls.Wait()
			stop()
			publisher.Wait()
			if c := m.Counts(); c.Unsettled != received.Load() || c.Removed() > 0 {
				t.Errorf("the clients have %d leases, and the queue counts %+v", received.Load(), c)
			}
		})
	}
}

func TestHTTPWithdrawsAndRepeatsSettles(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		fill(m, 1)
		u := m.Keyless(m.Follower())
		receive := func() string {
			got := u.Post(rig.OnQ+"/receive?wait=1m&ackTimeout=1h", "").Messages
			if len(got) != 1 || got[0].Attempt != 1 {
				t.Fatalf("received %+v", got)
			}
			return got[0].Receipt
		}
		first := receive()
		u.Post(rig.OnQ+"/settle", rig.Settlement(first, "withdraw", ""))
		second := receive()
		u.Post(rig.OnQ+"/settle", rig.Settlement(first, "withdraw", "")) // a repeat, which must not touch the second lease
		m.Transfer()
		u.Post(rig.OnQ+"/settle", rig.Settlement(second, "accept", ""))
		m.Transfer()
		u.Post(rig.OnQ+"/settle", rig.Settlement(second, "accept", ""))
		u.Want(http.StatusConflict, wire.StaleSettle, "POST", rig.OnQ+"/settle", rig.Settlement(second, "release", ""))
		m.AwaitAccepted(1)
	})
}

// A silent connection keeps an HTTP port from closing for five seconds. The leadership has moved long before.
func TestLeaderHandsOverBeforeItWaits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3, func(c *broker.Config) { c.Monitor = "127.0.0.1:0" })
		leader := m.Leader()
		node := m.Nodes[leader]
		silent, err := virtual.Dial("tcp", node.MonitorAddr().String())
		m.Check(err)
		m.Keyless(leader).Get("/v1/queues") // the monitor port has accepted the connection by now
		m.Nodes[leader] = nil
		closed := make(chan error, 1)
		go func() { closed <- node.Close() }()
		fill(m, 1)
		if m.Leader() == leader || len(closed) > 0 {
			t.Error("the queue was served again only after the node had stopped")
		}
		m.Check(errors.Join(silent.Close(), <-closed))
	})
}

func TestSinkRepeatsNothingThroughMaintenance(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		m := rig.NewMaintained(t, 3, func(c *broker.Config) { c.Connectors = files })
		m.Connect("out", control.ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
			Policy: map[string]string{"node": "n1"},
		})
		m.Becomes("out", control.Ready)
		p := m.Producer(m.Client(), "q", client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Flushed)})
		publishing, stop := context.WithCancel(m.Ctx)
		var want strings.Builder
		var publisher sync.WaitGroup
		n := 0
		publisher.Go(func() {
			for ; publishing.Err() == nil && p.Send(m.Ctx, client.Message{Bytes: fmt.Append(nil, n)}, nil) == nil; n++ {
				fmt.Fprintln(&want, n)
				time.Sleep(tier.Size(t, 30*time.Millisecond, time.Millisecond))
			}
		})
		for node := range m.Nodes {
			m.Transfer()
			m.Restart(node)
		}
		stop()
		publisher.Wait()
		m.AwaitAccepted(n)
		if got, err := os.ReadFile(filepath.Join(files, "out")); err != nil || string(got) != want.String() {
			t.Errorf("the file has %d lines for %d messages: %v", bytes.Count(got, []byte("\n")), n, err)
		}
	})
}
