package raftstore

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
)

// usedLately gives a quiescent group a message, and lets it quiesce again.
func (c *cluster) usedLately(lead *node) {
	lead.kvs[1].must(note("work"))
	c.settle()
	c.tick(quiesceTicks)
}

// silenceOf returns the ways in which a node falls silent while its links stay up. Each passes one tick.
func (c *cluster) silenceOf(lead *node) map[string]func() {
	tickOthers := func() {
		for _, n := range c.rest(lead) {
			n.host.Tick()
		}
		c.settleWithout(lead)
	}
	return map[string]func(){
		"paused": tickOthers,
		"stuck shard": func() {
			c.group(lead, 1).handle.enqueue()
			lead.host.Tick()
			tickOthers()
		},
		"cut off in one direction": func() {
			c.drop = func(p *packet) bool { return p.from == lead.id }
			c.tick(1)
		},
	}
}

// A quiescent group replaces a leader whose node is silent. One that is not in use waits twice as long.
func TestQuiescentLeaderFallsSilent(t *testing.T) {
	for _, how := range []string{"paused", "stuck shard", "cut off in one direction"} {
		for _, timeouts := range []int{1, idleSilenceTimeouts} {
			c, lead := quiescentCluster(t, 42)
			c.tick(inUseTimeouts * ElectionTicksDefault)
			if timeouts == 1 {
				c.usedLately(lead)
			}
			tick, ticks := c.silenceOf(lead)[how], 0
			for ; c.leads(1) == lead && ticks < 10*ElectionTicksDefault; ticks++ {
				tick()
			}
			want := timeouts * ElectionTicksDefault
			if ticks < want-HeartbeatTicksDefault || ticks > want+ElectionTicksDefault/3 {
				t.Errorf("%s: another node leads after %d ticks, want %d", how, ticks, want)
			}
		}
	}
}

// The clients of a leader that is cut off wait until it steps down.
func TestUnansweredLeaderStepsDown(t *testing.T) {
	c, lead := quiescentCluster(t, 44)
	c.usedLately(lead)
	c.drop = func(p *packet) bool { return p.from == lead.id || p.to == lead.id }
	lead.kvs[1].must(note("in doubt"))
	c.settle()
	ticks := 0
	for ; c.replication(lead).Leader.Node == lead.id && ticks < 10*ElectionTicksDefault; ticks++ {
		c.tick(1)
	}
	if ticks < ElectionTicksDefault || ticks > ElectionTicksDefault*3/2 {
		t.Errorf("it steps down after %d ticks", ticks)
	}
}

// Its followers still hear a leader that hears nobody, so their own timers begin only when it steps down.
func TestUnansweredLeaderNamesItsSuccessor(t *testing.T) {
	c, lead := quiescentCluster(t, 45)
	c.usedLately(lead)
	c.drop = func(p *packet) bool { return p.to == lead.id }
	lead.kvs[1].must(note("in doubt"))
	c.settle()
	c.tick(ElectionTicksDefault * 3 / 2)
	if next := c.leads(1); next == nil || next == lead {
		t.Error("no other node leads")
	}
}

// One follower alone does not depose a leader that it cannot hear, and follows it again afterwards.
func TestSilenceTowardsOneFollower(t *testing.T) {
	c, lead := quiescentCluster(t, 43)
	c.usedLately(lead)
	term, deaf := lead.kvs[1].now().Term, c.rest(lead)[0]
	c.drop = func(p *packet) bool { return p.from == lead.id && p.to == deaf.id }
	c.tick(5 * ElectionTicksDefault)
	c.drop = nil
	c.tick(3 * ElectionTicksDefault)
	for _, n := range c.nodes {
		if rep := c.replication(n); n.kvs[1].now().Term != term || rep.Leader.Node != lead.id || !rep.Quiesced {
			t.Errorf("node %d: term %d, %+v", n.id, n.kvs[1].now().Term, rep)
		}
	}
}

// A node of the previous release does not report the progress of its shards, and is not silent for that.
func TestNodeWithoutBeatsIsNotSilent(t *testing.T) {
	c := newCluster(t, 3, 44)
	c.drop = func(p *packet) bool {
		if p.kind == "beat" {
			state, err := codec.ParseBeats(p.data, func(GroupID, *raftpb.Message) {})
			p.data = codec.SetBeatDisk(p.data, state&^base.NodeAlive)
			return err != nil
		}
		return false
	}
	c.openAll(1, 3)
	lead := c.leader(1)
	term := lead.kvs[1].now().Term
	c.usedLately(lead)
	c.tick(5 * ElectionTicksDefault)
	if c.leads(1) != lead || lead.kvs[1].now().Term != term {
		t.Error("the group has elected")
	}
}

// A node that has been silent for long is still watched, because its other shards can take over groups meanwhile.
func TestSilenceIsAnnouncedAgain(t *testing.T) {
	c, lead := quiescentCluster(t, 45)
	for _, n := range c.rest(lead) {
		n.host.nodes.list[lead.id].aliveAt -= 10 * ElectionTicksDefault
	}
	tick := c.silenceOf(lead)["paused"]
	for range ElectionTicksDefault + 2 {
		tick()
	}
	if c.leads(1) == lead {
		t.Error("the silent node still leads")
	}
}

// The followers of a leader that halts while they are quiescent elect another, also if its announcement is lost.
func TestHaltedLeaderRepeatsItsAnnouncement(t *testing.T) {
	c, lead := quiescentCluster(t, 46)
	c.drop = func(p *packet) bool { return p.kind == "raft" }
	r := c.group(lead, 1)
	r.state.halt(errors.New("a flush has failed"))
	r.handle.enqueue()
	c.settle()
	c.drop = nil
	c.tick(3*ElectionTicksDefault + 2)
	if c.leads(1) == nil || c.leads(1) == lead {
		t.Error("no other node leads")
	}
	c.tick((stopRepeats + 1) * ElectionTicksDefault)
	if r.handle.timer.at != 0 {
		t.Error("the halted replica keeps a deadline")
	}
}
