//go:build full

package storage_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/cluster/dormant"
	"weida/broker/testhook"
	"weida/broker/tests/internal/rig"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// These tests are about the tails that a start trusts without reading them.

// killAll stops all nodes, and leaves their directories as a kill would have.
func (c idleCluster) killAll() {
	var copies []string
	for i := range c.Nodes {
		copies = append(copies, filepath.Join(c.T.TempDir(), "data"))
		rig.CopyDir(c.T, c.Configs[i].Dir, copies[i])
	}
	c.stopAll()
	for i, from := range copies {
		c.Check(os.RemoveAll(c.Configs[i].Dir))
		rig.CopyDir(c.T, from, c.Configs[i].Dir)
	}
}

func (c idleCluster) readTails() (files [][]byte) {
	for i := range c.Nodes {
		data, err := os.ReadFile(filepath.Join(c.Configs[i].Dir, dormant.TailsName))
		c.Check(err)
		files = append(files, data)
	}
	return files
}

func (c idleCluster) writeTails(files [][]byte) {
	for i, data := range files {
		c.Check(os.WriteFile(filepath.Join(c.Configs[i].Dir, dormant.TailsName), data, 0o600))
	}
}

// wantOpenAtStart starts each node alone, and checks that no summary has ever answered for q.
func (c idleCluster) wantOpenAtStart(uid uint64) {
	c.T.Helper()
	for i := range c.Nodes {
		c.Start(i)
		changes := rig.PartsOf(c.Nodes[i]).Cluster.DormantSet.Since(0).List
		if slices.ContainsFunc(changes, func(change dormant.Change) bool { return change.Summary.Group.ID == uid }) {
			c.T.Errorf("node %d has used the summary from before the last message", i+1)
		}
	}
}

func TestStartDoesNotWaitForClosedLogs(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d := rig.NewDisks(t, inprocess.AdminPort, closesSoon)
		c := withIdleQueues(d.Cluster)
		c.wantClosed("other", "q")
		for _, stop := range []func(){c.killAll, c.killAll, c.stopAll} {
			stop()
			before, dir := len(d.Files[0].Trace()), c.Configs[0].Dir
			c.startAll()
			calls := d.Files[0].Trace()[before:]
			recorded := slices.IndexFunc(calls, func(call faultfs.Call) bool {
				return call.Op == faultfs.OpCreate && call.Path == filepath.Join(dir, dormant.TailsName)
			})
			if recorded < 0 {
				t.Fatal("the start has recorded no tails")
			}
			for _, call := range calls[:recorded] {
				if call.Op == faultfs.OpOpen && strings.HasPrefix(call.Path, c.GroupDir(0, "q")+"/") {
					t.Errorf("the start has made the call %v", call)
				}
			}
			c.wantDormant("other", "q")
		}
		c.wantBodies("q", "the first of q")
	})
}

func TestStartTrustsNoTailFromBeforeAnOpening(t *testing.T) {
	t.Parallel()
	for name, after := range map[string]func(c idleCluster, closed [][]byte){
		"a kill": func(idleCluster, [][]byte) {},
		"a power cut that loses the withdrawal": func(c idleCluster, closed [][]byte) {
			for _, data := range closed {
				data[0] ^= 1 // the boot id
			}
			c.writeTails(closed)
		},
		"a start that has left the file alone": func(c idleCluster, closed [][]byte) {
			c.startAll()
			c.stopAll()
			c.writeTails(closed)
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c := newClosingCluster(t)
			c.wantClosed("other", "q")
			uid, closed := c.Queue("q").Metadata.UID, c.readTails()
			c.store("q", client.Message{Bytes: []byte("delayed"), Delay: 10 * time.Second})
			time.Sleep(200 * time.Millisecond)
			c.killAll()
			after(c, closed)
			c.wantOpenAtStart(uid)
			time.Sleep(11 * time.Second)
			c.wantBodies("q", "the first of q", "delayed")
		})
	}
}

func TestTrustedTailsAreCheckedAfterTheStart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		c.wantClosed("other", "q")
		dir, earlier := c.GroupDir(1, "q"), t.TempDir()
		rig.CopyDir(t, dir, earlier)
		c.store("q", client.Message{})
		c.wantClosed("other", "q")
		c.stopAll()
		c.Check(os.RemoveAll(dir))
		rig.CopyDir(t, earlier, dir)
		c.startAll()
		for began := time.Now(); rig.ReplicaOf(c.Nodes[1], "q") == nil; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > 10*time.Second {
				t.Fatal("the replica that was put back stays closed")
			}
		}
	})
}

// A replica whose files are gone must not count towards the majority that lets another node stop.
func TestUnreadTailsAreReported(t *testing.T) {
	t.Parallel()
	for name, trustFrom := range map[string]int{"few replicas": 0, "many replicas": 1} {
		virtual.Run(t, name, func(t *testing.T) {
			c := newClosingCluster(t)
			c.wantClosed("other", "q")
			uid := c.Queue("q").Metadata.UID
			segments, err := filepath.Glob(filepath.Join(c.GroupDir(1, "q"), "*.seg"))
			c.Check(err)
			c.Stop(1)
			for _, path := range segments {
				c.Check(os.Remove(path))
			}
			testhook.Of(&c.Configs[1]).TrustFrom = trustFrom
			c.Start(1)
			node := rig.PartsOf(c.Nodes[1]).Cluster
			closed, unread := node.Dormant(uid) != nil, node.Closed.Unchecked() > 0
			if closed != unread || unread != (trustFrom == 1) {
				t.Errorf("after the start, the replica is dormant: %v; logs are unread: %v", closed, unread)
			}
			c.Until("all logs are read", func() bool { return node.Closed.Unchecked() == 0 })
			c.awaitHealthy()
			c.wantBodies("q", "the first of q")
		})
	}
}
