//go:build system

package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/wait"
)

// testTimeout detects a hung test, and hang a hung step. They are not performance limits.
const (
	testTimeout = time.Hour
	hang        = 5 * time.Minute
)

// weida is built once for all tests.
var weida string

func TestMain(m *testing.M) {
	if queue := os.Getenv(workerVariable); queue != "" {
		os.Exit(workerMain(queue))
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if !tier.IsSystem() {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "weida-cluster")
	if err == nil {
		defer func() { _ = os.RemoveAll(dir) }() // what is left is in the system's own place for it
		weida, err = testbed.Build(dir)
	}
	if err == nil && !long { // the short scenarios mostly wait for elections; the command line is parsed later
		err = flag.Set("test.parallel", "4")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// long selects the large sizes.
var long = tier.IsLong()

// soakCount returns the size for the tier soak, or for an earlier one.
func soakCount(short, large int) int {
	if tier.IsSoak() {
		return large
	}
	return short
}

// count returns the size for a short or a long run.
func count(short, large int) int {
	if long {
		return large
	}
	return short
}

// node is one process of a cluster.
type node struct {
	*testbed.Node
	disk *powercut.Disk // that holds the data; nil for the machine's own file system
}

// rig is a cluster under test.
type rig struct {
	*testbed.Cluster
	t     *testing.T
	ctx   context.Context
	nodes []*node
	pools *sync.Map // the name of each queue's pool; see share

	grows bool // its clients learn the members, as those with a context file do
	// shared, unless it is nil, is the result of client. One key may have only so many connections.
	shared *client.Client
}

func newRig(t *testing.T, n int) *rig {
	return newRigOn(t, testbed.Options{Bin: weida}, make([]*powercut.Disk, n))
}

// newRigOn starts one node per disk. Nil disks mean the machine's own file system.
func newRigOn(t *testing.T, o testbed.Options, disks []*powercut.Disk) *rig {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	o.Dir, o.Nodes = testbed.KeptDir(t), len(disks)
	if disks[0] != nil {
		o.Data = func(i int, name string) string { return filepath.Join(disks[i].Mount(), name) }
	}
	r := &rig{Cluster: testbed.Launch(t, o), t: t, ctx: ctx, pools: new(sync.Map)}
	for i, x := range r.Nodes {
		r.nodes = append(r.nodes, &node{x, disks[i]})
		if disks[i] != nil {
			t.Cleanup(disks[i].Heal) // a process that waits for a stalled disk cannot exit
		}
	}
	return r
}

// start starts the nodes and waits until all are ready.
func (r *rig) start(list ...*node) {
	r.t.Helper()
	var nodes []*testbed.Node
	for _, x := range list {
		nodes = append(nodes, x.Node)
	}
	r.must(r.Start(nodes...))
}

// kill sends SIGKILL to each node.
func (r *rig) kill(list ...*node) {
	r.t.Helper()
	for _, x := range list {
		r.must(x.Kill())
	}
}

// stop shuts each node down cleanly.
func (r *rig) stop(list ...*node) {
	r.t.Helper()
	for _, x := range list {
		if err := x.Stop(); err != nil {
			r.t.Error(err)
		}
	}
}

// api returns the admin API of the first node that runs.
func (r *rig) api() *adminclient.Client { return r.Running()[0].API }

func (r *rig) named(name string) *node {
	r.t.Helper()
	i := slices.IndexFunc(r.nodes, func(x *node) bool { return x.Name == name })
	if i < 0 {
		r.t.Fatalf("there is no node %q", name)
	}
	return r.nodes[i]
}

// others are all nodes but some.
func (r *rig) others(but ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(x *node) bool { return slices.Contains(but, x) })
}

// client knows all nodes.
func (r *rig) client() *client.Client {
	r.t.Helper()
	if r.shared != nil {
		return r.shared
	}
	var c *client.Client
	r.within(hang, "a client connects", func() (err error) {
		o := r.ClientOptions()
		if r.grows {
			o.Members = new(client.Members)
		}
		c, err = client.Dial(r.ctx, o)
		return err
	})
	r.t.Cleanup(c.Close)
	return c
}

// within polls until so returns nil, and fails the test after most.
func (r *rig) within(most time.Duration, what string, so func() error) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, most)
	defer cancel()
	if err := wait.Poll(ctx, 20*time.Millisecond, so); err != nil {
		r.t.Fatalf("timed out after %v waiting until %s: %v", most, what, err)
	}
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// command runs weida as a client of the running nodes.
func (r *rig) command(args ...string) error {
	if out, err := r.Command(r.ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// awaitExit waits until a node exits by itself.
func (r *rig) awaitExit(x *node) {
	r.t.Helper()
	r.within(hang, x.Name+" exits", func() error {
		if x.Alive() {
			return errors.New("it runs")
		}
		return nil
	})
}
