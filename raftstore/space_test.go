package raftstore

import (
	"fmt"
	"strings"
	"testing"

	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

const (
	spaceLimitTicks = 20 * ticksPerSecond
	// emptyLogMax bounds the size of a log without live bodies: the active segment and a preallocated one.
	emptyLogMax = 2 * 64 << 10
)

// pass lets n ticks go by.
func (r *rig) pass(n int) {
	for range n {
		r.host.Tick()
		r.settle()
	}
}

// putBodies puts n bodies of one size under the keys k0, k1 and so on.
func putBodies(t *testing.T, m *kv, n, size int, settle func()) {
	t.Helper()
	body := strings.Repeat("x", size)
	for i := range n {
		it := put(fmt.Sprint("k", i), body)
		if size > segment.InlineMax {
			it.Inline, it.Large = nil, writeBody(t, m.group, []byte(body))
		}
		m.must(it)
		settle()
	}
}

// consume deletes the first n keys of putBodies in one entry.
func consume(m *kv, n int) {
	var items []Item
	for i := range n {
		items = append(items, del(fmt.Sprint("k", i)))
	}
	m.must(items...)
}

func wantSpace(t *testing.T, m *kv, most int64) {
	t.Helper()
	if st := m.group.Status().Store; st.PhysicalBytes > most {
		t.Errorf("%s: %+v, want at most %d bytes", m.name, st, most)
	}
}

// The space of settled bodies is back within 20 s although nothing more is appended, whatever their size, also if they
// fill less than a segment and if the node restarts in between.
func TestSpaceReturnsWhenIdle(t *testing.T) {
	for _, c := range []struct{ n, size int }{
		{60, 4 << 10}, {400, 4 << 10}, {5, segment.InlineMax}, {5, segment.InlineMax + 1}, {1, 300 << 10},
	} {
		for _, restartAt := range []int{-1, 0, spaceLimitTicks/4 + 1} {
			t.Run(fmt.Sprintf("%d of %d bytes, restart at tick %d", c.n, c.size, restartAt), func(t *testing.T) {
				r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1}}
				r.wal.SegmentBytes = 512 << 10
				r.boot()
				m := newKV(t, "a")
				r.open(1, m)
				putBodies(t, m, c.n, c.size, r.settle)
				consume(m, c.n)
				r.settle()
				if restartAt >= 0 {
					r.pass(restartAt)
					r.kill()
					m = newKV(t, "a again")
					r.open(1, m)
				}
				r.pass(spaceLimitTicks)
				wantSpace(t, m, emptyLogMax)
				if r.host.Tick(); r.host.Step() {
					t.Error("a tick is still work for the idle group")
				}
				r.stop()
			})
		}
	}
}

// A small gain waits while the disk is busy, unless space is getting scarce.
func TestSmallGainYieldsToABusyDisk(t *testing.T) {
	for name, c := range map[string]struct {
		bodies   int
		capacity int64
		waits    bool
	}{
		"a small gain": {60, 1 << 30, true}, "a large gain": {400, 1 << 30, false}, "little space": {60, 64 << 20, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.disk.SetCapacity(c.capacity)
			other, err := r.fs.Create("/other")
			if err != nil || other.Allocate(0, 50<<20) != nil {
				t.Fatal("the disk is not filled: ", err)
			}
			busyFor := func(ticks int) {
				for range ticks {
					for range 2 * busyFlushes / ticksPerSecond {
						_ = r.fl.Flush("other", other) // a failure leaves the disk idle
					}
					r.pass(1)
				}
			}
			m := newKV(t, "a")
			r.open(1, m)
			putBodies(t, m, c.bodies, 4<<10, r.settle)
			consume(m, c.bodies)
			busyFor(spaceLimitTicks)
			if waits := r.told(SnapshotTaken) == 0; waits != c.waits {
				t.Errorf("the pass waits: %t", waits)
			}
			r.pass(spaceYieldTicks + spaceLimitTicks)
			wantSpace(t, m, emptyLogMax)
		})
	}
}

// A trickle of new messages does not postpone the freeing of space, and none of them is lost.
func TestSpaceReturnsUnderTrickle(t *testing.T) {
	r := newRig(t)
	m := newKV(t, "a")
	r.open(1, m)
	m.must(put("old", "stays"))
	putBodies(t, m, 40, segment.InlineMax, r.settle)
	consume(m, 40)
	for i := range spaceLimitTicks {
		m.must(put("trickle", fmt.Sprint(i)))
		r.pass(1)
	}
	wantSpace(t, m, emptyLogMax)
	if m.read("old") != "stays" || m.read("trickle") != fmt.Sprint(spaceLimitTicks-1) {
		t.Error("a body differs")
	}
	if n := r.told(SnapshotTaken); n != 1 {
		t.Errorf("%d snapshots, want one", n)
	}
	r.stop()
}

// Groups that go idle together take turns at the host's one snapshot slot, faster than one a tick.
func TestSpaceReturnsInManyGroups(t *testing.T) {
	r := newRig(t)
	var all []*kv
	for g := range GroupID(20) {
		m := newKV(t, fmt.Sprint("g", g+1))
		r.open(g+1, m)
		putBodies(t, m, 3, segment.InlineMax, r.settle)
		consume(m, 3)
		all = append(all, m)
	}
	r.settle()
	r.pass(spaceLimitTicks/4 + 5)
	for _, m := range all {
		wantSpace(t, m, emptyLogMax)
	}
	r.stop()
}

// Every replica frees the space, including one that was down and installs a snapshot that no entry follows.
func TestSpaceReturnsOnEveryReplica(t *testing.T) {
	c := newCluster(t, 3, 1)
	c.openAll(1, 3)
	leader := c.leader(1)
	putBodies(t, leader.kvs[1], 300, 4<<10, c.settle)
	c.tick(2)
	away := c.nodes[int(leader.id)%3]
	c.crash(away, false, memfs.KeepAll)
	consume(leader.kvs[1], 300)
	c.tick(spaceLimitTicks)
	c.start(away)
	c.open(away, 1, genesis(3))
	c.tick(spaceLimitTicks)
	if away.told(SnapshotInstalled) != 1 {
		t.Errorf("the replica was not brought up by a snapshot: %+v", away.events)
	}
	for _, nd := range c.nodes {
		wantSpace(t, nd.kvs[1], emptyLogMax)
		c.crash(nd, true, memfs.KeepNone)
		c.start(nd)
		c.open(nd, 1, genesis(3))
		c.leader(1)
	}
	c.leader(1).kvs[1].must(put("after", "all"))
	c.tick(5)
	c.same(1, true)
	c.bodies(1)
}

// A group that goes idle after every message saves its flushed end, but not once for each message.
func TestCheckpointsAreLimited(t *testing.T) {
	r := newRig(t)
	m := newKV(t, "a")
	r.open(1, m)
	m.must(note("first"))
	r.settle()
	r.fs.Count(faultfs.OpRename)
	before := r.fs.Ops()
	if r.pass(2 * defaultParkTicks); r.fs.Ops()-before != 1 {
		t.Fatalf("%d manifests were saved when the group went idle, want one", r.fs.Ops()-before)
	}
	for range 30 { // for a minute
		m.must(note("x"))
		r.pass(2 * defaultParkTicks)
	}
	if n := r.fs.Ops() - before; n > 5 {
		t.Fatalf("%d manifests were saved for 31 messages", n)
	}
	r.pass(31 * ticksPerSecond)
	if log := m.group.(*owner).log; log.CheckpointDue() {
		t.Fatal("the last checkpoint was never taken")
	}
	r.stop()
}

const compactDiskMax = 8 * 512 << 10 // bytes of a group with segments of 512 KiB

// One old live body does not pin the settled bodies after it, because its segment is compacted. The same holds after a
// restart.
func TestOneOldBodyDoesNotKeepTheRest(t *testing.T) {
	r, m := snapRig(t)
	m.must(put("pinned", "old but alive"))
	for incarnation := 1; ; incarnation++ {
		churn(r, m, 200) // 12.5 MiB
		if st := m.group.Status().Store; st.PhysicalBytes > compactDiskMax {
			t.Errorf("run %d: %+v, want at most %d bytes", incarnation, st, compactDiskMax)
		}
		if m.read("pinned") != "old but alive" {
			t.Fatal("body differs")
		}
		if incarnation == 2 {
			break
		}
		r.kill()
		m = newKV(t, "a again")
		r.open(1, m)
	}
	r.stop()
}

// The same holds on every replica of a group, with a power cut on each in turn.
func TestOneOldBodyOnReplicas(t *testing.T) {
	tier.Volume(t)
	c := newClusterWith(t, 3, 1, HostOptions{Shards: 1, SnapshotBytes: 1 << 20})
	c.openAll(1, 3)
	c.leader(1).kvs[1].must(put("pinned", "old but alive"))
	body := strings.Repeat("x", segment.InlineMax)
	for _, nd := range c.nodes {
		for i := range 120 { // 7.5 MiB
			c.leader(1).kvs[1].must(put(fmt.Sprint("k", i%4), body))
			c.settle()
		}
		c.tick(4)
		c.crash(nd, true, memfs.KeepRandom)
		c.start(nd)
		c.open(nd, 1, genesis(3))
		c.leader(1)
		c.tick(20)
	}
	c.same(1, true)
	c.bodies(1)
	for _, nd := range c.nodes {
		if st := nd.kvs[1].group.Status().Store; st.PhysicalBytes > compactDiskMax {
			t.Errorf("node %d: %+v, want at most %d bytes", nd.id, st, compactDiskMax)
		}
		if nd.kvs[1].read("pinned") != "old but alive" {
			t.Errorf("node %d: the body differs", nd.id)
		}
		nd.rig.stop()
	}
}

// command stands for a poll, credit, a tick, an attach or a detach: it has no body and settles none.
var command = del(strings.Repeat("x", 8<<10))

// logMax bounds the size of a log with little live data that gets 80 KiB of commands a second.
const logMax = 4 << 20

// A log with little live data stays small under commands that settle nothing, with one replica and with three.
func TestCommandsDoNotGrowTheLog(t *testing.T) {
	tier.Search(t)
	for _, live := range []int{0, 1} {
		t.Run(fmt.Sprintf("owner, %d live", live), func(t *testing.T) {
			r := newRig(t)
			m := newKV(t, "a")
			r.open(1, m)
			putBodies(t, m, live, 100, r.settle)
			for i := 0; i < tier.Size(t, 40, 1000) && !t.Failed(); i++ {
				m.must(command)
				r.pass(1)
				wantSpace(t, m, logMax)
			}
			if live > 0 && len(m.read("k0")) != 100 {
				t.Error("the body differs")
			}
			if n := r.told(SnapshotTaken); n > 20 {
				t.Errorf("%d snapshots in 100 s", n)
			}
			r.stop()
		})
		t.Run(fmt.Sprintf("replicas, %d live", live), func(t *testing.T) {
			c := newCluster(t, 3, 1)
			c.openAll(1, 3)
			m := c.leader(1).kvs[1]
			putBodies(t, m, live, 100, c.settle)
			for i := 0; i < tier.Size(t, 40, 1000) && !t.Failed(); i++ {
				m.must(command)
				c.tick(1)
				for _, nd := range c.nodes {
					wantSpace(t, nd.kvs[1], logMax)
				}
			}
			c.tick(5)
			c.same(1, true)
			c.bodies(1)
		})
	}
}

// However fast the commands come, the log takes little more than SnapshotBytes.
func TestBurstOfCommandsIsTrimmed(t *testing.T) {
	tier.Search(t)
	r, m := snapRig(t)
	m.must(put("delayed", "stays"))
	for i := 0; i < tier.Size(t, 8, 50) && !t.Failed(); i++ {
		for range 32 { // 256 KiB
			m.must(command)
			r.settle()
		}
		r.pass(1)
		wantSpace(t, m, logMax)
	}
	r.stop()
}

// A log that holds only commands is trimmed after a start.
func TestCommandsAreTrimmedAfterAStart(t *testing.T) {
	r := newRig(t)
	m := newKV(t, "a")
	r.open(1, m)
	for range 100 {
		m.must(command)
		r.settle()
	}
	r.kill()
	m = newKV(t, "a again")
	r.open(1, m)
	r.pass(spaceLimitTicks)
	wantSpace(t, m, emptyLogMax)
	r.stop()
}

// Commands cause no snapshot of a backlog until that frees three times its size, however small its bodies are.
func TestBacklogIsLeftAlone(t *testing.T) {
	for _, size := range []int{1, 200} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1}}
			r.wal.SegmentBytes = 512 << 10
			r.boot()
			m := newKV(t, "a")
			r.open(1, m)
			for i := range 200 {
				items := make([]Item, 100)
				for j := range items {
					items[j] = put(fmt.Sprint(i, "-", j), strings.Repeat("x", size))
				}
				m.must(items...)
				r.pass(1)
			}
			m.must(del("0-0"))
			for range 200 {
				m.must(command)
				r.pass(3)
			}
			if n := r.told(SnapshotTaken); n != 0 {
				t.Errorf("%d snapshots of a backlog", n)
			}
			r.stop()
		})
	}
}

// A state without bodies, like that of the control group, is written again only when that frees as much as it takes.
func TestLargeStateWaitsForAsManyCommands(t *testing.T) {
	r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1}}
	r.wal.SegmentBytes = 512 << 10
	r.boot()
	m := newKV(t, "a") // its state has every command
	r.open(1, m)
	snapshotsAfter := func(commands int) int {
		before := r.told(SnapshotTaken)
		for range commands {
			m.must(del(strings.Repeat("x", 8<<10)))
			r.settle()
		}
		r.pass(spaceLimitTicks)
		return r.told(SnapshotTaken) - before
	}
	if n := snapshotsAfter(400); n != 1 {
		t.Fatalf("%d snapshots of the first state", n)
	}
	if n := snapshotsAfter(200); n != 0 {
		t.Errorf("%d snapshots to free half of the state's size", n)
	}
	if n := snapshotsAfter(300); n != 1 {
		t.Errorf("%d snapshots to free more than the state's size", n)
	}
	r.stop()
}
