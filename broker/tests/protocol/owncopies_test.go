//go:build full

package protocol_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// forwardedQueue is a queue that node 0 leads, and a client in the process of node 1.
type forwardedQueue struct {
	*rig.Cluster
	client *client.Client
	bodies [][]byte
	bytes  int64
}

func newForwardedQueue(t *testing.T) *forwardedQueue {
	r := rig.NewCluster(t, 3)
	r.MakeQueue("q", control.QueueSpec{Replicas: 3})
	r.LedBy("q", 0)
	c, err := rig.PartsOf(r.Nodes[1]).DialAs(r.Ctx, r.Key.Fingerprint())
	rig.Must(t, err)
	t.Cleanup(c.Close)
	q := &forwardedQueue{Cluster: r, client: c}
	q.store([][]byte{[]byte("first")}) // a node keeps no copy before its replica is open
	return q
}

// crossings returns how often the bodies cross the network during a call. It rounds a quarter down, for all other
// traffic, and anything more up.
func (q *forwardedQueue) crossings(do func()) int64 {
	addr := q.Configs[0].Seeds[0].Address
	before := virtual.DatagramBytes(addr)
	do()
	return (virtual.DatagramBytes(addr) - before + q.bytes*3/4) / q.bytes
}

// store publishes bodies, every second one with a header.
func (q *forwardedQueue) store(bodies [][]byte) {
	p := q.Producer(q.client, "q", client.ProducerOptions{Want: wire.Replicated(3, wire.Flushed)})
	for i, body := range bodies {
		m := client.Message{Body: bytes.NewReader(body), Length: int64(len(body))}
		if i%2 == 1 {
			m.Headers = wire.Headers{{Key: "kind", Value: "test"}}
		}
		q.Publish(p, m)
		q.bodies, q.bytes = append(q.bodies, body), q.bytes+m.Length
	}
	q.Check(p.Close(q.Ctx))
}

func (q *forwardedQueue) deliver(t *testing.T) {
	k := q.Consumer(q.client, "q", client.ConsumerOptions{})
	defer k.Close()
	left := q.bodies
	for d := range q.Each(k.Deliveries(q.Ctx)) {
		compareBody(t, d, left[0])
		if left = left[1:]; len(left) == 0 {
			return
		}
	}
}

func TestForwardingNodeUsesItsOwnCopies(t *testing.T) {
	t.Parallel()
	for _, size := range []int{300_000, 1_200_000} {
		virtual.Run(t, fmt.Sprint(size), func(t *testing.T) {
			q := newForwardedQueue(t)
			if got := q.crossings(func() { q.store(newBodySource(t).sized(4, size)) }); got != 2 {
				t.Errorf("a published body crossed the network %d times, want 2", got)
			}
			if got := q.crossings(func() { q.deliver(t) }); got != 0 {
				t.Errorf("a delivered body crossed the network %d times, want 0", got)
			}
		})
	}
}

func TestDamagedOwnCopyIsCompletedByTheLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		q := newForwardedQueue(t)
		q.store(newBodySource(t).sized(2, 1_200_000))
		for _, name := range q.BodyFileNames(1) {
			content, err := os.ReadFile(name)
			rig.Must(t, err)
			content[len(content)/2] ^= 1
			rig.Must(t, os.WriteFile(name, content, 0o600))
		}
		if q.crossings(func() { q.deliver(t) }) == 0 {
			t.Error("the leader has not sent the bodies")
		}
	})
}
