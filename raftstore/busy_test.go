package raftstore

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"weida/raftstore/internal/codec"
)

// busyCluster has three nodes with one shard each. Group 2 keeps the shards busy, and the tests watch group 1.
type busyCluster struct {
	*cluster
	lead  *node // of group 1
	beats int   // heartbeats of group 1
	puts  int
	lose  func(*packet) bool
}

func newBusyCluster(t *testing.T, seed uint64) *busyCluster {
	c := &busyCluster{cluster: newClusterWith(t, 3, seed, HostOptions{Shards: 1})}
	c.openAll(1, 3)
	c.openAll(2, 3)
	c.lead = c.leader(1)
	c.drop = func(p *packet) bool {
		if p.kind == "beat" {
			_, err := codec.ParseBeats(p.data, func(g GroupID, _ *raftpb.Message) {
				if g == 1 {
					c.beats++
				}
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		return c.lose != nil && c.lose(p)
	}
	c.run(8, 1)
	c.beats = 0
	return c
}

// run lets ticks pass under load. Group 1 appends in one of every so many ticks, or never if that is 0.
func (c *busyCluster) run(ticks, every int) {
	for i := range ticks {
		for range busyAppends + 1 {
			c.leader(2).kvs[2].must(note("load"))
			c.settle()
		}
		if every != 0 && i%every == 0 {
			c.put()
		}
		c.tick(1)
	}
}

func (c *busyCluster) put() {
	c.puts++
	c.lead.kvs[1].must(put(fmt.Sprint(c.puts), "x"))
	c.settle()
}

// carries reports whether a packet has a frame of group 1.
func carries(p *packet) bool {
	return slices.ContainsFunc(p.frames, func(f Frame) bool { return f.Group == 1 })
}

// A few appends a second replace all heartbeats, and nobody campaigns or quiesces.
func TestBusyShardSendsNoHeartbeatsBetweenAppends(t *testing.T) {
	c := newBusyCluster(t, 1)
	term := c.lead.kvs[1].now().Term
	c.run(40, 4)
	if c.beats != 0 {
		t.Errorf("%d heartbeats", c.beats)
	}
	for _, n := range c.nodes {
		if st := c.group(n, 1).Status(); st.Marks.Term != term || st.Replication.Quiesced ||
			st.Replication.Leader.Node != c.lead.id {
			t.Errorf("node %d: term %d, %+v", n.id, st.Marks.Term, st.Replication)
		}
	}
}

// When the appends end, the followers learn of the commit, every replica records it, and the group quiesces.
func TestBusyShardCatchesUpAfterTheLastAppend(t *testing.T) {
	c := newBusyCluster(t, 2)
	c.put()
	want := c.lead.kvs[1].now().Committed
	if got := c.group(c.lead, 1).log.CommitIndex(); got != want-1 {
		t.Errorf("the log has commit index %d right after entry %d", got, want)
	}
	c.run(ElectionTicksDefault/3+HeartbeatTicksDefault+1, 0)
	c.same(1, true)
	c.run(ElectionTicksDefault, 0)
	for _, n := range c.nodes {
		if got := c.group(n, 1).log.CommitIndex(); got != want {
			t.Errorf("node %d recorded commit index %d, want %d", n.id, got, want)
		}
		if !c.group(n, 1).Status().Replication.Quiesced {
			t.Errorf("node %d is not quiescent", n.id)
		}
	}
}

// A pause of two seconds does not park a group on a busy shard, but a longer one does.
func TestBusyShardParksLater(t *testing.T) {
	c := newBusyCluster(t, 7)
	c.put()
	r := c.group(c.lead, 1)
	if c.run(2*defaultParkTicks, 0); r.quiescer.parked {
		t.Error("parked after a short pause")
	}
	if c.run((busyParkTimes-1)*defaultParkTicks, 0); !r.quiescer.parked {
		t.Error("not parked after a long pause")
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

// An append that is lost, and that no other follows, is sent again.
func TestBusyShardRepeatsALostAppend(t *testing.T) {
	c := newBusyCluster(t, 3)
	c.lose = func(p *packet) bool { return p.kind == "raft" && carries(p) }
	before := c.lead.kvs[1].now().Committed
	c.put()
	c.lose = nil
	c.run(3*HeartbeatTicksDefault+1, 0)
	if got := c.lead.kvs[1].now().Committed; got != before+1 {
		t.Errorf("commit index %d, want %d", got, before+1)
	}
}

// A member whose appends wait for bodies gets heartbeats, and keeps its leader.
func TestBusyShardSendsHeartbeatsToAWaitingMember(t *testing.T) {
	c := newBusyCluster(t, 4)
	waits := c.rest(c.lead)[0]
	c.lose = func(p *packet) bool { return p.kind == "payload" && p.to == waits.id }
	for i := range 2*ElectionTicksDefault + 5 {
		c.run(1, 1)
		if m := waits.kvs[1]; m.role != Follower || m.leader.Node != c.lead.id {
			t.Fatalf("tick %d: the member is %v, of leader %d", i, m.role, m.leader.Node)
		}
	}
}

// A leader that nobody hears any more steps down, and the others elect a new one.
func TestBusyShardReplacesASilentLeader(t *testing.T) {
	c := newBusyCluster(t, 5)
	c.lose = func(p *packet) bool {
		return (p.from == c.lead.id || p.to == c.lead.id) && (p.kind == "beat" || carries(p))
	}
	c.run(2*ElectionTicksDefault+ElectionTicksDefault/3, 0)
	if role := c.lead.kvs[1].role; role == LeaderRole {
		t.Error("the silent leader still leads")
	}
	if c.leader(1) == c.lead {
		t.Error("no other node leads")
	}
}

// A follower's raft gets every tick since the last append, only later.
func TestWithheldTicksAreMadeUp(t *testing.T) {
	s := newTickSaver(&HostOptions{ElectionTicks: 15}, false)
	s.appended(100, true)
	var got []int
	for now := int64(101); now <= 107; now++ {
		got = append(got, s.followerTicks(1, now))
	}
	if want := []int{0, 0, 0, 0, 5, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("ticks %v, want %v", got, want)
	}
}

func TestShardLoad(t *testing.T) {
	var l shardLoad
	appends := func(clock int64, n int) bool {
		for range n {
			l.appended(clock)
		}
		return l.busy(clock)
	}
	if appends(1, 1000) || appends(2, busyAppends) || appends(3, busyAppends+1) {
		t.Error("busy after two ticks above the limit")
	}
	if !appends(4, busyAppends+1) || !l.busy(4+busyTicks) {
		t.Error("not busy after three")
	}
	if l.busy(5+busyTicks) || appends(5+busyTicks, 1000) {
		t.Error("busy after a pause")
	}
}

// Evidence is computed from the copy of raft's progress, so the copy must equal it under loss and changes of leader.
func TestProgressCopyEqualsRaft(t *testing.T) {
	c, _ := threeNodes(t, 6)
	packets, compared := 0, 0
	c.drop = func(*packet) bool { packets++; return packets%7 == 0 }
	for i := range 200 {
		lead := c.leader(1)
		if i%50 == 49 {
			c.isolate(lead, true)
			c.tick(3 * ElectionTicksDefault)
			c.isolate(lead, false)
			continue
		}
		lead.kvs[1].must(put(fmt.Sprint(i), "x"))
		c.tick(i % 2)
		c.settle()
		n := &c.group(lead, 1).raft
		var want []memberProgress
		n.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			want = append(want, memberProgress{ReplicaID(id), Index(pr.Match), pr.State})
		})
		if n.trackedValid {
			compared++
		}
		if got := n.progress(); !slices.Equal(got, want) {
			t.Fatalf("entry %d: the copy is %v, raft has %v", i, got, want)
		}
	}
	if compared < 100 {
		t.Errorf("the copy was in use only %d times", compared)
	}
}

// A read whose heartbeats are lost is confirmed by later ones, although appends would replace them.
func TestBusyShardRepeatsTheHeartbeatOfARead(t *testing.T) {
	c := newBusyCluster(t, 8)
	c.lose = func(p *packet) bool { return p.kind == "raft" && carries(p) }
	answers := c.asked(c.lead)
	c.settle()
	c.lose = nil
	if c.run(2*HeartbeatTicksDefault+1, 1); len(*answers) != 1 || (*answers)[0] != nil {
		t.Errorf("confirmed: %v", *answers)
	}
}

// The skipped ticks still count as the replica's time.
func TestBusyShardSkipsTicksBetweenAppends(t *testing.T) {
	const ticks = 12
	c := newBusyCluster(t, 9)
	for _, n := range c.nodes {
		r, skipped := c.group(n, 1), 0
		before := r.now + int64(r.handle.skipped)
		for range ticks {
			c.run(1, 1)
			skipped += r.handle.skipped
		}
		if passed := r.now + int64(r.handle.skipped) - before; passed != ticks || skipped < ticks/2 {
			t.Errorf("node %d: %d of %d ticks have passed, and %d were skipped", n.id, passed, ticks, skipped)
		}
	}
}

// Each of a hundred groups appends every two seconds, and none parks in between.
func TestManySparseGroupsMakeAShardBusy(t *testing.T) {
	const pause, inTick = 2 * defaultParkTicks, 5
	c := newClusterWith(t, 1, 10, HostOptions{Shards: 1})
	for g := GroupID(1); g <= pause*inTick; g++ {
		c.openAll(g, 1)
	}
	for i := range 3 * pause * inTick {
		g := GroupID(i%(pause*inTick) + 1)
		if i >= 2*pause*inTick && c.group(c.leader(g), g).quiescer.parked {
			t.Fatalf("group %d has parked", g)
		}
		c.leader(g).kvs[g].must(note("sparse"))
		if c.settle(); g%inTick == 0 {
			c.tick(1)
		}
	}
}
