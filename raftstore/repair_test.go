package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal"
)

// scrubbed returns a group of three that is scrubbed every two seconds and holds the keys k0, k1, … with n bytes each.
func scrubbed(t *testing.T, seed uint64, keys, n int) (c *cluster, lead *node) {
	t.Helper()
	o := HostOptions{Shards: 1, ScrubEvery: 20, ScrubBytes: 1 << 30, ParkTicks: 3}
	c = newClusterWith(t, 3, seed, o)
	c.openAll(1, 3)
	lead = c.leader(1)
	for i := range keys {
		lead.kvs[1].must(put(fmt.Sprint("k", i), textOf(i, n)))
		c.settle()
	}
	c.tick(4)
	return c, lead
}

// textOf returns a body that shares no substring with any other.
func textOf(i, n int) string {
	rng := rand.New(rand.NewPCG(uint64(i), 3))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte('a' + rng.IntN(26))
	}
	return string(b)
}

// flip finds a text in a group's files, and damages the byte at an offset from its start.
func (n *node) flip(g GroupID, what string, off int64) (path string) {
	n.c.t.Helper()
	dir := filepath.Join(rigDir, "groups", fmt.Sprint(uint64(g)))
	for _, f := range n.disk.Files() {
		raw, err := n.disk.Bytes(f)
		if err != nil {
			n.c.t.Fatal(err)
		}
		if at := bytes.Index(raw, []byte(what)); at >= 0 && filepath.Dir(f) == dir {
			if err := n.disk.FlipBit(f, int64(at)+off, 2); err != nil {
				n.c.t.Fatal(err)
			}
			return f
		}
	}
	n.c.t.Fatalf("node %d does not have %q", n.id, what)
	return ""
}

func (n *node) damage(g GroupID) Damage { return n.kvs[g].group.Status().Damage }

// A damaged body is never served, is fetched from another replica, and the log opens afterwards. The other replicas
// notice nothing. This holds in active and sealed segments, on leaders and followers.
func TestDamagedBodyComesBack(t *testing.T) {
	for _, at := range []struct {
		name   string
		leader bool
		key    int
	}{
		{"leader, sealed", true, 0},
		{"leader, open", true, 39},
		{"follower, sealed", false, 1},
		{"follower, open", false, 38},
	} {
		t.Run(at.name, func(t *testing.T) {
			c, lead := scrubbed(t, 1, 40, 30_000)
			n := lead
			if !at.leader {
				n = c.rest(lead)[0]
			}
			c.tick(60) // the group is quiescent, and parked
			if r := c.group(n, 1); !r.quiescer.quiescent || !r.parking.parked {
				t.Fatal("it is not quiescent")
			}
			term := lead.kvs[1].term
			key := fmt.Sprint("k", at.key)
			n.flip(1, textOf(at.key, 30_000), 700)
			c.until("it is repaired", func() bool {
				if !at.leader { // the scrub finds it
					return n.damage(1).Found > 0 && n.damage(1).Open == 0
				}
				b, err := readBody(n.kvs[1].group, n.kvs[1].state[key].Body)
				if err == nil && string(b) != textOf(at.key, 30_000) {
					t.Fatal("wrong bytes were served")
				}
				return n.damage(1).Found > 0 && n.damage(1).Open == 0
			})
			if n.told(DamageFound) != 1 || n.told(DamageRepaired) != 1 {
				t.Fatalf("%+v", n.events)
			}
			if got := n.kvs[1].read(key); got != textOf(at.key, 30_000) {
				t.Fatal("another body")
			}
			c.tick(60) // another pass finds nothing
			if got := n.damage(1); got.Found != 1 || got.Mended != 1 || got.Open != 0 || got.Passes < 2 || got.Reason != nil {
				t.Fatalf("%+v", got)
			}
			for _, o := range c.rest(n) {
				if o.damage(1).Found != 0 {
					t.Errorf("node %d: %+v", o.id, o.damage(1))
				}
			}
			if n.kvs[1].group.Status().Damaged != nil || lead.kvs[1].term != term || lead.kvs[1].role != LeaderRole {
				t.Fatal("the leadership moved")
			}
			lead.kvs[1].must(put("after", "x"))
			c.tick(5)
			c.same(1, true)
			c.bodies(1)
			c.crash(n, true, 0)
			c.start(n)
			c.open(n, 1, nil)
			c.leader(1)
			c.tick(10)
			c.same(1, false)
			c.bodies(1)
		})
	}
}

// A read of a damaged body fails with the file and the position, and starts the repair without a scrub.
func TestReaderMeetsDamage(t *testing.T) {
	c, lead := scrubbed(t, 2, 3, 3000)
	lead.host.scrub.begins = 1 << 60
	asked := 0
	c.drop = func(p *packet) bool { // the request must use the commit record, which is still in the log
		for _, one := range payloads(t, p) {
			for _, w := range one.Wants {
				if asked++; w.Loose || w.Body.Length != 3000 || w.Body.Digest != segment.DigestOf([]byte(textOf(1, 3000))) {
					t.Errorf("asked for %+v", w)
				}
			}
		}
		return false
	}
	m := lead.kvs[1]
	path := lead.flip(1, textOf(1, 3000), 5)
	_, err := m.group.OpenBody(segment.Commit{Ref: m.state["k1"].Body.Ref, Length: -1}) // as a queue does
	var d *DamagedError
	if !errors.As(err, &d) || d.Alone || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "byte") {
		t.Fatal(err)
	}
	c.tick(5)
	if m.read("k1") != textOf(1, 3000) {
		t.Fatal("another body")
	}
	if got := lead.damage(1); got.Found != 1 || got.Mended != 1 || asked == 0 {
		t.Fatalf("%+v", got)
	}
}

// A large body that is damaged anywhere, including its header and trailer, is streamed again. The damaged file is set
// aside.
func TestDamagedLargeComesBack(t *testing.T) {
	c, lead := scrubbed(t, 3, 2, 100)
	body := []byte(textOf(77, 300_000))
	lead.kvs[1].must(Item{Command: []byte("plarge"), HasBody: true, Large: writeBody(t, lead.kvs[1].group, body)})
	c.tick(4)
	for i, n := range c.nodes {
		off := []int64{20, 100_000, 300_000 + 56*6 + 100}[i] // head, frame, tail
		path := ""
		for _, f := range n.disk.Files() {
			if strings.HasSuffix(f, ".body") {
				path = f
			}
		}
		if err := n.disk.FlipBit(path, off, 1); err != nil {
			t.Fatal(err)
		}
		c.until("it is repaired", func() bool { return n.damage(1).Found == 1 && n.damage(1).Open == 0 })
		if n.kvs[1].read("large") != string(body) {
			t.Fatal("another body")
		}
		aside := 0
		for _, f := range n.disk.Files() {
			if strings.HasPrefix(f, rigDir+"/quarantine/") {
				aside++
			}
		}
		if aside != 1 {
			t.Fatalf("%d files were put aside", aside)
		}
	}
	c.tick(40)
	for _, n := range c.nodes {
		c.crash(n, true, 0)
		c.start(n)
		c.open(n, 1, nil)
		c.leader(1)
		c.tick(5)
		if n.kvs[1].read("large") != string(body) {
			t.Fatal("another body")
		}
	}
}

// A snapshot replaces a damaged entry. The replica keeps running and restarts, and a follower that was down installs
// the snapshot.
func TestDamagedEntryIsCovered(t *testing.T) {
	c, lead := scrubbed(t, 4, 3, 100)
	away := c.rest(lead)[1]
	c.crash(away, false, 0)
	c.tick(5)
	lead.kvs[1].must(note("a line that is in an entry alone"))
	c.tick(5)
	lead.kvs[1].must(put("after", "x"))
	c.tick(5)
	lead.flip(1, "a line that is in an entry alone", 3)
	c.until("it is repaired", func() bool { return lead.damage(1).Found > 0 && lead.damage(1).Open == 0 })
	c.start(away)
	c.open(away, 1, nil)
	c.until("it is brought up", func() bool { return away.kvs[1].lastI == lead.kvs[1].lastI })
	c.bodies(1)
	c.tick(40)
	c.crash(lead, true, 0)
	c.start(lead)
	c.open(lead, 1, nil)
	c.leader(1)
	c.tick(10)
	c.bodies(1)
}

// Damaged metadata files are rewritten, a damaged snapshot is replaced, and a segment that would not open again is
// rebuilt.
func TestDamagedFiles(t *testing.T) {
	c, _ := scrubbed(t, 5, 40, 30_000)
	for _, n := range c.nodes {
		var files []string
		for _, f := range n.disk.Files() {
			if strings.HasPrefix(f, filepath.Join(rigDir, "groups", "1")+"/") {
				files = append(files, f)
			}
		}
		for _, f := range files {
			before := n.damage(1).Mended
			if err := n.disk.FlipBit(f, 20, 1); err != nil {
				t.Fatal(err)
			}
			c.until("it is repaired: "+f, func() bool { return n.damage(1).Mended > before && n.damage(1).Open == 0 })
		}
		c.tick(40)
		if n.damage(1).Open != 0 || n.kvs[1].group.Status().Damaged != nil {
			t.Fatalf("%+v", n.damage(1))
		}
		c.crash(n, true, 0)
		c.start(n)
		c.open(n, 1, nil)
		c.leader(1)
		c.tick(5)
		c.bodies(1)
	}
}

// A leader that stays damaged for RepairGraceTicks transfers its leadership. After RepairFailTicks, Status reports the
// failure.
func TestDamagedLeaderHandsOver(t *testing.T) {
	c, lead := scrubbed(t, 6, 3, 3000)
	c.drop = func(p *packet) bool { return p.kind == "payload" }
	lead.flip(1, textOf(1, 3000), 5)
	lead.kvs[1].must(note("x"))
	c.until("another leads", func() bool { n := c.leads(1); return n != nil && n != lead })
	if lead.kvs[1].group.Status().Damaged != nil {
		t.Fatal("there is hope yet")
	}
	c.until("it gives up", func() bool { return lead.kvs[1].group.Status().Damaged != nil })
	if lead.told(DamageStays) != 1 {
		t.Fatalf("%+v", lead.events)
	}
	c.drop = nil
	c.until("it is repaired", func() bool { return lead.damage(1).Open == 0 && lead.kvs[1].group.Status().Damaged == nil })
	c.bodies(1)
}

// With one replica, only the damaged message is unreadable. Its error names the file, the position and the remedy.
func TestDamagedOwner(t *testing.T) {
	r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1, ScrubEvery: 20, ScrubBytes: 1 << 30}}
	r.wal.SegmentBytes = 512 << 10
	r.boot()
	m := newKV(t, "a")
	r.open(1, m)
	for i := range 40 {
		m.must(put(fmt.Sprint("k", i), textOf(i, 30_000)))
		r.settle()
	}
	n := &node{rig: r, c: &cluster{t: t}, kvs: map[GroupID]*kv{1: m}}
	path := n.flip(1, textOf(3, 30_000), 700)
	for range 40 {
		r.host.Tick()
		r.settle()
	}
	st := m.group.Status()
	if st.Damage.Found != 1 || st.Damage.Open != 1 || st.Damage.Passes == 0 || st.Damaged == nil || st.ReadOnly != nil ||
		!strings.Contains(st.Damage.Reason.Error(), path) {
		t.Fatalf("%+v", st)
	}
	for i := range 40 {
		got, err := readBody(m.group, m.state[fmt.Sprint("k", i)].Body)
		var d *DamagedError
		if i == 3 && (!errors.As(err, &d) || !d.Alone || !strings.Contains(err.Error(), path)) {
			t.Fatal(err)
		} else if i != 3 && (err != nil || string(got) != textOf(i, 30_000)) {
			t.Fatalf("body %d: %v", i, err)
		}
	}
	m.must(put("more", "more"))
	r.settle()
	if m.read("more") != "more" || r.told(DamageFound) != 1 {
		t.Fatal("it does not go on")
	}
	r.stop()
	r.boot()
	again := newKV(t, "again")
	r.open(1, again)
	if again.read("k4") != textOf(4, 30_000) {
		t.Fatal("another body")
	}
	r.stop()
}

// The scrubber keeps to its rate, and begins no pass early.
func TestScrubRate(t *testing.T) {
	c := newClusterWith(t, 3, 7, HostOptions{Shards: 1, ScrubEvery: 50, ScrubBytes: 10 * segment.BatchMax})
	c.openAll(1, 3)
	lead := c.leader(1)
	for i := range 40 {
		lead.kvs[1].must(put(fmt.Sprint("k", i), textOf(i, 60_000)))
		c.settle()
	}
	was := lead.host.Scrub()
	for range 200 {
		c.tick(1)
		now := lead.host.Scrub()
		if n := now.Bytes - was.Bytes; n > 3*segment.BatchMax {
			t.Fatalf("%d bytes in a tick", n)
		}
		was = now
	}
	if was.Passes < 2 || was.Passes > 5 || was.SincePass < 0 || was.Bytes < 2*40*60_000 {
		t.Fatalf("%+v", was)
	}
	if d := lead.damage(1); d.Scrubbed == 0 || d.Scrubbed > was.Bytes || d.Found != 0 {
		t.Fatalf("%+v", d)
	}
}

func TestScrubReadsFewSmallLogsInATick(t *testing.T) {
	const ticks, every = 5, 50
	c := newClusterWith(t, 1, 7, HostOptions{Shards: 1, ScrubEvery: every})
	for g := range GroupID(ticks * scrubGroupsPerTick) {
		c.openAll(g+1, 1)
	}
	h, reading := c.leader(1).host, 0
	for i := 0; i < 2*every && h.Scrub().Passes == 0; i++ {
		before := h.Scrub().Bytes
		if c.tick(1); h.Scrub().Bytes > before {
			reading++
		}
	}
	if reading != ticks {
		t.Errorf("the pass has read in %d ticks, want %d", reading, ticks)
	}
}

// Whichever entry of the active segment is damaged, the segment is sealed without it and the log opens with the gap,
// even if it is the only copy.
func TestLogOpensAfterEntryRepair(t *testing.T) {
	const keys = 11 // eight fill the first segment
	for hit := 8; hit < keys; hit++ {
		for _, more := range []bool{false, true} {
			t.Run(fmt.Sprint(hit, more), func(t *testing.T) {
				r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1, ScrubEvery: 20, ScrubBytes: 1 << 30}}
				r.wal.SegmentBytes = 512 << 10
				r.boot()
				m := newKV(t, "a")
				r.open(1, m)
				key := func(i int) string { return fmt.Sprintf("<key%d>", i) }
				for i := range keys {
					m.must(put(key(i), textOf(i, 60_000)))
					r.settle()
				}
				(&node{rig: r, c: &cluster{t: t}}).flip(1, key(hit), 1)
				for range 70 {
					r.host.Tick()
					r.settle()
				}
				if d := m.group.Status().Damage; d.Open != 0 || r.told(DamageFound) != 1 || r.told(DamageHarmless) != 0 {
					t.Fatalf("%+v, %+v", d, r.events)
				}
				for incarnation := range 2 {
					if more || incarnation > 0 {
						m.must(put("more", "more"))
						r.settle()
					}
					r.stop()
					r.boot()
					m = newKV(t, "again")
					r.open(1, m)
					for i := range keys {
						if m.read(key(i)) != textOf(i, 60_000) {
							t.Fatalf("run %d: body %d is another", incarnation, i)
						}
					}
				}
				r.stop()
			})
		}
	}
}

// An open reads through a sealed segment that names a large body. It must ignore the old, damaged copy of a repaired
// inline body there.
func TestLogOpensAfterBodyRepair(t *testing.T) {
	c, lead := scrubbed(t, 3, 3, 3000)
	putLarge(t, lead.kvs[1], "large", textOf(9, 100_000))
	c.tick(10)
	lead.flip(1, textOf(1, 3000), 700)
	c.until("it is repaired", func() bool { return lead.damage(1).Found > 0 && lead.damage(1).Open == 0 })
	c.tick(5)
	c.crash(lead, false, 0)
	c.start(lead)
	c.open(lead, 1, nil)
	c.leader(1)
	c.tick(10)
	c.bodies(1)
}

// By default, a small store is scrubbed every half minute.
func TestSmallStoreIsScrubbedOften(t *testing.T) {
	for every, want := range map[int]uint64{0: 3, ScrubEveryDefault: 1} {
		r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1, ScrubEvery: every}}
		r.boot()
		r.open(1, newKV(t, "a"))
		for range scrubBeginsTicks + 2*ScrubRest + 10 {
			r.host.Tick()
			r.settle()
		}
		if got := r.host.Scrub().Passes; got != want {
			t.Errorf("every %d ticks: %d passes, want %d", every, got, want)
		}
		r.stop()
	}
}

// The header of each body is damaged in turn, including one whose record ends beyond the scrubber's read window.
func TestScrubSkipsBeyondItsWindow(t *testing.T) {
	tier.Volume(t)
	const keys = 12 // eight in a sealed segment
	for key := range keys {
		c, lead := scrubbed(t, 1, keys, 60_000)
		lead.flip(1, textOf(key, 60_000), -30)
		c.until("it is repaired", func() bool { return lead.damage(1).Found > 0 && lead.damage(1).Open == 0 })
		c.bodies(1)
	}
}

// Damage in one file causes one event. It leads to a transfer and then to a failure, and a clean pass closes it.
func TestRepairerEscalates(t *testing.T) {
	var events []EventKind
	h := &Host{o: HostOptions{Event: func(e Event) { events = append(events, e.Kind) }}}
	p := repairer{groupEnv: &groupEnv{host: h}, members: &membership{conf: newConfig(1, []Member{{Replica: 2, Node: 2}})}}
	for _, seq := range []uint64{1, 2, 1} {
		d := wal.Damage{Kind: wal.DamagedBody, Path: "a", Ref: BodyRef{Term: 1, Seq: seq}, Needed: true, Err: ErrBody}
		p.add(&damageReport{Damage: d}, 0, 0)
	}
	if p.transferDue(RepairGraceTicks) || !p.transferDue(RepairGraceTicks+1) || p.transferDue(RepairGraceTicks+2) {
		t.Error("want one transfer, right after the grace period")
	}
	for _, now := range []int64{RepairFailTicks - 1, RepairFailTicks, RepairFailTicks + 1} {
		if d, failed := p.status(now); d.Open != 2 || (failed != nil) != (now >= RepairFailTicks) {
			t.Errorf("tick %d: %+v, %v", now, d, failed)
		}
	}
	p.scrubbed(1)
	if p.active() || !slices.Equal(events, []EventKind{DamageFound, DamageStays, DamageRepaired}) {
		t.Errorf("%d open, events %v", len(p.open), events)
	}
}
