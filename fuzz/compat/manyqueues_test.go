//go:build full

package compat

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

var manyQueues = flag.Int("queues", 5000, "the queues of TestManyQueuesReturnAndUpgrade")

const (
	// visitors is how many clients use the many queues at a time.
	visitors = 16
	// visitPause is the time between two visits of one of them.
	visitPause = 100 * time.Millisecond
	// manyWaitMax is waitMax for what takes time for each queue.
	manyWaitMax = 5 * waitMax
)

// TestManyQueuesReturnAndUpgrade takes thousands of queues under load to today's binary with the version held, back to
// the latest release, and then to the newest version. One node is replaced at a time. Every queue gets messages before
// and after, and random ones get them throughout. Nothing that was confirmed may be lost or stored twice.
func TestManyQueuesReturnAndUpgrade(t *testing.T) {
	tier.Long(t)
	r := latestRelease()
	released, current := r.binary(t), currentBinary(t)
	c := startCluster(t, released, r)
	l := newLoad(c)
	l.pause = 20 * time.Millisecond
	l.step = 20
	l.consume(l.addQueue(released, "busy", "--replicas=3"))
	m := newMany(l, released, *manyQueues)
	m.each(m.publish)
	m.startVisits()
	roll := func(bin, when string) {
		for _, n := range c.nodes {
			c.replace(bin, n)
			m.awaitHealthy()
			l.awaitProgress(fmt.Sprint(when, " of ", n.name))
		}
	}

	c.hold = true
	roll(current, "after the held upgrade")
	c.expectVersion(r.clusterVersion, c.nodes...)
	m.each(m.publish)
	roll(released, "after the return")
	m.each(m.audit)

	c.hold = false
	roll(current, "after the upgrade")
	c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
	l.awaitProgress("at the newest version")
	m.each(m.publish)
	l.finish()
	m.each(m.audit)
	m.awaitHealthy()
	c.stop(c.nodes...)
	c.verifyStores(current)
}

// many is a load on more queues than could have a publisher each. Nobody consumes their messages.
type many struct {
	l      *load
	queues []*visited
}

// visited is one of those queues.
type visited struct {
	*ledger
	visit sync.Mutex
	sent  uint64 // guarded by visit; all these messages are confirmed
}

// newMany creates queues with three replicas with the command line cli.
func newMany(l *load, cli string, count int) *many {
	m := &many{l: l}
	var manifests []string
	for i := range count {
		name := fmt.Sprint("many-", i)
		m.queues = append(m.queues, &visited{ledger: newLedger(l.c.t, name)})
		manifests = append(manifests, fmt.Sprintf("{kind: Queue, metadata: {name: %s}, spec: {replicas: 3}}\n", name))
		if len(manifests) == 250 || i == count-1 {
			l.c.apply(cli, strings.Join(manifests, "---\n"))
			manifests = nil
		}
	}
	m.awaitHealthy()
	return m
}

// awaitHealthy waits until each node finds every group healthy. It asks rarely, because the status is large.
func (m *many) awaitHealthy() {
	c := m.l.c
	c.t.Helper()
	for _, n := range c.nodes {
		for began := time.Now(); ; time.Sleep(2 * time.Second) {
			status, err := getJSON[struct {
				Healthy bool
				Counts  map[string]int
			}](n, "/v1/cluster")
			if err == nil && status.Healthy {
				break
			}
			if time.Since(began) > manyWaitMax {
				c.t.Fatalf("%s does not find the cluster healthy: %v (error: %v)", n.name, status.Counts, err)
			}
		}
	}
}

// startVisits publishes to random queues until the load stops.
func (m *many) startVisits() {
	for i := range visitors {
		w := m.l.newWorker("many", fmt.Sprint("visitor ", i))
		m.l.publishers.Go(func() {
			for ; !m.l.stopping.Load() && m.l.ctx.Err() == nil; w.done.Add(1) {
				q := m.queues[rand.N(len(m.queues))]
				q.visit.Lock()
				m.l.repeat(w, func() error { return m.publish(q) })
				q.visit.Unlock()
				time.Sleep(visitPause)
			}
		})
	}
}

// each repeats a visit of every queue until it succeeds.
func (m *many) each(visit func(*visited) error) {
	t := m.l.c.t
	t.Helper()
	var all sync.WaitGroup
	for first := range visitors {
		all.Go(func() {
			for i := first; i < len(m.queues) && !t.Failed(); i += visitors {
				q := m.queues[i]
				q.visit.Lock()
				err := visit(q)
				for began := time.Now(); err != nil && time.Since(began) < manyWaitMax; err = visit(q) {
					time.Sleep(visitPause)
				}
				q.visit.Unlock()
				if err != nil {
					t.Errorf("%s: %v", q.queue, err)
				}
			}
		})
	}
	if all.Wait(); t.Failed() {
		t.FailNow()
	}
	t.Log(time.Now().Format(time.TimeOnly), "every queue was visited")
}

// publish sends a queue's next message. After an error, the next call sends the same one.
func (m *many) publish(q *visited) error {
	ctx := m.l.ctx
	p, err := m.l.conn.Producer(ctx, q.queue, client.ProducerOptions{
		ID: cliProducer, Want: wire.Replicated(2, wire.Flushed),
	})
	if err != nil {
		return err
	}
	if err = publishOne(ctx, p, q.ledger, messageID{cliProducer, q.sent + 1}); err == nil {
		q.sent++
	}
	return errors.Join(err, p.Close(ctx))
}

// audit expects that a queue has exactly its confirmed messages, in their order.
func (m *many) audit(q *visited) error {
	var count uint64
	for d, err := range m.l.conn.Peek(m.l.ctx, q.queue, client.PeekOptions{}) {
		if err == nil {
			err = q.deliver(d)
		}
		if err != nil {
			return err
		}
		count++
		if d.Seq != count {
			q.t.Errorf("%s: message %d has the sequence %d", q.queue, count, d.Seq)
		}
	}
	if count != q.sent {
		q.t.Errorf("%s has %d messages, and has confirmed %d", q.queue, count, q.sent)
	}
	return nil
}
