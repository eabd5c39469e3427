package broker_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/raftstore"
)

// statusOf is what GET /v1/cluster answers on a node.
func (r *clusterRig) statusOf(i int) admin.ClusterStatus {
	n := r.nodes[i]
	ctx, cancel := context.WithTimeout(r.ctx, 2*time.Second)
	defer cancel()
	c := admin.Cluster{Registry: n.Registry(), Facts: append([]admin.Facts{n.Local()}, n.Others(ctx)...)}
	return c.Status()
}

// awaitStatus waits until the status on a node is as wanted.
func (r *clusterRig) awaitStatus(i int, what string, ok func(admin.ClusterStatus) bool) {
	r.t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for s := r.statusOf(i); !ok(s); s = r.statusOf(i) {
		if time.Now().After(deadline) {
			r.t.Fatalf("waiting for %s: %+v", what, s)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

const newest = control.MaxClusterVersion

func (r *clusterRig) awaitNewestVersion() {
	r.t.Helper()
	for i, n := range r.nodes {
		r.awaitStatus(i, "the newest version", func(s admin.ClusterStatus) bool {
			return broker.ClusterVersionOf(n) == newest && s.ClusterVersion.Current == newest
		})
	}
}

// A node without seeds is at its newest version when Open returns, on a new directory and on an older one.
func TestVersionOfSingleNode(t *testing.T) {
	t.Parallel()
	for _, limits := range [][]uint32{{3, 3}, {1, 1, 2, 2, 3}} {
		r := &clusterRig{t: t, dir: t.TempDir(), nodes: make([]*broker.Node, 1)}
		trust := endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{})
		r.configs = []broker.Config{{Dir: filepath.Join(r.dir, "data"), Listen: "127.0.0.1:0", Trust: trust}}
		for i, limit := range limits {
			broker.SupportVersion(&r.configs[0], limit)
			r.start(0)
			if got := broker.ClusterVersionOf(r.nodes[0]); got != limit {
				t.Errorf("start %d of %v: version %d", i+1, limits, got)
			}
			r.stop(0)
		}
	}
}

// A new cluster reaches the newest version. A node keeps it across a restart without a leader, even with a damaged
// file.
func TestVersionOfNewCluster(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	r.awaitNewestVersion()
	for i := range r.nodes {
		r.stop(i)
	}
	if err := os.WriteFile(filepath.Join(r.configs[1].Dir, "cluster-version"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		r.start(i)
		if got := broker.ClusterVersionOf(r.nodes[i]); got != newest {
			t.Errorf("n%d is at version %d after a restart", i+1, got)
		}
		r.stop(i)
	}
	broker.SupportVersion(&r.configs[1], 1)
	n, err := broker.Open(r.configs[1])
	if err == nil {
		t.Fatal("an older build opened the directory", n.Close())
	}
	if !strings.Contains(err.Error(), fmt.Sprint("is at cluster version ", newest)) {
		t.Error(err)
	}
}

// An old or stopped member holds the version back. After the raise an old build cannot join, and a new one can.
func TestVersionRisesWithTheLastMember(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 3, func(c *broker.Config) {
		if c.Name == "n3" {
			broker.SupportVersion(c, 1)
		}
	})
	heldBack := func(why string) {
		t.Helper()
		r.awaitStatus(0, why, func(s admin.ClusterStatus) bool {
			return slices.Equal(s.ClusterVersion.HeldBackBy, []admin.VersionHold{{Node: "n3", Why: why}})
		})
	}
	heldBack("supports only version 1")
	r.stop(2)
	heldBack("does not answer")
	id, addr := r.identity("n4"), freeAddr(t)
	r.make("q", control.QueueSpec{Replicas: 1}) // the control group has a leader of the newest version that commits
	if got := r.nodes[0].Registry().ClusterVersion; got != 1 {
		t.Fatalf("version %d with a member of version 1", got)
	}
	broker.SupportVersion(&r.configs[2], newest)
	r.start(2)
	r.awaitNewestVersion()

	res := r.change(control.Mutation{
		Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4",
		Node: &control.NodeSpec{Fingerprint: id.Fingerprint().String()},
	})
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	c := r.configs[0]
	c.Dir, c.Listen, c.Identity, c.Name = filepath.Join(r.dir, "data-n4"), addr, id, "n4"
	c.Number, c.Wait, c.Log = raftstore.NodeID(res.Node.Number()), ctx, logger(t, "n4")
	for i := range r.nodes {
		r.awaitStatus(i, "n4", func(s admin.ClusterStatus) bool { return len(s.Nodes) == 4 && s.Nodes[3].Live != nil })
	}
	old := c
	broker.SupportVersion(&old, 1)
	refused := make(chan bool, 1)
	go func() {
		n, err := broker.Open(old)
		if err == nil {
			t.Error("a node of version 1 joined", n.Close())
		}
		refused <- true
	}()
	r.awaitStatus(0, "the refusal", func(s admin.ClusterStatus) bool {
		want := fmt.Sprint("supports cluster version 1, and the cluster requires version ", newest)
		return strings.Contains(s.Nodes[3].Live.Why, want)
	})
	cancel()
	<-refused
	c.Wait = r.ctx
	r.configs, r.nodes = append(r.configs, c), append(r.nodes, nil)
	r.start(3)
	r.awaitNewestVersion()
}
