//go:build full

package cluster_test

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
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A change that is requested before the cluster is bootstrapped waits or is refused. As the first entry, it would found
// a cluster of one node that the others never join.
func TestChangesWaitForBootstrap(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		var asked sync.WaitGroup
		for i, n := range r.Nodes {
			for k := range 8 {
				asked.Go(func() {
					m := control.Mutation{
						Verb: control.Create, Kind: control.KindQueue, Name: fmt.Sprint("q", i, k), Queue: &control.QueueSpec{},
					}
					var no *wire.Error
					for {
						res, err := n.Mutate(r.Ctx, m)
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
		for i, n := range r.Nodes {
			reg := n.Registry()
			if len(reg.Nodes) != 3 {
				t.Errorf("n%d knows %d nodes: %+v", i+1, len(reg.Nodes), reg.Nodes)
			}
		}
	})
}

// A node that waits for its first majority can be stopped.
func TestCloseBeforeBootstrap(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := inprocess.New(t, 3)
		r.Start(0)
		n := r.Nodes[0]
		r.Nodes[0] = nil
		closed := make(chan error, 1)
		go func() { closed <- n.Close() }()
		select {
		case err := <-closed:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(inprocess.Timeout):
			t.Fatal("it does not stop")
		}
	})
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
		virtual.Run(t, name, func(t *testing.T) {
			var disks []*faultfs.FS
			r := rig.NewCluster(t, 3, func(c *broker.Config) {
				disks = append(disks, faultfs.New(fsync.OS()))
				rig.OnFiles(c, disks[len(disks)-1])
			})
			r.MakeQueue("first", control.QueueSpec{Replicas: 1})
			before := make([]int, len(disks))
			for i, d := range disks {
				before[i] = len(d.Trace())
				d.Fail(m, 1, -1, syscall.ENOSPC)
			}
			for r.Any().ApplyQueue(r.Ctx, "q", control.QueueSpec{Replicas: 3}) != nil && r.Ctx.Err() == nil {
			}
			met := func(c faultfs.Call) bool { return c.Op == m.Op && strings.Contains(c.Path, strings.Trim(m.Path, "*")) }
			for i, d := range disks {
				r.Until("the call has failed", func() bool { return slices.ContainsFunc(d.Trace()[before[i]:], met) })
			}
			group := strconv.FormatUint(r.Any().Registry().Queues[1].Metadata.UID, 10)
			for i, d := range disks {
				r.Stop(i)
				d.Heal()
				_, noted := os.Stat(filepath.Join(r.Configs[i].Dir, "begun"))
				if _, err := os.Stat(filepath.Join(r.Configs[i].Dir, "groups", group)); err != nil && noted == nil {
					t.Fatalf("node %d has noted a replica as begun that never was: %v", i+1, err)
				}
			}
			r.StartAll()
			for i, n := range r.Nodes {
				r.Check(n.AwaitQueue(r.Ctx, "q"))
				if _, err := os.Stat(filepath.Join(r.Configs[i].Dir, "begun")); err != nil {
					t.Errorf("node %d takes part and has not noted it: %v", i+1, err)
				}
			}
		})
	}
}
