package raftstore

import (
	"fmt"
	"syscall"
	"testing"

	"weida/fsync/faultfs"
	"weida/fsync/memfs"
)

// exhaust makes every call that needs a descriptor fail, until the file system is healed.
func (r *rig) exhaust() {
	for _, op := range []faultfs.Op{faultfs.OpOpen, faultfs.OpCreate, faultfs.OpOpenDir} {
		r.fs.Fail(faultfs.Match{Op: op}, 1, -1, syscall.EMFILE)
	}
}

// Proposals wait while there are no descriptors, and are written when there are some again. One group has no segment
// yet and the other is parked.
func TestOwnerWaitsForDescriptors(t *testing.T) {
	r := newRig(t)
	fresh, parked := newKV(t, "fresh"), newKV(t, "parked")
	r.open(1, fresh)
	r.open(2, parked)
	parked.must(put("k", "v"))
	r.pass(3 * defaultParkTicks)
	r.exhaust()
	tags := map[*kv]uint64{fresh: fresh.must(put("k", "w")), parked: parked.must(put("k", "w"))}
	r.pass(20)
	r.fs.Heal()
	r.pass(2)
	for m, tag := range tags {
		if i := m.appended(tag); m.halted != nil || m.now().Flushed != i || m.read("k") != "w" {
			t.Errorf("%s: halted with %v, marks %+v", m.name, m.halted, m.now())
		}
	}
	if n := r.told(Shortage); n < 1 || n > len(r.host.shards) {
		t.Errorf("the shortage was reported %d times", n)
	}
	r.stop()
}

// Replicas that cannot open a file during an election, or for an append, go on when they can.
func TestReplicasWaitForDescriptors(t *testing.T) {
	c := newCluster(t, 3, 1)
	c.openAll(1, 3)
	first := c.leader(1)
	first.kvs[1].must(put("k", "v"))
	c.tick(4 * defaultParkTicks)
	c.crash(first, false, memfs.KeepAll)
	for range 2 {
		for _, nd := range c.nodes {
			nd.exhaust()
		}
		if nd := c.leads(1); nd != nil {
			nd.kvs[1].must(put("k", "w"))
		}
		c.tick(4 * ElectionTicksDefault)
		for _, nd := range c.nodes {
			nd.fs.Heal()
		}
		c.leader(1)
		c.tick(4 * defaultParkTicks)
	}
	for _, nd := range c.nodes {
		if m := nd.kvs[1]; nd.up && (m.halted != nil || m.read("k") != "w") {
			t.Errorf("%s: halted with %v", m.name, m.halted)
		}
	}
}

// With more groups than the store may keep files open for, every group gets its turn, even if all append constantly.
func TestOpenFilesAreBounded(t *testing.T) {
	const limit, groups = 4, 30
	r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1}}
	r.wal.OpenFiles = limit
	r.boot()
	var all []*kv
	for run := range 2 {
		before := openFiles(r)
		all = nil
		for g := range GroupID(groups) {
			m := newKV(t, fmt.Sprint("g", g+1))
			r.open(g+1, m)
			all = append(all, m)
		}
		first := make(map[*kv]Index)
		for round := range 2 * groups {
			if n := openFiles(r) - before; n > limit {
				t.Fatalf("run %d, round %d: %d files are open, want at most %d", run, round, n, limit)
			}
			for _, m := range all {
				if round == 0 {
					first[m] = m.now().Flushed
				}
				m.must(put("k", fmt.Sprint(run, round)))
			}
			r.run()
			r.fl.Step()
		}
		for _, m := range all {
			if m.now().Flushed == first[m] {
				t.Errorf("run %d: %s had no turn", run, m.name)
			}
		}
		r.settle()
		for _, m := range all {
			if m.complete(); m.read("k") != fmt.Sprint(run, 2*groups-1) {
				t.Errorf("run %d: %s has lost a proposal", run, m.name)
			}
		}
		r.stop()
		r.kill()
	}
}
