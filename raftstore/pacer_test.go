package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

// PayloadBacklog implements Transport: the backlog is what the test has not delivered yet.
func (n *node) PayloadBacklog(to NodeID, _ int) (bytes int) {
	for _, p := range n.c.net {
		if p.kind == "payload" && p.from == n.id && p.to == to {
			bytes += packetBytes(&p)
		}
	}
	return bytes
}

func packetBytes(p *packet) (n int) {
	for _, f := range p.frames {
		n += len(f.Data) + frameOverhead
	}
	return n
}

// pacedLoad keeps the inboxes of node 1's groups filled, on a network whose payload streams have a limited rate.
type pacedLoad struct {
	*cluster
	lead       *node
	paused     *node // takes no steps and no ticks
	groups     int
	body       string
	perBatch   int
	left       int            // proposals still to make, per group
	rate       map[NodeID]int // payload bytes per step to a node
	credit     map[NodeID]int
	steps      int
	wants      map[NodeID]int // bodies that a node has requested
	bodiesTo   map[NodeID]int
	backlogMax int
}

// pacedSteps is the number of network steps in a tick.
const pacedSteps = 4

func newPacedLoad(t *testing.T, groups, size, bytesPerGroup int, o HostOptions) *pacedLoad {
	t.Helper()
	o.Shards, o.SnapshotBytes, o.ScrubOff = 1, 1<<30, true
	c := newClusterWith(t, 3, 41, o)
	for g := range groups {
		c.openAll(GroupID(g+1), 3)
	}
	for g := range groups {
		if c.leader(GroupID(g+1)) != c.node(1) {
			t.Fatalf("node 1 does not lead group %d", g+1)
		}
	}
	l := &pacedLoad{
		cluster: c, lead: c.node(1), groups: groups, body: strings.Repeat("b", size),
		perBatch: min(200, max(1, (32<<10)/(size+1))),
		rate:     map[NodeID]int{1: 1 << 20, 2: 512 << 10, 3: 512 << 10},
		credit:   map[NodeID]int{}, wants: map[NodeID]int{}, bodiesTo: map[NodeID]int{},
	}
	l.left = bytesPerGroup / (l.perBatch * (size + bodyCost))
	c.drop = func(p *packet) bool {
		for _, f := range p.frames {
			switch {
			case p.kind != "payload":
			case codec.PayloadKind(f.Data[0]) == codec.BodyFrame:
				l.bodiesTo[p.to]++
			case codec.PayloadKind(f.Data[0]) == codec.WantFrame:
				l.wants[p.from]++
			}
		}
		return false
	}
	return l
}

// fill proposes to every group, until the load is used up or the inboxes are full.
func (l *pacedLoad) fill() {
	for ; l.left > 0; l.left-- {
		for g := range l.groups {
			if st := l.lead.kvs[GroupID(g+1)].group.Status(); st.Inbox >= 4000/l.perBatch || st.Inbox >= 128 {
				return
			}
		}
		for g := range l.groups {
			items := make([]Item, l.perBatch)
			for i := range items {
				items[i] = put(fmt.Sprintf("%d-%d", l.left, i), l.body)
				items[i].Medium = len(l.body) > segment.InlineMax
			}
			l.lead.kvs[GroupID(g+1)].must(items...)
		}
	}
}

// step moves as many payload frames as the rates allow, and everything else until the nodes rest.
func (l *pacedLoad) step() {
	l.fill()
	for n, rate := range l.rate {
		l.credit[n] = min(l.credit[n], 0) + rate
	}
	for worked := true; worked; {
		worked = false
		for _, n := range l.nodes {
			if n.up && n != l.paused {
				worked = n.host.Step() || worked
				worked = n.fl.Step() || worked
			}
			l.backlogMax = max(l.backlogMax, l.lead.PayloadBacklog(n.id, 0))
		}
		for i := 0; i < len(l.net); {
			if l.move(i) {
				worked = true
			} else {
				i++
			}
		}
	}
	if l.steps++; l.steps%pacedSteps == 0 {
		for _, n := range l.nodes {
			if n.up && n != l.paused {
				n.host.Tick()
			}
		}
	}
}

// move delivers the i-th packet, or the part of it for which there is credit. It reports whether it delivered any.
func (l *pacedLoad) move(i int) bool {
	p := &l.net[i]
	if p.kind == "payload" {
		if l.credit[p.to] <= 0 {
			return false
		}
		if n := max(1, min(16, (1<<20)/len(p.frames[0].Data))); len(p.frames) > n {
			head := *p
			head.frames, p.frames = p.frames[:n], p.frames[n:]
			l.net = slices.Insert(l.net, i, head)
		}
		l.credit[l.net[i].to] -= packetBytes(&l.net[i])
	}
	l.deliver(i)
	return true
}

// run steps until the load is written on the given nodes, and returns the ticks that this took.
func (l *pacedLoad) run(nodes ...NodeID) (ticks int) {
	l.t.Helper()
	start := l.steps
	for l.step(); !l.written(nodes); l.step() {
		if l.steps-start > 200*pacedSteps {
			l.t.Fatalf("the load does not reach nodes %v", nodes)
		}
	}
	if l.backlogMax > 4<<20 {
		l.t.Errorf("%d bytes waited for one node, more than a transport holds", l.backlogMax)
	}
	return (l.steps - start) / pacedSteps
}

func (l *pacedLoad) written(nodes []NodeID) bool {
	for g := range l.groups {
		lead := l.lead.kvs[GroupID(g+1)]
		for _, n := range nodes {
			if lead.group.Status().Inbox > 0 || l.node(n).kvs[GroupID(g+1)].now().Written != lead.now().Written {
				return false
			}
		}
	}
	return l.left == 0
}

func (l *pacedLoad) noRequests(nodes ...NodeID) {
	l.t.Helper()
	for _, n := range nodes {
		if l.wants[n] > 0 {
			l.t.Errorf("node %d made %d requests for bodies", n, l.wants[n])
		}
	}
}

// Under a load that exceeds the links, healthy followers get every body unrequested.
func TestPacedFollowersRequestNothing(t *testing.T) {
	tier.Volume(t)
	for _, c := range []struct{ groups, size, bytes int }{
		{1, 0, 6 << 20},
		{1, 1000, 6 << 20},
		{1, 8000, 8 << 20},
		{1, segment.InlineMax, 8 << 20},
		{1, segment.MediumMax, 9 << 20},
		{12, 16 << 10, 1 << 20},
		{4, segment.MediumMax, 3 << 20},
	} {
		t.Run(fmt.Sprintf("%d groups, %d bytes", c.groups, c.size), func(t *testing.T) {
			l := newPacedLoad(t, c.groups, c.size, c.bytes, HostOptions{})
			want := l.left * l.perBatch * c.groups
			l.run(2, 3)
			if l.noRequests(2, 3); l.bodiesTo[2] != want || l.bodiesTo[3] != want {
				t.Errorf("bodies sent: %v, want %d to each follower", l.bodiesTo, want)
			}
			if l.tick(2); l.lead.host.windows.used.Load() != 0 {
				t.Errorf("%d bytes of the budget are used at rest", l.lead.host.windows.used.Load())
			}
		})
	}
}

// A follower whose shard is delayed holds all that was sent meanwhile, also with the smallest staging budget.
func TestPacingFitsStagingBudget(t *testing.T) {
	l := newPacedLoad(t, 3, 16<<10, 2<<20, HostOptions{RoomBytes: 1})
	l.fill()
	for l.lead.host.Step() || l.lead.fl.Step() {
	}
	l.run(2, 3)
	l.noRequests(2, 3)
}

// The leader waits for a follower that has half the speed of the other.
func TestSlowerFollowerStaysInSync(t *testing.T) {
	tier.Volume(t)
	for _, groups := range []int{1, 6} {
		l := newPacedLoad(t, groups, 32<<10, (16<<20)/groups, HostOptions{})
		l.rate[3] = l.rate[2] / 2
		l.run(2, 3)
		l.noRequests(2, 3)
	}
}

// A follower that is dead, paused or much slower delays the load by a few ticks at most. It then catches up at the rate
// of its link, and gets bodies unrequested again.
func TestSlowMinorityIsLeftBehind(t *testing.T) {
	tier.Volume(t)
	const load, rate = 16 << 20, 512 << 10
	const linkTicks = load / (rate * pacedSteps)
	for _, c := range []struct {
		name                 string
		groups, rate, delays int
	}{
		{"dead", 1, 0, 1},
		{"paused", 1, 0, 4},
		{"paused", 8, 0, 4},
		{"slow", 1, rate / 16, 8},
		{"slow", 8, rate / 16, 8},
	} {
		t.Run(fmt.Sprintf("%s, %d groups", c.name, c.groups), func(t *testing.T) {
			l := newPacedLoad(t, c.groups, 32<<10, load/c.groups, HostOptions{})
			slow := l.node(3)
			if l.rate[3] = c.rate; c.name == "dead" {
				l.crash(slow, false, memfs.KeepAll)
			} else if c.name == "paused" {
				l.paused = slow
			}
			if ticks := l.run(2); ticks > linkTicks+c.delays {
				t.Errorf("the majority took %d ticks, its link needs %d", ticks, linkTicks)
			}
			if l.noRequests(2); !slow.up {
				l.start(slow)
				l.open(slow, 1, nil)
			}
			l.rate[3], l.paused = rate, nil
			if ticks := l.run(3); ticks > linkTicks+4 {
				t.Errorf("the follower caught up in %d ticks, its link needs %d", ticks, linkTicks)
			}
			l.left, l.wants[3] = 8, 0
			l.run(2, 3)
			l.noRequests(3)
			l.tick(6)
			l.same(1, true)
			l.bodies(1)
		})
	}
}

// Without acknowledgements a leader writes one window. The rest fills the inbox, and is refused when the leadership
// ends. Other groups and the next leader go on.
func TestLeaderChangeWhilePaced(t *testing.T) {
	l := newPacedLoad(t, 2, segment.InlineMax, 0, HostOptions{InboxBytes: 1 << 20})
	l.drop = func(p *packet) bool {
		p.frames = slices.DeleteFunc(p.frames, func(f Frame) bool { return f.Group == 1 })
		return false
	}
	m := l.lead.kvs[1]
	var tags []uint64
	for {
		tag, err := m.propose(put(fmt.Sprint(len(tags)), l.body))
		if errors.Is(err, ErrFull) {
			break
		} else if err != nil || len(tags) > 100 {
			t.Fatalf("after %d proposals: %v", len(tags), err)
		}
		tags = append(tags, tag)
		l.settle()
	}
	written := len(tags) - m.group.Status().Inbox
	if want := windowMax/(segment.InlineMax+bodyCost) + 1; written != want {
		t.Fatalf("%d bodies were written, want %d", written, want)
	}
	other := l.lead.kvs[2]
	tag := other.must(put("k", l.body))
	if l.settle(); other.lastI != other.appended(tag) {
		t.Fatal("another group of the shard is stalled")
	}
	l.drop = nil
	l.cut[[2]NodeID{1, 2}], l.cut[[2]NodeID{1, 3}] = true, true
	l.until("another node leads", func() bool { return l.leads(1) != nil && m.role != LeaderRole })
	for _, tag := range tags[written:] {
		var notLeader *NotLeaderError
		if out := m.answers[tag].outcome; out.Kind != Refused || !errors.As(out.Err, &notLeader) {
			t.Fatalf("a proposal that waited ended with %+v", out)
		}
	}
	if used := l.lead.host.windows.used.Load(); used != 0 {
		t.Errorf("the old leader still uses %d bytes of the budget", used)
	}
	clear(l.cut)
	l.lead, l.groups, l.left = l.leads(1), 1, 70
	l.rate[1] = l.rate[2]
	l.lead.host.o.InboxBytes = InboxBytesDefault
	l.run(1, 2, 3)
	l.tick(6)
	l.same(1, true)
}
