package broker_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
)

// A change that is requested before the cluster is bootstrapped waits or is refused. As the first entry, it would found
// a cluster of one node that the others never join.
func TestChangesWaitForBootstrap(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	var asked sync.WaitGroup
	for i, n := range r.nodes {
		for k := range 8 {
			asked.Go(func() {
				m := control.Mutation{
					Verb: control.Create, Kind: control.KindQueue, Name: fmt.Sprint("q", i, k), Queue: &control.QueueSpec{},
				}
				var no *wire.Error
				for {
					res, err := n.Mutate(r.ctx, m)
					if err == nil {
						if res.Err != nil {
							t.Errorf("%s: %v", m.Name, res.Err)
						}
						return
					}
					if !errors.As(err, &no) || no.Code != wire.NotCommitted {
						t.Errorf("%s: %v", m.Name, err)
						return
					}
				}
			})
		}
	}
	asked.Wait()
	for i, n := range r.nodes {
		reg := n.Registry()
		if len(reg.Nodes) != 3 {
			t.Errorf("n%d knows %d nodes: %+v", i+1, len(reg.Nodes), reg.Nodes)
		}
	}
}

// A node that waits for its first majority can be stopped.
func TestCloseBeforeBootstrap(t *testing.T) {
	r := &clusterRig{t: t, dir: t.TempDir()}
	var seeds []control.Seed
	for i := range 3 {
		seeds = append(seeds, control.Seed{
			Name: fmt.Sprint("n", i+1), Fingerprint: r.identity(fmt.Sprint("n", i+1)).Fingerprint().String(),
			Address: freeAddr(t),
		})
	}
	n, err := broker.Open(broker.Config{
		Dir: filepath.Join(r.dir, "data"), Listen: seeds[0].Address, Identity: r.identity("n1"), Name: "n1", Seeds: seeds,
		Trust: endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{}),
	})
	if err != nil {
		t.Fatal(err)
	}
	closed := make(chan error, 1)
	go func() { closed <- n.Close() }()
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(clusterTimeout):
		t.Fatal("it does not stop")
	}
}

// All nodes stop while they create their replicas of a queue, at each step. No replica has voted, so none is lost:
// after a restart the founders serve the queue.
func TestHalfMadeQueueServes(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]faultfs.Match{
		"before its directory": {Op: faultfs.OpMkdir, Path: "*.new"},
		"before its name":      {Op: faultfs.OpRename, Path: "*.new"},
		"before it is noted":   {Op: faultfs.OpRename, Path: "begun*"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var disks []*faultfs.FS
			r := newClusterWith(t, 3, func(c *broker.Config) {
				disks = append(disks, faultfs.New(fsync.OS()))
				broker.OnFiles(c, disks[len(disks)-1])
			})
			r.make("first", control.QueueSpec{Replicas: 1})
			before := make([]int, len(disks))
			for i, d := range disks {
				before[i] = len(d.Trace())
				d.Fail(m, 1, -1, syscall.ENOSPC)
			}
			for r.any().ApplyQueue(r.ctx, "q", control.QueueSpec{Replicas: 3}) != nil && r.ctx.Err() == nil {
			}
			met := func(c faultfs.Call) bool { return c.Op == m.Op && strings.Contains(c.Path, strings.Trim(m.Path, "*")) }
			for i, d := range disks {
				for !slices.ContainsFunc(d.Trace()[before[i]:], met) && r.ctx.Err() == nil {
					time.Sleep(10 * time.Millisecond)
				}
			}
			group := strconv.FormatUint(r.any().Registry().Queues[1].Metadata.UID, 10)
			for i, d := range disks {
				r.stop(i)
				d.Heal()
				_, noted := os.Stat(filepath.Join(r.configs[i].Dir, "begun"))
				if _, err := os.Stat(filepath.Join(r.configs[i].Dir, "groups", group)); err != nil && noted == nil {
					t.Fatalf("node %d has noted a replica as begun that never was: %v", i+1, err)
				}
			}
			for i := range disks {
				r.start(i)
			}
			for i, n := range r.nodes {
				if err := n.AwaitQueue(r.ctx, "q"); err != nil {
					t.Fatal(err)
				}
				if _, err := os.Stat(filepath.Join(r.configs[i].Dir, "begun")); err != nil {
					t.Errorf("node %d takes part and has not noted it: %v", i+1, err)
				}
			}
		})
	}
}
