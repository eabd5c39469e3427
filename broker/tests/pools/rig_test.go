//go:build full

package pools_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// members are the queues of the pool p.
var members = []string{"a", "b", "c"}

// record is the name under which the rig finds the group of the pool p.
var record = control.PoolRecord("p")

// pooled is a cluster with the pool p. It checks the order of each queue's messages.
type pooled struct {
	*rig.Cluster
	published, consumed map[string]int // by queue
}

// withPool runs a test on a cluster whose pool has a spec, given as JSON.
func withPool(t *testing.T, nodes int, spec string, test func(pooled), options ...inprocess.Option) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		closesSoon := func(c *broker.Config) { c.CloseIdleAfter = 2 * time.Second }
		all := append([]inprocess.Option{inprocess.AdminPort, closesSoon}, options...)
		r := pooled{rig.NewCluster(t, nodes, all...), make(map[string]int), make(map[string]int)}
		r.AwaitNewestVersion()
		r.Registered(0)
		r.setPool(spec)
		for _, name := range members {
			r.MakeQueue(name, control.QueueSpec{Pool: "p"})
		}
		test(r)
	})
}

// setPool applies the pool with consent, and waits until all its replicas have the spec.
func (r pooled) setPool(spec string) {
	r.T.Helper()
	_, err := r.Admin(0).Do(r.Ctx, adminclient.Request{
		Method: http.MethodPut, Path: "/v1/pools/p", Query: url.Values{"yes": {"1"}}, Body: []byte(`{"spec":` + spec + `}`),
	})
	r.Check(err)
	r.awaitSteady()
}

func (r pooled) awaitSteady() {
	r.T.Helper()
	r.Until("the pool has its spec", func() bool {
		q := r.Queue(record)
		return q.Status.ObservedGeneration == q.Metadata.Generation && q.Status.Step == control.Steady &&
			len(q.Status.Placement) == q.Spec.Replicas && rig.AllMade(q.Status.Placement)
	})
}

// isOn reports whether the pool has a replica on a node.
func (r pooled) isOn(node int) bool {
	key := r.Configs[node].Identity.Fingerprint().String()
	return slices.ContainsFunc(r.Queue(record).Status.Placement, func(p control.Replica) bool { return p.Node == key })
}

// client connects to the nodes that run.
func (r pooled) client() *client.Client {
	var running []int
	for i, n := range r.Nodes {
		if n != nil {
			running = append(running, i)
		}
	}
	return r.Client(running...)
}

// publish gives each queue its next n messages.
func (r pooled) publish(n int, queues ...string) {
	r.T.Helper()
	c := r.client()
	defer c.Close()
	want := wire.Stored(wire.Flushed)
	if r.Queue(record).Spec.Durability == control.Written {
		want = wire.Stored(wire.Written)
	}
	for _, name := range queues {
		p := r.Producer(c, name, client.ProducerOptions{ID: "p", Want: want, Patience: inprocess.Timeout})
		for range n {
			r.Publish(p, client.Message{Bytes: fmt.Append(nil, name, r.published[name])})
			r.published[name]++
		}
		r.Check(p.Close(r.Ctx))
	}
}

// consumeAll checks that each queue has exactly its own remaining messages, in order.
func (r pooled) consumeAll(queues ...string) {
	r.T.Helper()
	c := r.client()
	defer c.Close()
	for _, name := range queues {
		var want []string
		for ; r.consumed[name] < r.published[name]; r.consumed[name]++ {
			want = append(want, fmt.Sprint(name, r.consumed[name]))
		}
		if got := r.Consume(c, name, len(want)); !slices.Equal(got, want) {
			r.T.Fatalf("%s has delivered %q, want %q", name, got, want)
		}
		r.awaitDepth(name, 0)
	}
}

func (r pooled) awaitDepth(queue string, want uint64) {
	r.T.Helper()
	r.Until(fmt.Sprint(queue, " holds ", want), func() bool {
		live := r.Live(queue)
		return live.Leader != "" && live.Present() == want
	})
}

// areClosed reports whether no running node has one of the queues open.
func (r pooled) areClosed(queues ...string) bool {
	return !slices.ContainsFunc(r.Nodes, func(n *broker.Node) bool {
		return n != nil && slices.ContainsFunc(queues, func(name string) bool { return rig.ReplicaOf(n, name) != nil })
	})
}

func (r pooled) awaitClosed(queues ...string) {
	r.T.Helper()
	r.Until(fmt.Sprint(queues, " are closed"), func() bool { return r.areClosed(queues...) })
}

func (r pooled) restartAll() {
	r.StopAll()
	r.StartAll()
	r.AwaitStatus(0, "health", func(s status.ClusterStatus) bool { return s.Healthy })
}
