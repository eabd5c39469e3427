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

// watchedCluster has three nodes with one shard each, and counts the heartbeats of its group.
type watchedCluster struct {
	*cluster
	lead  *node // of group 1
	beats int   // heartbeats of group 1
	puts  int
	lose  func(*packet) bool
}

func newWatchedCluster(t *testing.T, seed uint64) *watchedCluster {
	c := &watchedCluster{cluster: newClusterWith(t, 3, seed, HostOptions{Shards: 1})}
	c.openAll(1, 3)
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

// run lets ticks pass. The group appends in one of every so many ticks, or never if that is 0.
func (c *watchedCluster) run(ticks, every int) {
	for i := range ticks {
		if every != 0 && i%every == 0 {
			c.put()
		}
		c.tick(1)
	}
}

func (c *watchedCluster) put() {
	c.puts++
	c.lead.kvs[1].must(put(fmt.Sprint(c.puts), "x"))
	c.settle()
}

// carries reports whether a packet has a frame of group 1.
func carries(p *packet) bool {
	return slices.ContainsFunc(p.frames, func(f Frame) bool { return f.Group == 1 })
}

// Appends and quiesce frames replace all heartbeats, and nobody campaigns.
func TestNoHeartbeatsBetweenAppends(t *testing.T) {
	for _, every := range []int{1, 2, 3, 4, 20} {
		c := newWatchedCluster(t, 1)
		term := c.lead.kvs[1].now().Term
		c.run(60, every)
		if c.beats != 0 {
			t.Errorf("%d heartbeats with an append every %d ticks", c.beats, every)
		}
		for _, n := range c.nodes {
			if st := c.group(n, 1).Status(); st.Marks.Term != term || st.Replication.Leader.Node != c.lead.id {
				t.Errorf("node %d: term %d, %+v", n.id, st.Marks.Term, st.Replication)
			}
		}
	}
}

// When the appends end, the followers learn of the commit within two ticks, and every replica records it when it parks.
func TestFollowersLearnOfTheLastCommit(t *testing.T) {
	c := newWatchedCluster(t, 2)
	c.put()
	want := c.lead.kvs[1].now().Committed
	if got := c.group(c.lead, 1).log.CommitIndex(); got != want-1 {
		t.Errorf("the log has commit index %d right after entry %d", got, want)
	}
	c.tick(quiesceTicks)
	c.same(1, true)
	for _, n := range c.nodes {
		if !c.replication(n).Quiesced {
			t.Errorf("node %d is not quiescent", n.id)
		}
	}
	c.tick(defaultParkTicks + 1)
	for _, n := range c.nodes {
		if got := c.group(n, 1).log.CommitIndex(); got != want {
			t.Errorf("node %d recorded commit index %d, want %d", n.id, got, want)
		}
	}
}

// They learn of it at once if the leader stops, although no other leader can be elected.
func TestStoppingLeaderTellsItsCommitIndex(t *testing.T) {
	c := newWatchedCluster(t, 11)
	c.put()
	want := c.lead.kvs[1].now().Committed
	c.lose = func(p *packet) bool { return p.from != c.lead.id }
	c.group(c.lead, 1).beginStop()
	c.settle()
	for _, n := range c.rest(c.lead) {
		if got := n.kvs[1].now().Committed; got != want {
			t.Errorf("node %d has commit index %d, want %d", n.id, got, want)
		}
	}
}

// An append that is lost, and that no other follows, is sent again.
func TestLostAppendIsRepeated(t *testing.T) {
	c := newWatchedCluster(t, 3)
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
func TestWaitingMemberGetsHeartbeats(t *testing.T) {
	c := newWatchedCluster(t, 4)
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
func TestSilentLeaderIsReplaced(t *testing.T) {
	c := newWatchedCluster(t, 5)
	c.lose = func(p *packet) bool {
		return (p.from == c.lead.id || p.to == c.lead.id) && (p.kind == "beat" || carries(p))
	}
	c.put()
	c.run(2*ElectionTicksDefault+ElectionTicksDefault/3, 0)
	if role := c.lead.kvs[1].role; role == LeaderRole {
		t.Error("the silent leader still leads")
	}
	if c.leader(1) == c.lead {
		t.Error("no other node leads")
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
func TestHeartbeatOfAReadIsRepeated(t *testing.T) {
	c := newWatchedCluster(t, 8)
	c.lose = func(p *packet) bool { return p.kind == "raft" && carries(p) }
	answers := c.asked(c.lead)
	c.settle()
	c.lose = nil
	if c.run(2*HeartbeatTicksDefault+1, 1); len(*answers) != 1 || (*answers)[0] != nil {
		t.Errorf("confirmed: %v", *answers)
	}
}

// A message that takes its usual time costs no tick, and a group between two messages has no deadline but its park.
func TestMessagesCauseNoTicks(t *testing.T) {
	c := newWatchedCluster(t, 9)
	for range 3 * ElectionTicksDefault {
		c.put()
		c.tickAll()
		for _, n := range c.nodes {
			n.host.Step()
			if len(n.host.shards[0].groups) > 0 {
				t.Fatalf("a tick gives the group of node %d a round", n.id)
			}
		}
	}
	c.tick(quiesceTicks)
	for _, n := range c.nodes {
		if r := c.group(n, 1); r.timer.tickAt != 0 || r.handle.timer.at != r.parkAt() {
			t.Errorf("node %d: next tick %d, deadline %d", n.id, r.timer.tickAt, r.handle.timer.at)
		}
	}
}

// The pre-votes of one follower do not restart the election timer of the other.
func TestPreVotesDoNotDelayATimeout(t *testing.T) {
	c := newWatchedCluster(t, 10)
	c.put()
	asks, waits := c.group(c.rest(c.lead)[0], 1), c.group(c.rest(c.lead)[1], 1)
	c.isolate(c.lead, true)
	asks.raft.forgetLeader()
	asks.handle.enqueue()
	c.tick(2 * ElectionTicksDefault)
	if waits.raft.leader() == c.lead.self {
		t.Error("the follower still follows the silent leader")
	}
}
