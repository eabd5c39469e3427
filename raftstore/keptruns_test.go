package raftstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/fixture"
	"weida/wal"
)

// runMachine keeps every body as a history. A command without a body cuts that many of the oldest.
type runMachine struct {
	BaseMachine
	t     *testing.T
	group Group
	runs  []fixture.Run
}

func (m *runMachine) Attach(g Group)              { m.group = g }
func (*runMachine) Appended(uint64, Term, Index)  {}
func (m *runMachine) Dropped(_ uint64, o Outcome) { m.t.Errorf("dropped: %v", o.Err) }
func (*runMachine) Moved(Marks)                   {}
func (*runMachine) Role(Role, Term, Leader)       {}
func (*runMachine) ListedBodies() (uint64, bool)  { return 0, true }

func (m *runMachine) Snapshot() BodySource {
	b, err := json.Marshal(m.runs)
	if err != nil {
		m.t.Error(err)
	}
	return fixture.Snapshot{State: b, Runs: append([]fixture.Run{}, m.runs...)}
}

func (m *runMachine) Restore(s Source) error {
	var b bytes.Buffer
	_, err := s.WriteTo(&b)
	return errors.Join(err, json.Unmarshal(b.Bytes(), &m.runs))
}

func (m *runMachine) Apply(_ Term, _ Index, items []Item) {
	for _, it := range items {
		if !it.HasBody {
			n, _ := strconv.ParseUint(string(it.Command), 10, 64)
			run := &m.runs[0]
			m.group.ReleaseRun(run.First, n)
			run.First.Seq, run.N = run.First.Seq+n, run.N-n
		} else if n := len(m.runs); n > 0 && m.runs[n-1].First.Term == it.Body.Ref.Term {
			if m.runs[n-1].N++; it.Body.Ref.Seq != m.runs[n-1].First.Seq+m.runs[n-1].N-1 {
				m.t.Fatalf("body %v does not continue the run", it.Body.Ref)
			}
		} else {
			m.runs = append(m.runs, fixture.Run{First: it.Body.Ref, N: 1})
		}
	}
}

// runGroup is three replicas of a runMachine. The first leads, and the third is the one that falls behind.
type runGroup struct {
	*cluster
	machines [3]*runMachine
	late     *node
	sent     int // bodies, to late
	allowed  int // of sent; later ones are lost
}

func newRunGroup(t *testing.T, o HostOptions) *runGroup {
	o.Shards, o.SnapshotBytes = 1, 64<<10
	g := &runGroup{cluster: newClusterWith(t, 3, 1, o), allowed: 1 << 30}
	g.late = g.nodes[2]
	g.drop = func(p *packet) bool {
		for _, one := range payloads(t, p) {
			if one.Kind == codec.BodyFrame && p.to == g.late.id {
				g.sent++
			}
		}
		return p.kind == "payload" && p.to == g.late.id && g.sent > g.allowed
	}
	for i := range g.nodes {
		g.openMachine(i)
	}
	g.until("the first leads", func() bool { return g.status(0).Role == LeaderRole })
	return g
}

func (g *runGroup) openMachine(i int) {
	n := g.nodes[i]
	g.machines[i] = &runMachine{t: g.t}
	if _, err := n.host.OpenReplica(1, g.machines[i], ReplicaOptions{Self: n.self, Genesis: genesis(3)}); err != nil {
		g.t.Fatal(err)
	}
}

func (g *runGroup) status(i int) Status { return g.machines[i].group.Status() }

func (g *runGroup) propose(items ...Item) {
	lead := g.machines[g.status(0).Replication.Leader.Node-1]
	if err := lead.group.Propose(&Batch{Tag: 1, Items: items}); err != nil {
		g.t.Fatal(err)
	}
	g.settle()
}

func (g *runGroup) publish(count, size int) {
	for range count / 100 {
		items := make([]Item, 100)
		for i := range items {
			items[i] = Item{HasBody: true, Inline: make([]byte, size)}
		}
		g.propose(items...)
	}
}

func (g *runGroup) cutOldest(n int) { g.propose(Item{Command: fmt.Append(nil, n)}) }

func (g *runGroup) leave() { g.crash(g.late, false, memfs.KeepAll) }

// comeBack starts the third node, and lets that many bodies reach it.
func (g *runGroup) comeBack(allowed int) {
	g.sent, g.allowed = 0, allowed
	g.start(g.late)
	g.openMachine(2)
	g.tick(5)
}

// awaitWhole waits until the third replica has caught up, and checks that it stores every body.
func (g *runGroup) awaitWhole() {
	g.t.Helper()
	g.allowed = 1 << 30
	g.until("it has caught up", func() bool { return g.status(2).Marks.Applied == g.status(0).Marks.Applied })
	for _, run := range g.machines[0].runs {
		for k, stored := uint64(0), false; run.N > 0; run.First.Seq, run.N = run.First.Seq+k, run.N-k {
			if k, stored = g.machines[2].group.(*replica).log.StoredRun(run.First, run.N); !stored {
				g.t.Fatalf("%d bodies from %v on are missing", k, run.First)
			}
		}
	}
}

func TestOnlyAFollowerFarBehindGetsASnapshot(t *testing.T) {
	for missed, snapshots := range map[int]int{500: 0, 3000: 1} {
		g := newRunGroup(t, HostOptions{})
		g.publish(3000, 1000)
		g.leave()
		g.publish(missed, 1000)
		g.comeBack(1 << 30)
		if g.awaitWhole(); g.late.told(SnapshotInstalled) != snapshots || g.sent > missed {
			t.Errorf("%d missed: %d snapshots and %d bodies", missed, g.late.told(SnapshotInstalled), g.sent)
		}
	}
}

func TestInterruptedInstallResumes(t *testing.T) {
	const count = 10_000
	for _, how := range []string{"timeout", "kill", "power cut"} {
		g := newRunGroup(t, HostOptions{})
		g.leave()
		g.publish(count, 1000)
		g.comeBack(count * 2 / 3)
		had := int(g.status(2).Store.LiveBodies)
		if how == "timeout" {
			g.until("it gives up", func() bool { return g.late.told(SnapshotRefused) > 0 })
			g.tick(2 * snapshotRefuseTicks) // its last requests expire
		} else {
			g.crash(g.late, how != "kill", memfs.KeepNone)
			g.comeBack(-1)
		}
		g.sent = 0
		if g.awaitWhole(); had < count/2 || g.sent > count-had+count/20 {
			t.Errorf("%s with %d of %d bodies: %d more were sent", how, had, count, g.sent)
		}
	}
}

func TestInterruptedInstallKeepsLargeBodies(t *testing.T) {
	c, lead, gone := needsSnapshot(t, 35)
	c.drop = c.without(codec.BodyFrame, gone.id)
	c.start(gone)
	c.open(gone, 1, nil)
	c.until("it has the file", func() bool { return len(bodyFilesOf(gone)) == 1 })
	c.crash(gone, false, memfs.KeepAll)
	c.drop, c.cutStream = nil, func(s *nodeStream) int {
		if s.head[0] == byte(codec.BodyStream) {
			t.Error("the large body is sent again")
		}
		return -1
	}
	c.start(gone)
	m := c.open(gone, 1, nil)
	c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
	c.isUp(lead, gone)
}

// The disk holds the history once, but not twice. A power cut in between leaves a state that lacks its cut bodies.
func TestInstallFirstFreesWhatWasCut(t *testing.T) {
	g := newRunGroup(t, HostOptions{})
	g.publish(8000, 1000)
	g.leave()
	g.cutOldest(7000)
	g.publish(7000, 1000)
	g.late.disk.SetCapacity(g.late.disk.Used() * 5 / 4)
	g.comeBack(3000)
	g.crash(g.late, true, memfs.KeepNone)
	g.comeBack(1 << 30)
	if g.awaitWhole(); g.late.told(SnapshotRefused) > 0 {
		t.Errorf("%+v", g.late.events)
	}
}

func TestOvertakenInstallBeginsAgain(t *testing.T) {
	const count = 80_000
	g := newRunGroup(t, HostOptions{})
	g.leave()
	g.publish(count, 8)
	g.comeBack(1000)
	g.cutOldest(count - 100)
	g.publish(1000, 1000)
	if g.awaitWhole(); g.late.told(SnapshotRefused) != 1 || g.late.told(SnapshotInstalled) != 1 {
		t.Errorf("%+v", g.late.events)
	}
}

// Neither the bodies that a replica has, nor those that it has fetched or still lacks, take memory during an install.
func TestLargeInstallTakesNoMemoryPerBody(t *testing.T) {
	tier.Volume(t)
	const count = 100_000
	g := newRunGroup(t, HostOptions{})
	g.publish(count, 8)
	g.leave()
	g.publish(count, 8)
	for _, allowed := range []int{count / 2, -1} {
		g.comeBack(allowed)
		var during, after runtime.MemStats
		st, r := g.status(2), g.machines[2].group.(*replica)
		runtime.GC()
		runtime.GC() // the second one frees the idle buffers of each sync.Pool
		runtime.ReadMemStats(&during)
		r.bodies.close()
		r.log.ReleaseAll()
		runtime.GC()
		runtime.ReadMemStats(&after)
		if held := int64(during.HeapAlloc - after.HeapAlloc); held > 3<<20 || st.Replication.InstallBodiesLeft == 0 ||
			st.Store.LiveBodies < count*4/3 || st.Store.LiveBodies > count*3/2 {
			t.Errorf("the install holds %d bytes: %+v", held, st.Store)
		}
		g.leave()
	}
	g.comeBack(1 << 30)
	g.awaitWhole()
}

// The cut frees less than 32 bytes for each body that stays, which would not pay for the snapshot of a backlog.
func TestCutFreesSpace(t *testing.T) {
	for _, full := range []bool{false, true} {
		g := newRunGroup(t, HostOptions{})
		g.publish(80_000, 8)
		g.tick(2 * spaceIdleTicks)
		var before []int64
		for _, n := range g.nodes {
			if before = append(before, n.disk.Used()); full {
				n.disk.SetCapacity(n.disk.Used() * 104 / 100)
			}
		}
		g.tick(2 * diskPollTicks)
		if state := g.nodes[0].host.Disk().State; (state == DiskNoSpace) != full {
			t.Fatalf("full %v: the disk's state is %v", full, state)
		}
		g.cutOldest(10_000)
		g.tick(2 * spaceIdleTicks)
		for i, n := range g.nodes {
			if freed := before[i] - n.disk.Used(); freed < 1<<20 || n.host.Disk().State != 0 {
				t.Errorf("full %v: node %d has freed %d bytes: %+v", full, n.id, freed, n.host.Disk())
			}
		}
	}
}

// The comparison of states has the same cost.
func TestHistoryAddsNothingToASnapshotsCost(t *testing.T) {
	s := snapshotter{machine: new(runMachine), grown: 16 << 20}
	stats := func() wal.Stats { return wal.Stats{Segments: 256, LiveBodies: 1e9} }
	if s.cost(1e9) != 0 || !s.due(1, 16<<20, false, stats) {
		t.Errorf("the cost is %d", s.cost(1e9))
	}
}

func TestDamagedFooterCopiesNothing(t *testing.T) {
	g := newRunGroup(t, HostOptions{ScrubEvery: 20, ScrubBytes: 1 << 30})
	g.publish(3000, 1000)
	const path = rigDir + "/groups/1/00000004.seg"
	want, err := g.late.disk.Bytes(path)
	end := int64(len(bytes.TrimRight(want, "\x00")))
	if err := errors.Join(err, g.late.disk.FlipBit(path, end-100, 1)); err != nil {
		t.Fatal(err)
	}
	g.until("it is repaired", func() bool { return g.status(2).Damage.Found > 0 && g.status(2).Damage.Open == 0 })
	if got, err := g.late.disk.Bytes(path); !bytes.Equal(got, want) {
		t.Errorf("the segment has changed: %v", err)
	}
}

// The owner's appends wait for several allocations.
func TestOwnersRefsFormOneRun(t *testing.T) {
	r, m := newRig(t), newKV(t, "a")
	r.open(1, m)
	for i := range 30 {
		m.must(put("k", textOf(i, 60_000)))
		if r.settle(); m.lastRef.Seq != uint64(i+1) || m.read("k") != textOf(i, 60_000) {
			t.Fatalf("body %d has the ref %v", i, m.lastRef)
		}
	}
}

// Installs stall, time out and lose power, while the leader publishes and cuts.
func TestInstallsOfAHistoryAtRandom(t *testing.T) {
	tier.Long(t)
	for seed := range uint64(30) {
		g, rng := newRunGroup(t, HostOptions{}), rand.New(rand.NewPCG(seed, 1))
		g.publish(1000, 2000)
		for range 25 {
			switch k := rng.IntN(6); {
			case k < 2:
				g.publish(100*rng.IntN(12), 2000)
			case k == 2:
				g.cutOldest(1 + rng.IntN(int(g.machines[0].runs[0].N)-1))
				g.publish(100, 2000)
			case !g.late.up:
				g.comeBack(rng.IntN(1500))
			case k == 3:
				g.sent = 0
				g.tick(rng.IntN(2 * installStallTicks))
			default:
				g.crash(g.late, k == 4, memfs.KeepRandom)
			}
		}
		if !g.late.up {
			g.comeBack(0)
		}
		g.awaitWhole()
		g.cutOldest(int(g.machines[0].runs[0].N))
		if g.tick(4 * spaceIdleTicks); g.status(2).Store.PayloadBytes > 1<<20 {
			t.Errorf("seed %d: an empty history takes %+v", seed, g.status(2).Store)
		}
	}
}

func TestBodiesFetchedInVainAreFreed(t *testing.T) {
	for _, how := range []string{"timeout", "kill"} {
		c, lead, gone := needsSnapshot(t, 35)
		m := lead.kvs[1]
		inline := m.state["inline"].Body
		last := writeBody(t, m.group, largeBody())
		m.must(Item{Command: []byte("plast"), HasBody: true, Large: last})
		c.settle()
		c.trimmed(lead, m.lastI)
		c.cutStream = func(s *nodeStream) int {
			if h, _ := codec.ParseStreamHead(s.head); h.Ref == last.Ref() {
				return 0
			}
			return -1
		}
		c.start(gone)
		c.open(gone, 1, nil)
		c.until("it has two bodies", func() bool { return len(bodyFilesOf(gone)) == 1 && c.group(gone, 1).holds(inline) })
		if how == "timeout" {
			c.until("it gives up", func() bool { return gone.told(SnapshotRefused) > 0 })
		} else {
			c.crash(gone, false, memfs.KeepAll)
		}
		m.must(del("large"), del("inline"), del("last"))
		c.settle()
		if c.trimmed(lead, m.lastI); !gone.up {
			c.start(gone)
			c.open(gone, 1, nil)
		}
		c.until("it is up", func() bool { return gone.kvs[1].lastI == m.lastI })
		if files, live := bodyFilesOf(gone), c.group(gone, 1).log.Live(inline.Ref); len(files) > 0 || live {
			t.Errorf("%s: the files %v are left; the inline body is live: %v", how, files, live)
		}
		c.bodies(1)
	}
}

const firstSegment = rigDir + "/groups/1/00000001.seg"

// readLate reads the body with that number from the third replica.
func (g *runGroup) readLate(n uint64) error {
	ref := g.machines[0].runs[0].First
	ref.Seq += n
	_, err := g.machines[2].group.(*replica).log.BodyInfo(ref)
	return err
}

// The third replica catches up by entries, or by a snapshot.
func TestLostBodiesBlockNoReplica(t *testing.T) {
	const lost = 300 // more than are requested at a time
	for _, after := range []int{0, 2000} {
		g := newRunGroup(t, HostOptions{ScrubOff: true})
		g.leave()
		for i := range lost + 1 {
			g.propose(Item{HasBody: true, Inline: []byte(textOf(i, 100))})
		}
		g.publish(after, 1000)
		g.tick(10)
		for _, n := range g.nodes[:2] {
			raw, err := n.disk.Bytes(firstSegment)
			for i := range lost {
				err = errors.Join(err, n.disk.FlipBit(firstSegment, int64(bytes.Index(raw, []byte(textOf(i, 100)))), 1))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		want := g.status(0).Marks.Applied
		g.comeBack(1 << 30)
		g.until("it has caught up", func() bool { return g.status(2).Marks.Applied >= want })
		if err := g.readLate(lost / 2); !errors.Is(err, wal.ErrAbsent) || g.readLate(lost) != nil {
			t.Errorf("a lost body: %v; an intact one: %v", err, g.readLate(lost))
		}
	}
}

func TestBodyIsNotLostWhileAReplicaMayHaveIt(t *testing.T) {
	for _, how := range []string{"silent", "failing reads"} {
		g := newRunGroup(t, HostOptions{ScrubOff: true})
		g.leave()
		g.propose(Item{HasBody: true, Inline: []byte(textOf(0, 100))})
		g.publish(2000, 1000)
		g.nodes[0].flip(1, textOf(0, 100), 5)
		g.drop = func(p *packet) bool {
			if p.kind != "payload" || p.from != g.nodes[1].id {
				return false
			}
			for i := range p.frames {
				p.frames[i].Data = codec.EncodeAbsent([]BodyRef{g.machines[0].runs[0].First})
			}
			return how == "silent"
		}
		g.machines[0].group.(*replica).repairs.transferAfter = 1 << 60
		g.comeBack(1 << 30)
		if g.tick(2 * installStallTicks); g.late.told(SnapshotInstalled) > 0 {
			t.Fatalf("%s: it is installed without the body", how)
		}
		g.drop = nil
		g.awaitWhole()
	}
}

func TestBodiesBehindDamagedFootersAreNotLost(t *testing.T) {
	g := newRunGroup(t, HostOptions{ScrubOff: true})
	g.leave()
	g.publish(3000, 1000)
	for _, n := range g.nodes[:2] {
		raw, err := n.disk.Bytes(firstSegment)
		end := len(bytes.TrimRight(raw, "\x00"))
		for back := 100; back < 12_000; back += 8 {
			err = errors.Join(err, n.disk.FlipBit(firstSegment, int64(end-back), 1))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	g.comeBack(1 << 30)
	g.awaitWhole()
}
