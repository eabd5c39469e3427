package raftstore

import (
	"fmt"
	"testing"
)

// loadedRig has one group that appends at every tick, and others that have had one message each.
type loadedRig struct {
	*rig
	load *kv
	idle []*kv
}

func newLoadedRig(t *testing.T, idle int) *loadedRig {
	r := &loadedRig{rig: newRig(t), load: newKV(t, "load")}
	r.open(1, r.load)
	for g := range GroupID(idle) {
		m := newKV(t, fmt.Sprint("g", g))
		r.open(g+2, m)
		r.idle = append(r.idle, m)
	}
	for _, m := range r.idle {
		m.must(put("k", "v"))
	}
	r.settle()
	return r
}

func (r *loadedRig) passUnderLoad(ticks int) {
	for range ticks {
		r.load.must(note("x"))
		r.pass(1)
	}
}

// unparked counts the idle groups that have not made their idle writes.
func (r *loadedRig) unparked() (n int) {
	for _, g := range r.host.openGroups() {
		if g.id != 1 && (!g.parking.parked || g.log.CheckpointDue()) {
			n++
		}
	}
	return n
}

func TestFewIdleLogsParkAtOnceUnderLoad(t *testing.T) {
	r := newLoadedRig(t, idleLogsBurst)
	r.passUnderLoad(defaultParkTicks + 10)
	if n := r.unparked(); n != 0 {
		t.Errorf("%d logs have not parked", n)
	}
}

func TestIdleWritesYieldToAppends(t *testing.T) {
	const logs, ticks = 200, 90
	r := newLoadedRig(t, logs)
	r.passUnderLoad(ticks)
	if parked := logs - r.unparked(); parked <= idleLogsBurst || parked > idleLogsBurst+ticks/idleLogTicks {
		t.Errorf("%d logs have parked in %d ticks", parked, ticks)
	}
	r.pass(loadTicks + logs/idleLogsBurst + 20)
	if n := r.unparked(); n != 0 {
		t.Errorf("%d logs have not parked after the load", n)
	}
}

// The node's load does not move a log's deadline.
func TestIdleLogsParkByTheirDeadline(t *testing.T) {
	r := newLoadedRig(t, 3)
	starve := func(ticks int) {
		for range ticks {
			r.host.idle.spent.Store(idleLogsBurst + 1)
			r.passUnderLoad(1)
		}
	}
	starve(parkDeadlineTicks / 2)
	if n := r.unparked(); n != len(r.idle) {
		t.Fatalf("only %d logs wait for the budget", n)
	}
	starve(parkDeadlineTicks/2 + defaultParkTicks + 10)
	if n := r.unparked(); n != 0 {
		t.Errorf("%d logs have not parked by their deadline", n)
	}
}

// A replica without budget leaves its commit index to the park.
func TestCommitIndexWaitsForTheBudget(t *testing.T) {
	c, lead := threeNodes(t, 73)
	c.tick(3 * defaultParkTicks)
	tickWithout := func(ticks int) {
		for range ticks {
			lead.host.idle.appended(lead.host.clock.Load())
			lead.host.idle.spent.Store(idleLogsBurst + 1)
			c.tick(1)
		}
	}
	tickWithout(1)
	lead.kvs[1].must(put("k", "v"))
	c.settle()
	tickWithout(3 * defaultParkTicks)
	log, committed := c.group(lead, 1).log, lead.kvs[1].now().Committed
	if got := log.CommitIndex(); got != committed-1 {
		t.Errorf("without budget, the log has commit index %d after entry %d", got, committed)
	}
	c.tick(loadTicks + 10)
	if got := log.CommitIndex(); got != committed || log.FlushedEnd() != log.End() {
		t.Errorf("the idle log has commit index %d after entry %d, and is flushed to %v of %v", got, committed,
			log.FlushedEnd(), log.End())
	}
}

// Replicas that wait for their turn have no deadline, and all park once the budget allows that.
func TestWaitingReplicasGetNoTicks(t *testing.T) {
	c := newCrowd(t, 3, 8*idleLogsBurst, false)
	n := c.nodes[0]
	starve := func(ticks int) {
		for range ticks {
			n.host.idle.appended(n.host.clock.Load())
			n.host.idle.spent.Store(idleLogsBurst + 1)
			c.tick(1)
		}
	}
	count := func(is func(*replica) bool) (found GroupID) {
		for g := range c.groups {
			if is(c.group(n, g+1)) {
				found++
			}
		}
		return found
	}
	starve(3 * defaultParkTicks)
	for g := range c.groups {
		c.leads(g + 1).kvs[g+1].must(note("again"))
	}
	starve(4 * defaultParkTicks)
	parked := func(r *replica) bool { return r.parking.parked }
	if timed := withDeadline(n.host); count(parked) > 0 || timed > 0 {
		t.Errorf("without budget, %d replicas have parked, and %d have a deadline", count(parked), timed)
	}
	if c.tick(loadTicks + 4*defaultParkTicks); count(parked) != c.groups {
		t.Errorf("%d replicas have parked", count(parked))
	}
}

// Turns go to the logs that have been idle for longest. One that gets a message waits anew.
func TestLongestIdleLogParksFirst(t *testing.T) {
	r := newLoadedRig(t, 0)
	pass := func(ticks int, turns int32) {
		for range ticks {
			r.host.idle.spent.Store(idleLogsBurst + 1)
			r.passUnderLoad(1)
		}
		r.host.idle.spent.Store(idleLogsBurst - turns)
		r.host.shardOf(1).parks.grant(r.host.shardOf(1))
	}
	for i := range 3 {
		m := newKV(t, fmt.Sprint("g", i))
		r.open(GroupID(1+(i+1)*len(r.host.shards)), m)
		r.idle = append(r.idle, m)
		m.must(put("k", "v"))
		pass(2*defaultParkTicks, 0)
	}
	r.idle[0].must(put("again", "v"))
	pass(2*defaultParkTicks, 1)
	pass(defaultParkTicks, 0)
	for i, m := range r.idle {
		if parked := m.group.Status().Parked; parked != (i == 1) {
			t.Errorf("log %d: parked %v", i, parked)
		}
	}
}

// Cancelled checkpoints do not delay the next one.
func TestCancelledCheckpointIsNotCounted(t *testing.T) {
	var c checkpointTimer
	var spread checkpointSpread
	for now := int64(1); now < 10*checkpointBurst; now += 2 {
		if c.schedule(now, &spread); !c.reached(now + 1) {
			t.Fatalf("at tick %d the checkpoint is due at %d", now, c.due)
		}
		if c.cancel(); c.reached(now + 1) {
			t.Fatal("a cancelled checkpoint is due")
		}
	}
}

func TestBacklogOfCheckpointsIsSlowAndBounded(t *testing.T) {
	var spread checkpointSpread
	perTick := map[int64]int{}
	for range 5000 {
		perTick[spread.next(0)]++
	}
	if early, late := perTick[1], perTick[100]; early != 16 || late != 4 {
		t.Errorf("%d checkpoints in the first tick, and %d in a late one", early, late)
	}
	for range 100_000 {
		if due := spread.next(0); due < 1 || due > checkpointWaitTicks {
			t.Fatalf("a checkpoint is due at tick %d", due)
		}
	}
}
