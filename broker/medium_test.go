package broker_test

import (
	"iter"
	"maps"
	"path/filepath"
	"testing"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/session"
	"weida/segment"
)

// bodyFiles counts the large bodies in a node's data directory.
func (r *clusterRig) bodyFiles(i int) int {
	r.t.Helper()
	list, err := filepath.Glob(filepath.Join(r.configs[i].Dir, "groups", "*", "*.body"))
	if err != nil {
		r.t.Fatal(err)
	}
	return len(list)
}

// Medium bodies get files while a member is too old for them, and none once it is upgraded. Both kinds are peeked and
// delivered after a restart.
func TestMediumBodiesNeedEveryMember(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 3, func(c *broker.Config) {
		if c.Name == "n3" {
			broker.SupportVersion(c, 2)
		}
	})
	r.make("q", control.QueueSpec{Replicas: 3})
	source, stored := newBodySource(t), make(map[uint64][]byte)
	publish := func(files int) {
		t.Helper()
		var bodies [][]byte
		for _, n := range []int{segment.InlineMax, segment.InlineMax + 1, segment.MediumMax, segment.MediumMax + 1} {
			bodies = append(bodies, source.sized(1, n)...)
		}
		maps.Copy(stored, route{client: r.client(), queue: "q"}.publish(t, bodies, 1, len(bodies)))
		for i := range r.nodes {
			r.until("every node has the files", func() bool { return r.bodyFiles(i) >= files })
			if got := r.bodyFiles(i); got != files {
				t.Fatalf("n%d has %d body files, want %d", i+1, got, files)
			}
		}
	}
	publish(3)
	r.stop(2)
	broker.SupportVersion(&r.configs[2], newest)
	r.start(2)
	r.awaitNewestVersion()
	r.awaitStatus(0, "health", func(s admin.ClusterStatus) bool { return s.Healthy })
	publish(4)
	for i := range r.nodes {
		r.stop(i)
	}
	for i := range r.nodes {
		r.start(i)
	}
	rt, peeked := route{client: r.client(), queue: "q"}, 0
	for d, err := range rt.client.Peek(r.ctx, rt.queue, client.PeekOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		compareBody(t, d, stored[d.Offset])
		peeked++
	}
	if peeked != len(stored) {
		t.Fatalf("a peek showed %d of %d messages", peeked, len(stored))
	}
	rt.consume(t, stored)
}

// Once consumers that do not read have used up a connection's memory for medium bodies, further ones are still
// delivered, and a published one gets a file. The memory is free again when they have read.
func TestMediumBodiesBeyondTheMemoryLimit(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 1)
	r.awaitNewestVersion()
	r.make("q", control.QueueSpec{Replicas: 1})
	rt, source := route{client: r.client(), queue: "q"}, newBodySource(t)
	const count = session.ConnectionMediumMax/segment.MediumMax + 1
	stored := rt.publish(t, source.sized(count, segment.MediumMax), 1, 4)
	var held []*client.Delivery
	for range count {
		k, err := rt.client.Consumer(r.ctx, rt.queue, client.ConsumerOptions{Limit: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		next, stop := iter.Pull2(k.Deliveries(r.ctx))
		defer stop()
		d, err, _ := next()
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, d)
	}
	if rt.publish(t, source.sized(1, segment.MediumMax), 1, 1); r.bodyFiles(0) != 1 {
		t.Fatalf("%d body files while the memory is used up, want 1", r.bodyFiles(0))
	}
	for _, d := range held {
		compareBody(t, d, stored[d.Offset])
	}
	if rt.publish(t, source.sized(1, segment.MediumMax), 1, 1); r.bodyFiles(0) != 1 {
		t.Fatalf("%d body files after the memory was freed, want 1", r.bodyFiles(0))
	}
}
