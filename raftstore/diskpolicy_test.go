package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal"
)

// big is a body that does not fit on a full disk.
var big = strings.Repeat("x", 30<<10)

// keeps leaves less free space than the reserve.
func (n *node) keeps(t *testing.T) {
	t.Helper()
	n.disk.SetCapacity(n.disk.Used() + n.disk.Used()/30)
}

// publishes proposes messages at the current leader, and repeats them after a change of leader, as a client would. It
// returns how many were refused for lack of space.
func (c *cluster) publishes(g GroupID, prefix string, n int) (refused int) {
	c.t.Helper()
	for i := range n {
		for try := 0; ; try++ {
			if try == 200 {
				c.t.Fatalf("%s%d is not taken", prefix, i)
			}
			m := c.leader(g).kvs[g]
			tag, err := m.propose(put(fmt.Sprint(prefix, i), big))
			c.settle()
			if errors.Is(err, ErrDiskFull) {
				refused++
				c.tick(1)
				continue
			}
			if err != nil {
				c.tick(1)
				continue
			}
			for range 60 {
				if _, ok := m.answers[tag]; ok {
					break
				}
				c.tick(1)
			}
			a, ok := m.answers[tag]
			if !ok {
				c.t.Fatalf("%s%d has no answer", prefix, i)
			}
			if a.outcome.Kind == 0 {
				break
			}
			if errors.Is(a.outcome.Err, ErrDiskFull) {
				refused++
			}
			c.tick(1)
		}
	}
	return refused
}

// A leader whose disk is full transfers to a voter with free space. No publish is refused, and each is stored once.
// When space is freed, the old leader catches up.
func TestFullLeaderHandsOver(t *testing.T) {
	c, lead := threeNodes(t, 61)
	c.publishes(1, "before", 3)
	lead.disk.SetCapacity(lead.disk.Used())
	if n := c.publishes(1, "k", 20); n != 0 {
		t.Errorf("%d refused", n)
	}
	next := c.leader(1)
	if next == lead {
		t.Fatal("it still leads")
	}
	c.tick(2)
	if d := next.host.DiskOf(lead.id); d != DiskNoSpace || lead.host.DiskOf(lead.id) != DiskNoSpace {
		t.Errorf("the disk of node %d is %v to the others", lead.id, d)
	}
	// A transfer back to the full disk is refused.
	var refused *ChangeError
	err := next.kvs[1].group.Reconfigure(Change{TransferTo: replicaOn(lead.id)})
	if !errors.As(err, &refused) {
		t.Errorf("transfer to a full node: %v", err)
	}
	lead.disk.SetCapacity(0)
	c.tick(diskRefusedTicks + diskPollTicks + 5)
	if d := next.host.DiskOf(lead.id); d != 0 {
		t.Errorf("with free space the disk of node %d is %v", lead.id, d)
	}
	if err := next.kvs[1].group.Reconfigure(Change{TransferTo: replicaOn(lead.id)}); err != nil {
		t.Errorf("transfer to a node with free space: %v", err)
	}
	c.tick(5)
	if c.leads(1) != lead {
		t.Error("it does not lead again")
	}
	c.same(1, true)
	c.bodies(1)
}

// A quiescent leader on a full disk transfers too.
func TestFullLeaderOfAQuiescentGroup(t *testing.T) {
	c, lead := threeNodes(t, 62)
	c.publishes(1, "k", 3)
	for range 60 {
		c.tick(1)
	}
	if !lead.kvs[1].group.Status().Replication.Quiesced {
		t.Fatal("the group is not quiescent")
	}
	lead.disk.SetCapacity(lead.disk.Used())
	c.tick(2 * diskPollTicks)
	if c.leads(1) == lead {
		t.Error("it still leads")
	}
}

// A new leader that cannot even write the first entry of its term transfers too. Otherwise it would lead for ever and
// serve nothing.
func TestElectedOnAFullDisk(t *testing.T) {
	c, lead := threeNodes(t, 63)
	c.publishes(1, "k", 3)
	full, term := c.rest(lead)[0], lead.kvs[1].term
	full.fs.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: "*.seg"}, 1, 40, fsync.ErrDiskFull)
	if err := lead.kvs[1].group.Reconfigure(Change{TransferTo: replicaOn(full.id)}); err != nil {
		t.Fatal(err)
	}
	c.settle()
	if state := c.group(full, 1).raft.soft.RaftState; state != raft.StateLeader && full.told(DiskFull) == 0 {
		t.Fatalf("it was not elected: %v", state)
	}
	c.tick(5)
	if now := c.leads(1); now == nil || now == full || now.kvs[1].term <= term+1 {
		t.Fatal("nobody else leads")
	}
	c.publishes(1, "after", 3)
	c.tick(200)
	c.same(1, true)
}

// If all disks are full, the leader stays, refuses messages and takes commands. It takes messages again when space is
// freed.
func TestAllFull(t *testing.T) {
	c, lead := threeNodes(t, 64)
	c.publishes(1, "k", 3)
	for _, n := range append(c.rest(lead), lead) { // the leader last, so that it has no transferee
		n.keeps(t)
		c.tick(2 * diskPollTicks)
	}
	m := lead.kvs[1]
	term := m.term
	if _, err := m.propose(put("more", big)); !errors.Is(err, ErrDiskFull) {
		t.Errorf("a message on full disks: %v", err)
	}
	if _, err := m.group.NewBody(segment.InlineMax + 1); !errors.Is(err, ErrDiskFull) {
		t.Errorf("a large one: %v", err)
	}
	if st := m.group.Status(); !errors.Is(st.ReadOnly, ErrDiskFull) {
		t.Errorf("status: %v", st.ReadOnly)
	}
	for i := range 100 {
		tag := m.must(note(fmt.Sprint("settle", i)))
		c.settle()
		if now := m.now(); now.HeldBy(m.appended(tag)) != 3 {
			t.Fatalf("a command in the reserve: %+v", now)
		}
	}
	c.tick(100)
	if c.leads(1) != lead || m.term != term {
		t.Errorf("the leadership wandered: term %d after %d", m.term, term)
	}
	for _, n := range c.nodes {
		n.disk.SetCapacity(0)
	}
	c.tick(2 * diskPollTicks)
	tag := m.must(put("fits", big))
	c.settle()
	m.appended(tag)
	c.tick(4)
	if st := m.group.Status(); st.ReadOnly != nil {
		t.Errorf("status: %v", st.ReadOnly)
	}
	c.same(1, true)
}

// With two of three disks full, messages are refused until one of the two has free space.
func TestTwoFull(t *testing.T) {
	c, lead := threeNodes(t, 65)
	c.publishes(1, "k", 3)
	for _, n := range c.rest(lead) {
		n.keeps(t)
	}
	c.tick(2 * diskPollTicks)
	m := lead.kvs[1]
	if _, err := m.propose(put("more", big)); !errors.Is(err, ErrDiskFull) || c.leads(1) != lead {
		t.Errorf("a message with two full: %v", err)
	}
	tag := m.must(note("settle"))
	c.settle()
	if now := m.now(); now.HeldBy(m.appended(tag)) != 3 {
		t.Errorf("a command in the reserve: %+v", now)
	}
	c.rest(lead)[0].disk.SetCapacity(0)
	c.tick(2 * diskPollTicks)
	tag = m.must(put("fits", big))
	c.settle()
	if now := m.now(); now.HeldBy(m.appended(tag)) < 2 {
		t.Errorf("with free space on two: %+v", now)
	}
	c.rest(lead)[1].disk.SetCapacity(0)
	c.tick(diskRefusedTicks + 10)
	c.same(1, true)
	c.bodies(1)
}

// A leader that quiesced on a full disk takes messages as soon as space is freed, even while a refused write still
// makes it announce the disk as full.
func TestFreeSpaceWakesAQuiescentLeader(t *testing.T) {
	c := newCluster(t, 1, 67)
	c.openAll(1, 1)
	lead := c.leader(1)
	m := lead.kvs[1]
	c.publishes(1, "k", 3)
	c.tick(diskPollTicks - int(lead.host.clock.Load())%diskPollTicks) // the next tick polls the disk
	lead.disk.SetCapacity(lead.disk.Used())
	c.tick(1)
	for i := 0; lead.told(DiskFull) == 0; i++ {
		m.must(note(fmt.Sprint("settle", i)))
		c.settle()
	}
	for i := 0; !m.group.Status().Replication.Quiesced; i++ {
		if i > 30 {
			t.Fatal("the group is not quiescent")
		}
		c.tick(1)
	}
	if _, err := m.propose(put("more", big)); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("a message on a full disk: %v", err)
	}
	lead.disk.SetCapacity(0)
	c.tick(diskPollTicks)
	if d := lead.host.Disk(); d.State != DiskNoSpace || d.Space.Total != 0 {
		t.Fatalf("this is about a disk with free space that refused a write lately: %+v", d)
	}
	tag := m.must(put("fits", big))
	c.settle()
	m.appended(tag)
	if d := lead.host.Disk(); d.State != 0 {
		t.Errorf("the disk took a message, and is %v", d.State)
	}
}

// A leader on a slow disk transfers to a voter with a healthy one, and does not get the leadership back while it is
// slow. If all disks are slow, it stays.
func TestSlowLeaderHandsOver(t *testing.T) {
	for _, all := range []bool{false, true} {
		c, lead := threeNodes(t, 66)
		slow := func(n *node) bool { return all || n == lead }
		handed := -1
		for i := range 400 {
			c.tickAll()
			c.pump(func(n *node) bool { return !slow(n) || i%13 == 0 })
			if c.leads(1) != lead {
				handed = i
				break
			}
			if _, err := lead.kvs[1].propose(put(fmt.Sprint("k", i), "x")); err != nil && handed < 0 {
				t.Logf("tick %d: %v", i, err)
			}
			c.pump(func(n *node) bool { return !slow(n) })
		}
		if all != (handed < 0) {
			t.Errorf("all are slow: %v, handed over at tick %d", all, handed)
		}
		t.Logf("all are slow: %v, handed over at tick %d", all, handed)
		c.settle()
		c.tick(2)
		if d := c.leads(1).host.DiskOf(lead.id); d != DiskSlow {
			t.Errorf("the disk of node %d is %v to whoever leads", lead.id, d)
		}
		c.tick(diskRecoverTicks + 5)
		if d := c.leads(1).host.DiskOf(lead.id); d != 0 {
			t.Errorf("after it was well for long it is %v", d)
		}
		c.same(1, true)
	}
}

// Settling the messages on a full disk frees their space, although far less is written than a snapshot normally needs.
// Messages are then taken again without an operator.
func TestSettlesFreeSpace(t *testing.T) {
	r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1}, wal: wal.Options{SegmentBytes: 512 << 10}}
	r.boot()
	m := newKV(t, "a")
	r.open(1, m)
	const n = 60
	for i := range n {
		m.must(put(fmt.Sprint("k", i), big))
		r.settle()
	}
	tick := func(n int) {
		for range n {
			r.host.Tick()
			r.settle()
		}
	}
	r.disk.SetCapacity(r.disk.Used() + r.disk.Used()/30)
	tick(2 * diskPollTicks)
	if _, err := m.propose(put("more", big)); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("a message on a full disk: %v", err)
	}
	for i := range n {
		m.must(del(fmt.Sprint("k", i)))
	}
	tick(3 * diskPollTicks)
	tag, err := m.propose(put("fits", big))
	if err != nil {
		t.Fatalf("%d bytes of the disk are used: %v", r.disk.Used(), err)
	}
	r.settle()
	m.appended(tag)
	r.stop()
}

// A leader on a full disk repeats a transfer that failed. It takes no messages, so its group is idle. It must not
// quiesce first, because a quiescent replica gets no ticks.
func TestFullLeaderTriesAgain(t *testing.T) {
	c, lead := threeNodes(t, 62)
	c.publishes(1, "k", 3)
	c.tick(60)
	c.drop = func(p *packet) bool { return p.kind == "raft" && p.from == lead.id }
	lead.disk.SetCapacity(lead.disk.Used())
	c.until("it tries", c.group(lead, 1).raft.transferring)
	c.until("it gives up", func() bool { return !c.group(lead, 1).raft.transferring() })
	c.drop = nil
	c.tick(4 * ElectionTicksDefault)
	if now := c.leads(1); now == nil || now == lead {
		t.Error("nobody else leads")
	}
}

// A worker can find the disk low in the middle of a leader's round, after the leader has decided not to transfer. The
// leader must then transfer, and not refuse messages that the next leader can take.
func TestDiskTurnsLowInMidRound(t *testing.T) {
	c, lead := threeNodes(t, 61)
	c.publishes(1, "before", 3)
	r, ok := lead.kvs[1].group.(*replica)
	if !ok {
		t.Fatal("the group is not replicated")
	}
	r.disks.transferIfDegraded(r.now)
	lead.disk.SetCapacity(lead.disk.Used() + lead.disk.Used()/(2*DiskReserveShare))
	lead.host.disk.poll()
	if !lead.host.disk.isLow() {
		t.Fatal("the disk is not low")
	}
	r.disks.checkFreeSpace(r.now)
	if r.state.noSpaceErr != nil {
		t.Errorf("the leader refuses messages although both followers have space: %v", r.state.noSpaceErr)
	}
	if n := c.publishes(1, "after", 20); n != 0 {
		t.Errorf("%d messages were refused", n)
	}
	if c.leader(1) == lead {
		t.Error("the node with the low disk still leads")
	}
}

// slowTicks runs ticks in which a node's flushes end once per period, and the leader takes one proposal per tick. The
// nodes flush at different ticks. A node with period 0 never flushes.
func (c *cluster) slowTicks(ticks int, period func(*node) int) {
	for i := range ticks {
		if lead := c.leads(1); lead != nil {
			_, _ = lead.kvs[1].propose(note(fmt.Sprint(i))) // refused during a change of leader
		}
		c.tickAll()
		flushed := map[*node]bool{}
		c.pump(func(n *node) bool {
			due := period(n) > 0 && (i+int(n.id))%period(n) == 0 && !flushed[n]
			flushed[n] = true
			return due
		})
	}
}

// Every flush on every node takes longer than an election timeout. No node is a better leader, so the leader stays.
func TestLeaderStaysWhenAllDisksAreSlow(t *testing.T) {
	c, lead := threeNodes(t, 71)
	slow := func(*node) int { return ElectionTicksDefault + 5 }
	before := lead.kvs[1].now()
	c.slowTicks(400, slow)
	if now := lead.kvs[1].now(); now.Term != before.Term || now.Applied <= before.Applied {
		t.Errorf("term %d after %d, applied %d after %d", now.Term, before.Term, now.Applied, before.Applied)
	}

	// A disk that stops altogether is worse than a slow one.
	c.slowTicks(200, func(n *node) int {
		if n == lead {
			return 0
		}
		return slow(n)
	})
	if next := c.leads(1); next == nil || next == lead {
		t.Error("the leader whose flushes never end was not replaced")
	}
}

// The leader's flushes are just slow enough for DiskSlow, and those of the others are not. They are no better leaders.
func TestLeaderStaysWhenTheOtherDisksAreNearlyAsSlow(t *testing.T) {
	c, lead := threeNodes(t, 74)
	before := lead.kvs[1].now()
	c.slowTicks(400, func(n *node) int {
		if n == lead {
			return ElectionTicksDefault - 1
		}
		return ElectionTicksDefault * 2 / 3
	})
	for _, n := range c.nodes {
		if slow := n.host.DiskOf(n.id) == DiskSlow; slow != (n == lead) {
			t.Errorf("node %d is slow: %v; node %d has led", n.id, slow, lead.id)
		}
	}
	if now := lead.kvs[1].now(); now.Term != before.Term {
		t.Errorf("term %d after %d", now.Term, before.Term)
	}
}

// A leader with a damaged body transfers to a voter that is up. Raft refuses proposals during a transfer, so a transfer
// to a node that is down would stop the group for an election timeout.
func TestDamagedLeaderTransfersToLiveVoter(t *testing.T) {
	c, lead := threeNodes(t, 72)
	down, live := c.rest(lead)[0], c.rest(lead)[1]
	c.crash(down, false, memfs.KeepAll)
	c.settle()
	c.group(lead, 1).peers.transferToBest(c.group(lead, 1).now)
	c.tick(3)
	if c.leads(1) != live {
		t.Error("the voter that is up does not lead")
	}
}

func TestDiskPolicyChoosesTransferee(t *testing.T) {
	healthy, slow, full := transferee{2, 0}, transferee{2, DiskSlow}, transferee{2, DiskNoSpace}
	oneFree, twoFree := spaceCount{voters: 3, self: 1, free: 1, full: 1}, spaceCount{voters: 3, self: 1, free: 2}
	for _, c := range []struct {
		name        string
		own         leaderDisk
		space       spaceCount
		best, ahead transferee
		want        ReplicaID
	}{
		{"full, majority has space", leaderDisk{state: DiskNoSpace}, twoFree, healthy, transferee{}, 2},
		{"full, majority has none", leaderDisk{state: DiskNoSpace}, oneFree, healthy, transferee{}, 0},
		{"exhausted", leaderDisk{state: DiskNoSpace, exhausted: true}, oneFree, healthy, transferee{}, 2},
		{"slow", leaderDisk{state: DiskSlow}, oneFree, healthy, transferee{}, 2},
		{"all slow", leaderDisk{state: DiskSlow, stalled: true}, twoFree, slow, slow, 0},
		{"hung", leaderDisk{state: DiskSlow, stalled: true, hung: true}, twoFree, slow, slow, 2},
		{"stalled", leaderDisk{stalled: true}, twoFree, healthy, transferee{3, 0}, 3},
		{"hung, others full", leaderDisk{stalled: true, hung: true}, oneFree, full, full, 0},
	} {
		var p diskPolicy
		if got := p.choose(c.own, c.space, c.best, c.ahead, 100); got != c.want {
			t.Errorf("%s: chose %d, want %d", c.name, got, c.want)
		}
		if paused := !p.mayTransfer(true, 119, 10); paused != (c.want != 0) || !p.mayTransfer(true, 120, 10) {
			t.Errorf("%s: paused %v; only a transfer pauses, for two election timeouts", c.name, paused)
		}
	}
}

func TestDiskPolicyReportsOverdueEntries(t *testing.T) {
	var p diskPolicy
	p.setRefusal(1, spaceCount{voters: 3, self: 1, full: 2}.check())
	if !errors.Is(p.refusal(), ErrDiskFull) {
		t.Fatalf("two of three are full: %v", p.refusal())
	}
	got := []Index{p.overdue(5, 8, 0), p.overdue(5, 9, OverdueTicks-1), p.overdue(5, 9, OverdueTicks)}
	p.setRefusal(1, spaceCount{voters: 3, self: 1, free: 1, full: 1}.check())
	if got = append(got, p.overdue(5, 9, 3*OverdueTicks)); !slices.Equal(got, []Index{0, 0, 8, 0}) {
		t.Errorf("overdue: %v", got)
	}
}
