package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/raft/v3"

	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

// needsSnapshot returns a group of three whose third member is down and needs entries that the leader has compacted.
// The live bodies are two small ones, one of the largest inline size and a large one.
func needsSnapshot(t *testing.T, seed uint64) (c *cluster, lead, gone *node) {
	t.Helper()
	return needsSnapshotWith(t, seed, HostOptions{Shards: 1, SnapshotBytes: 300_000})
}

func needsSnapshotWith(t *testing.T, seed uint64, o HostOptions) (c *cluster, lead, gone *node) {
	t.Helper()
	c = newClusterWith(t, 3, seed, o)
	c.openAll(1, 3)
	lead = c.leader(1)
	c.tick(4)
	gone = c.rest(lead)[1]
	m := lead.kvs[1]
	m.must(put("old", "here before"), put("settled", "later"))
	c.settle()
	c.tick(4)
	c.crash(gone, false, memfs.KeepAll)
	m.must(put("small", "s"), put("inline", strings.Repeat("i", segment.InlineMax)), del("settled"))
	c.settle()
	m.must(Item{Command: []byte("plarge"), HasBody: true, Large: writeBody(t, m.group, largeBody())})
	c.settle()
	c.trimmed(lead, m.lastI)
	return c, lead, gone
}

func largeBody() []byte { return bytes.Repeat([]byte("0123456789"), 30_000) }

// isUp fails unless a node has all that the leader has, bodies included.
func (c *cluster) isUp(lead, n *node) {
	c.t.Helper()
	c.tick(4)
	for key, want := range map[string]string{
		"old": "here before", "small": "s", "inline": strings.Repeat("i", segment.InlineMax), "large": string(largeBody()),
	} {
		if got := n.kvs[1].read(key); got != want {
			c.t.Errorf("node %d: %s has %d bytes", n.id, key, len(got))
		}
	}
	c.same(1, true)
	c.bodies(1)
	if len(lead.kvs[1].state) != len(n.kvs[1].state) {
		c.t.Errorf("node %d holds %d keys, the leader %d", n.id, len(n.kvs[1].state), len(lead.kvs[1].state))
	}
}

// leftovers lists the files that aborted transfers have left on a node.
func (n *node) leftovers() (list []string) {
	for _, f := range n.disk.Files() {
		if strings.HasSuffix(f, ".tmp") {
			list = append(list, f)
		}
	}
	return list
}

// A follower that needs compacted entries catches up with a snapshot and its live bodies. It reuses the bodies in its
// own log, and counts towards Marks.Held again.
func TestInstall(t *testing.T) {
	c, lead, gone := needsSnapshot(t, 31)
	c.start(gone)
	m := c.open(gone, 1, nil)
	c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
	if gone.told(SnapshotInstalled) != 1 || gone.told(SnapshotRefused) != 0 {
		t.Errorf("installed %d, refused %d", gone.told(SnapshotInstalled), gone.told(SnapshotRefused))
	}
	c.isUp(lead, gone)
	tag := lead.kvs[1].must(put("after", "x"))
	c.settle()
	i := lead.kvs[1].appended(tag)
	c.until("it counts", func() bool { return lead.heldBy(i) == 3 })
	// Its copy is complete: it can serve with only the other follower.
	c.crash(lead, true, memfs.KeepNone)
	other := c.rest(lead)[0]
	next := c.leader(1)
	next.kvs[1].must(put("later", "y"))
	c.settle()
	c.tick(4)
	for _, n := range []*node{gone, other} {
		if n.kvs[1].read("later") != "y" || n.kvs[1].read("large") != string(largeBody()) {
			t.Errorf("node %d lacks something", n.id)
		}
	}
	if list := gone.leftovers(); len(list) > 0 {
		t.Errorf("leftover files: %v", list)
	}
	c.stops()
}

// A new replica gets the configuration and the machine, empty or not, from a snapshot, and then the later entries.
func TestInstallJoins(t *testing.T) {
	for _, trim := range []bool{false, true} {
		t.Run(fmt.Sprint("trimmed ", trim), func(t *testing.T) {
			c := newClusterWith(t, 4, 32, HostOptions{Shards: 1, SnapshotBytes: 300_000})
			c.openAll(1, 3)
			lead := c.leader(1)
			m := lead.kvs[1]
			m.must(put("k", "v"))
			c.settle()
			if trim {
				c.trimmed(lead, m.lastI)
			}
			fresh := c.node(4)
			joined := c.open(fresh, 1, &Genesis{})
			learner := Member{Replica: 14, Node: 4, Learner: true}
			if err := m.group.Reconfigure(Change{Members: append(members(3), learner)}); err != nil {
				t.Fatal(err)
			}
			c.until("it is up", func() bool { return joined.lastI == m.lastI && joined.lastI > 100 })
			if joined.read("k") != "v" || fresh.told(SnapshotInstalled) != 1 {
				t.Fatal("not up by a snapshot")
			}
			c.tick(4)
			if joined.role != Learner {
				t.Errorf("role %v", joined.role)
			}
			c.same(1, true)
			c.stops()
		})
	}
}

// A snapshot stream that is cut at any point leaves the old state intact and no file. The leader sends it again.
func TestInstallCut(t *testing.T) {
	tier.Volume(t)
	whole := 0
	for at := 0; whole == 0 || at <= whole; at += max(whole/8, 1) {
		c, lead, gone := needsSnapshot(t, 33)
		cut := 0
		c.cutStream = func(s *nodeStream) int {
			if s.head[0] != byte(codec.SnapshotStream) {
				return -1
			}
			whole = max(whole, s.b.Len())
			if cut++; cut > 2 {
				return -1
			}
			return at
		}
		c.start(gone)
		m := c.open(gone, 1, nil)
		had := c.group(gone, 1).log.Last().Index
		for range 3 {
			c.tick(1)
			if cut <= 2 && (m.lastI > had || m.read("old") != "here before" || len(gone.leftovers()) > 0) {
				t.Fatalf("cut at %d: applied %d, left %v", at, m.lastI, gone.leftovers())
			}
		}
		c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
		if cut <= 2 && at < whole {
			t.Fatalf("cut at %d of %d: never cut", at, whole)
		}
		c.isUp(lead, gone)
		c.stops()
	}
}

// The node is killed, or loses power, at every step of an install. It restarts with the old state or the new one, and
// catches up in the end. WEIDA_TIER=soak tests every disk operation; the default tests a sample.
func TestInstallCrash(t *testing.T) {
	tier.Search(t)
	stride := tier.Size(t, 37, 7)
	if tier.IsSoak() {
		stride = 1
	}
	for _, power := range []bool{false, true} {
		died := true
		for n := 1; died; n += stride {
			died = installCrash(t, n, power)
			if t.Failed() {
				t.Fatalf("died before operation %d, power cut %v", n, power)
			}
		}
	}
}

func installCrash(t *testing.T, n int, power bool) (died bool) {
	c, lead, gone := needsSnapshot(t, 34)
	c.start(gone)
	m := c.open(gone, 1, nil)
	gone.fs.DieBefore(gone.fs.Ops() + n)
	for range 20 {
		c.tick(1)
		if died = gone.fs.Dead(); died || m.lastI == lead.kvs[1].lastI {
			break
		}
	}
	gone.fs.DieBefore(1 << 40)
	if died {
		keep := memfs.KeepNone
		if n%2 == 0 {
			keep = memfs.KeepRandom
		}
		c.crash(gone, power, keep)
		c.tick(2)
		c.start(gone)
		m = c.open(gone, 1, nil)
		if m.lastI < 101 {
			t.Errorf("it lost what it had: applied %d", m.lastI)
		}
	}
	c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
	c.isUp(lead, gone)
	if list := gone.leftovers(); len(list) > 0 {
		t.Errorf("leftover files: %v", list)
	}
	c.stops()
	return died
}

// A snapshot whose bodies cannot be flushed is never committed. The replica halts, and has its old state after a power
// cut.
func TestInstallFlush(t *testing.T) {
	failed := 0
	for k := range 6 {
		files, nth := []string{"*.seg", "*.body"}[k%2], 1+k/2
		c, lead, gone := needsSnapshot(t, 36)
		c.start(gone)
		m := c.open(gone, 1, nil)
		gone.fs.Fail(faultfs.Match{Op: faultfs.OpSync, Path: files}, nth, 1, syscall.EIO)
		c.until("it stops, or is up", func() bool { return m.halted != nil || m.lastI == lead.kvs[1].lastI })
		stopped := m.halted != nil && gone.told(SnapshotInstalled) == 0
		c.crash(gone, true, memfs.KeepNone)
		c.start(gone)
		m = c.open(gone, 1, nil)
		if stopped {
			failed++
			if m.lastI < 101 || m.lastI > 102 {
				t.Errorf("flush %d of %s failed: applied %d", nth, files, m.lastI)
			}
		}
		c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
		c.isUp(lead, gone)
		c.stops()
	}
	if failed < 2 {
		t.Errorf("%d flushes failed", failed)
	}
}

// A large body that is settled and deleted during the install of a snapshot that holds it is replaced by a tombstone.
func TestInstallTombstone(t *testing.T) {
	c, lead, gone := needsSnapshot(t, 38)
	c.cutStream = func(s *nodeStream) int {
		if s.head[0] == byte(codec.BodyStream) {
			return 0
		}
		return -1
	}
	c.start(gone)
	m := c.open(gone, 1, nil)
	c.until("the install begins", func() bool { return c.group(gone, 1).bodies.install != nil })
	in := c.group(gone, 1).bodies.install
	if len(in.pending) != 1 || !in.pending[0].Large {
		t.Fatalf("it does not wait for the large body: %+v", in)
	}
	lead.kvs[1].must(del("large"))
	c.settle() // frees enough space to trigger a snapshot
	if n := len(bodyFilesOf(lead)); n != 0 || c.group(lead, 1).log.First() > in.snapshot.Mark.Index {
		t.Fatalf("%d files of bodies, the log begins with %d", n, c.group(lead, 1).log.First())
	}
	c.cutStream = nil
	c.until("it is installed", func() bool { return gone.told(SnapshotInstalled) > 0 })
	if gone.told(SnapshotRefused) > 0 {
		t.Error("the first was given up")
	}
	c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
	c.tick(4)
	c.same(1, true)
	c.bodies(1)
	c.stops()
}

// An install whose bodies never arrive times out, and leaves the replica unchanged.
func TestInstallWaitsForBodies(t *testing.T) {
	c, lead, gone := needsSnapshot(t, 35)
	c.drop = c.without(codec.BodyFrame, gone.id)
	c.start(gone)
	m := c.open(gone, 1, nil)
	had := c.group(gone, 1).log.Last().Index
	c.until("it is given up", func() bool { return gone.told(SnapshotRefused) > 0 })
	if m.lastI > had || gone.told(SnapshotInstalled) > 0 || m.read("old") != "here before" {
		t.Fatalf("applied %d", m.lastI)
	}
	for _, e := range gone.events {
		if e.Kind == SnapshotRefused && !errors.Is(e.Err, errInstall) {
			t.Errorf("refused with %v", e.Err)
		}
	}
	c.drop = nil
	c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
	c.isUp(lead, gone)
	c.stops()
}

// A follower whose responses were lost restarts, and the leader sends it a snapshot that is no newer than its own. The
// follower reports its commit index. Otherwise the leader would send the snapshot forever.
func TestOlderSnapshotIsKnown(t *testing.T) {
	c := newClusterWith(t, 3, 77, HostOptions{Shards: 1, SnapshotBytes: 300_000})
	c.openAll(1, 3)
	lead := c.leader(1)
	c.tick(4)
	m, mute := lead.kvs[1], c.rest(lead)[1]
	c.drop = func(p *packet) bool { return p.kind == "raft" && p.from == mute.id && p.to == lead.id }
	m.must(note("begin"))
	c.settle()
	c.trimmed(lead, m.lastI)
	if at := mute.kvs[1].lastI; at+1 < c.group(lead, 1).log.First() {
		t.Fatalf("it has %d, and the leader's log begins at %d", at, c.group(lead, 1).log.First())
	}
	c.crash(mute, false, memfs.KeepAll)
	c.tick(2)
	c.drop = nil
	c.start(mute)
	c.open(mute, 1, nil)
	c.tick(60)
	m.must(note("on"))
	c.settle()
	c.tick(4)
	if c.group(lead, 1).raft.soft.RaftState == raft.StateLeader && mute.kvs[1].lastI < m.lastI {
		t.Errorf("it has %d, the leader %d", mute.kvs[1].lastI, m.lastI)
	}
	c.same(1, true)
}

// A round may run after the worker has committed a snapshot and before it has said so. The log must not switch to the
// snapshot in that round: Raft would take it for entries that it has, and panic at the next append.
func TestRoundBeforeTheInstallReportsItsEnd(t *testing.T) {
	c, lead, gone := needsSnapshot(t, 31)
	c.start(gone)
	m := c.open(gone, 1, nil)
	r := c.group(gone, 1)
	for i := 0; !r.bodies.committing(); i++ {
		if i == 100_000 {
			t.Fatal("no snapshot is committed")
		}
		for len(c.net) > 0 {
			c.deliver(0)
		}
		worked := false
		for _, n := range c.nodes {
			worked = n.host.Step() || worked
			worked = n.fl.Step() || worked
		}
		if !worked {
			lead.host.Tick()
		}
	}
	result := &r.bodies.install.result
	done, err := result.take()
	if !done {
		t.Fatal("the worker has not run")
	}
	gone.host.Step()
	result.err.Store(&err)
	r.handle.enqueue()
	lead.kvs[1].must(put("after", "x"))
	c.settle()
	c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
	c.isUp(lead, gone)
}
