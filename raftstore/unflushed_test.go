package raftstore

import (
	"math/rand/v2"
	"slices"
	"testing"

	"weida/fsync/memfs"
	"weida/wal"
)

// proposeAs proposes one item as a written entry or an ordinary one, and returns the tag.
func proposeAs(m *kv, written bool, it Item) uint64 {
	m.t.Helper()
	m.nextTag++
	m.asked[m.nextTag] = true
	if err := m.group.Propose(&Batch{Tag: m.nextTag, Items: []Item{it}, Written: written}); err != nil {
		m.t.Fatal(err)
	}
	return m.nextTag
}

// runWithoutFlushes is settle without the flushers.
func runWithoutFlushes(c *cluster) {
	for worked := true; worked; {
		for worked = len(c.net) > 0; len(c.net) > 0; {
			c.deliver(0)
		}
		for _, n := range c.nodes {
			worked = n.up && n.host.Step() || worked
		}
	}
}

// flaggedGroup returns three replicas that have the unflushed flag and have flushed everything, and their leader.
func flaggedGroup(t *testing.T, o HostOptions) (*cluster, *kv) {
	o.Shards = 1
	c := newClusterWith(t, 3, 1, o)
	c.openAll(1, 3)
	m := c.leader(1).kvs[1]
	proposeAs(m, true, put("first", "body"))
	c.settle()
	wantFlags(c, true)
	return c, m
}

func wantFlags(c *cluster, set bool) {
	c.t.Helper()
	for _, n := range c.nodes {
		if got := c.group(n, 1).log.HardState().Unflushed; got != set {
			c.t.Fatalf("node %d: the unflushed flag is %v", n.id, got)
		}
	}
}

func wantFlushed(c *cluster, i Index, flushed bool) {
	c.t.Helper()
	for _, n := range c.nodes {
		if now := n.kvs[1].now(); now.Written < i || now.Flushed >= i != flushed {
			c.t.Fatalf("node %d: marks %+v for entry %d, want flushed %v", n.id, now, i, flushed)
		}
	}
}

func TestWrittenEntryIsHeldBeforeItsFlushAndFlushedInTime(t *testing.T) {
	c, m := flaggedGroup(t, HostOptions{FlushTicks: 4, ParkTicks: 1000})
	tag := proposeAs(m, true, put("a", "body"))
	c.settle()
	i := m.appended(tag)
	if now := m.now(); now.Applied != i || now.HeldBy(i) != 3 {
		t.Fatalf("marks %+v for entry %d", now, i)
	}
	wantFlushed(c, i, false)
	c.tick(4)
	wantFlushed(c, i, true)
}

func TestWrittenEntryWaitsForAnEarlierFlush(t *testing.T) {
	c, m := flaggedGroup(t, HostOptions{})
	before := m.now().Committed
	ordinary, written := proposeAs(m, false, put("a", "body")), proposeAs(m, true, put("b", "body"))
	runWithoutFlushes(c)
	if m.appended(ordinary) == m.appended(written) {
		t.Fatal("the batches share an entry")
	}
	if now := m.now(); now.Committed != before || now.Held[0] != before {
		t.Fatalf("marks %+v without a flush after entry %d", now, before)
	}
	c.settle()
	if now := m.now(); now.HeldBy(m.appended(written)) != 3 {
		t.Fatalf("marks %+v after the flush", now)
	}
}

// Whatever a replica has acknowledged must be flushed, or covered by a flag that survives the power cut.
func TestFlagIsDurableBeforeTheFirstEarlyAcknowledgement(t *testing.T) {
	silentLoss := func() bool {
		c := newCluster(t, 3, 1)
		c.openAll(1, 3)
		leader := c.leader(1)
		m := leader.kvs[1]
		tag := proposeAs(m, true, put("a", "body"))
		c.group(leader, 1).writer.hard.paused = true // as on a full disk
		leader.run()
		return m.now().Held[0] >= m.appended(tag) && m.now().Flushed < m.appended(tag) &&
			!c.group(leader, 1).log.HardState().Unflushed
	}
	if silentLoss() {
		t.Fatal("an entry is held with neither a flush nor the flag")
	}
	defer SwitchOff("flagFirst")()
	if !silentLoss() {
		t.Fatal("the test passes without the rule")
	}
}

func TestIdleGroupFlushesClearsItsFlagAndParks(t *testing.T) {
	c, m := flaggedGroup(t, HostOptions{FlushTicks: 1 << 20})
	tag := proposeAs(m, true, put("a", "body"))
	c.tick(60)
	wantFlushed(c, m.appended(tag), true)
	wantFlags(c, false)
	for _, n := range c.nodes {
		if r := c.group(n, 1); !r.parking.parked || r.handle.timer.at != 0 {
			t.Errorf("node %d: parked %v, deadline %d", n.id, r.parking.parked, r.handle.timer.at)
		}
	}
}

func TestFlagLingersForEntriesWithPauses(t *testing.T) {
	c, m := flaggedGroup(t, HostOptions{})
	c.tick(3 * defaultParkTicks)
	wantFlags(c, false)
	for range 2 {
		proposeAs(m, true, note("x"))
		c.tick(3 * defaultParkTicks)
		wantFlags(c, true)
	}
	c.tick(flagLingerTimes * defaultParkTicks)
	wantFlags(c, false)
	proposeAs(m, true, note("after a long pause"))
	c.tick(3 * defaultParkTicks)
	wantFlags(c, false)
}

func TestFlagIsClearedWhileOrdinaryEntriesGoOn(t *testing.T) {
	c, m := flaggedGroup(t, HostOptions{})
	for range 15 {
		proposeAs(m, false, note("x"))
		c.tick(1)
	}
	wantFlags(c, false)
}

// An entry arrives at each step of clearing the flag. It is never held unflushed without the flag.
func TestAppendRacesWithClearingTheFlag(t *testing.T) {
	for steps := range 6 {
		c, m := flaggedGroup(t, HostOptions{FlushTicks: 1 << 20})
		leader := c.leads(1)
		r := c.group(leader, 1)
		c.tick(defaultParkTicks)
		leader.host.Tick()
		for range steps {
			leader.host.Step()
		}
		tag := proposeAs(m, true, put("a", "body"))
		m.onMoved = func(now Marks) {
			if now.Held[0] > now.Flushed && (!r.log.HardState().Unflushed || r.writer.hard.flag.clearing) {
				t.Errorf("after %d steps: marks %+v without the flag", steps, now)
			}
		}
		c.settle()
		if now := m.now(); now.HeldBy(m.appended(tag)) != 3 {
			t.Errorf("after %d steps: marks %+v", steps, now)
		}
	}
}

func TestStalledBackgroundFlushMakesTheDiskSlow(t *testing.T) {
	c, m := flaggedGroup(t, HostOptions{ParkTicks: 1000})
	proposeAs(m, true, put("a", "body"))
	for range 80 {
		for _, n := range c.nodes {
			n.host.Tick()
		}
		runWithoutFlushes(c)
	}
	for _, n := range c.nodes {
		if state := n.host.Disk().State; state != DiskSlow {
			t.Errorf("node %d: the disk is %v", n.id, state)
		}
	}
}

// lossKV is a kv that notes the last entry before each data-loss event.
type lossKV struct {
	*kv
	after []Index
}

func (m *lossKV) Lost(after wal.Mark, _ Term) { m.after = append(m.after, after.Index) }

func TestOwnerReportsALossOnlyAfterAPowerCutUnderLoad(t *testing.T) {
	t.Parallel()
	cut := func(r *rig) { r.disk.PowerCut(memfs.KeepNone, rand.New(rand.NewPCG(1, 2))) }
	for name, test := range map[string]struct {
		ordinary bool
		end      func(*rig)
		want     []Index
	}{
		"power cut":        {end: cut, want: []Index{1}},
		"ordinary entries": {ordinary: true, end: cut},
		"kill":             {end: func(r *rig) { r.disk.Kill() }},
		"stop":             {end: func(r *rig) { r.stop(); cut(r) }},
		"idle": {end: func(r *rig) {
			for range 2 * defaultParkTicks {
				r.host.Tick()
				r.settle()
			}
			cut(r)
		}},
	} {
		r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1}}
		r.wal.Watermarks = r.disk.Memory()
		open := func() *lossKV {
			r.boot()
			m := &lossKV{kv: newKV(t, name)}
			if _, err := r.host.OpenOwner(1, m, OwnerOptions{Create: true}); err != nil {
				t.Fatal(err)
			}
			return m
		}
		m := open()
		proposeAs(m.kv, !test.ordinary, put("a", "flushed"))
		r.settle()
		tag := proposeAs(m.kv, !test.ordinary, put("b", "written"))
		r.run()
		m.appended(tag)
		test.end(r)
		for range 2 { // the event is replayed, and not raised again
			r.wal.Watermarks = r.disk.Memory()
			if m = open(); !slices.Equal(m.after, test.want) {
				t.Errorf("%s: losses after the entries %v, want %v", name, m.after, test.want)
			}
			if _, kept := m.state["b"]; !kept && test.want == nil && !test.ordinary {
				t.Errorf("%s: a confirmed entry is lost without an event", name)
			}
			cut(r)
		}
	}
}
