package raftstore

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal"
)

// smallRig is a node with small segments that takes snapshots early.
func smallRig(t *testing.T) *rig {
	r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1, SnapshotBytes: 1 << 20}}
	r.wal.SegmentBytes = 512 << 10
	r.boot()
	return r
}

func snapRig(t *testing.T) (*rig, *kv) {
	r := smallRig(t)
	m := newKV(t, "a")
	r.open(1, m)
	return r, m
}

// churn writes n bodies of 64 KiB under few keys, so that most of what is written is settled.
func churn(r *rig, m *kv, n int) {
	body := strings.Repeat("x", segment.InlineMax)
	for i := range n {
		m.must(put(fmt.Sprint("k", i%4), body))
		r.settle()
	}
}

// A log whose bodies are settled does not grow without bound, and opens from its snapshot.
func TestSnapshotTrims(t *testing.T) {
	r, m := snapRig(t)
	m.must(put("pinned", "old but alive"))
	churn(r, m, 100) // 6.4 MiB
	m.must(del("pinned"))
	churn(r, m, 100)
	if r.told(SnapshotTaken) == 0 || r.told(SnapshotFailed) != 0 {
		t.Fatalf("events %+v", r.events)
	}
	st := m.group.Status()
	if st.Store.Segments > 8 || st.First == 1 {
		t.Fatalf("%d segments, first entry %d", st.Store.Segments, st.First)
	}
	m.complete()
	want, lines := m.lastI, strings.Join(m.applied, " ")
	r.kill()
	again := newKV(t, "a again")
	r.open(1, again)
	if again.lastI != want || strings.Join(again.applied, " ") != lines {
		t.Fatalf("entry %d after %d, or other lines", again.lastI, want)
	}
	if len(again.entries) == int(want) {
		t.Fatal("the whole log was replayed")
	}
	for _, k := range sortedKeys(again.state) {
		again.read(k)
	}
	churn(r, again, 50)
	if st := again.group.Status(); st.Store.Segments > 8 {
		t.Fatalf("%d segments after the restart", st.Store.Segments)
	}
	r.stop()
}

// An unsettled backlog is not replayed in full at every start, and keeps all its bodies.
func TestBacklogOpensFromASnapshot(t *testing.T) {
	r, m := snapRig(t)
	const n = 300 // 19 MiB
	for i := range n {
		m.must(put(fmt.Sprint("k", i), strings.Repeat("x", segment.InlineMax)))
		r.settle()
	}
	r.kill()
	again := newKV(t, "a again")
	r.open(1, again)
	r.settle()
	if len(again.entries) > n/4 || len(again.state) != n {
		t.Fatalf("%d entries were replayed, %d keys are there", len(again.entries), len(again.state))
	}
	for _, k := range sortedKeys(again.state) {
		again.read(k)
	}
	r.stop()
}

// A trim that a crash prevented runs at the next open.
func TestTrimAfterCrash(t *testing.T) {
	r, m := snapRig(t)
	body := strings.Repeat("x", segment.InlineMax)
	s := r.host.shards[0]
	for i := 0; r.told(SnapshotTaken) == 0; i++ {
		m.must(put(fmt.Sprint("k", i%4), body))
		for r.told(SnapshotTaken) == 0 {
			worked := s.round()
			if r.told(SnapshotTaken) > 0 {
				break // the trim was offered, and is not run
			}
			worked = s.writer.Step() || worked
			worked = r.host.pool.RunInline() || worked
			if worked = r.fl.Step() || worked; !worked {
				break
			}
		}
	}
	before := m.group.Status()
	r.kill()
	again := newKV(t, "a again")
	r.open(1, again)
	r.settle()
	after := again.group.Status()
	if before.First != 1 || after.First == 1 || after.Store.Segments >= before.Store.Segments {
		t.Fatalf("from entry %d on in %d segments, before the crash %d in %d",
			after.First, after.Store.Segments, before.First, before.Store.Segments)
	}
	for _, k := range sortedKeys(again.state) {
		again.read(k)
	}
	r.stop()
}

// A body that the state holds is not trimmed, however old it is, also after a restart.
func TestLiveBodyPinsItsSegment(t *testing.T) {
	r, m := snapRig(t)
	m.must(put("pinned", "old but alive"))
	churn(r, m, 60)
	r.kill()
	again := newKV(t, "a again")
	r.open(1, again)
	churn(r, again, 60)
	if r.told(SnapshotTaken) == 0 {
		t.Fatalf("events %+v", r.events)
	}
	if again.read("pinned") != "old but alive" {
		t.Fatal("body differs")
	}
	r.stop()
}

// A settled body is kept until the entry that settled it is flushed.
func TestReleaseWaitsForSnapshot(t *testing.T) {
	r, m := snapRig(t)
	m.must(put("old", "precious"))
	churn(r, m, 30)
	m.must(del("old"))
	r.run() // written, not flushed
	if _, ok := m.state["old"]; ok {
		t.Fatal("not deleted")
	}
	r.powerCut(memfs.KeepNone, nil)
	again := newKV(t, "a again")
	r.open(1, again)
	if again.read("old") != "precious" {
		t.Fatal("the body went before the entry that settled it was flushed")
	}
	r.stop()
}

// failing is a machine whose snapshots can't be written.
type failing struct {
	*kv
	err error
}

type failingSource struct {
	BodySource
	err error
}

func (f failingSource) WriteTo(io.Writer) (int64, error) { return 0, f.err }

func (f failing) Snapshot() BodySource { return failingSource{f.kv.Snapshot(), f.err} }

// A failed snapshot only delays the trim, and frees the host's snapshot slot.
func TestSnapshotFails(t *testing.T) {
	r := smallRig(t)
	bad, good := newKV(t, "bad"), newKV(t, "good")
	g, err := r.host.OpenOwner(1, failing{bad, io.ErrShortWrite}, OwnerOptions{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	bad.group = g
	r.open(2, good)
	churn(r, bad, 60)
	if r.told(SnapshotFailed) == 0 || r.told(SnapshotTaken) != 0 {
		t.Fatalf("events %+v", r.events)
	}
	churn(r, good, 60)
	if r.told(SnapshotTaken) == 0 {
		t.Fatalf("events %+v", r.events)
	}
	bad.complete()
	r.stop()
}

// Released large bodies make a snapshot due, and their files are removed.
func TestLargeBodiesGo(t *testing.T) {
	r, m := snapRig(t)
	body := []byte(strings.Repeat("x", 300<<10))
	for i := range 8 {
		w := writeBody(t, m.group, body)
		m.must(Item{Command: []byte(fmt.Sprint("pk:", i)), HasBody: true, Large: w})
		r.settle()
	}
	if n := bodyFiles(r); n > 5 {
		t.Fatalf("%d body files are left, one is alive", n)
	}
	if m.read("k") != string(body) {
		t.Fatal("body differs")
	}
	r.stop()
}

// A snapshot that is ahead of the flushed log is not committed before the log has caught up: otherwise
// a power cut would leave a state whose entries are lost. Here the flush of the log's last segment hangs
// while every other flush goes through.
func TestSnapshotWaitsForTheLog(t *testing.T) {
	fs := faultfs.New(memfs.New())
	root, err := fs.OpenDir("/")
	if err != nil {
		t.Fatal(err)
	}
	fl := fsync.NewFlusher(fsync.Options{Root: root, Strategy: fsync.Files, LateAfter: time.Millisecond})
	fl.Start()
	store, err := wal.OpenStore(fs, rigDir, wal.Options{Flusher: fl, Boot: segment.Boot{1}, SegmentBytes: 512 << 10})
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, fs: fs, fl: fl, store: store}
	event := func(e Event) { r.events = append(r.events, e) }
	r.host = NewHost(HostOptions{Store: store, Shards: 1, SnapshotBytes: 600 << 10, Event: event})
	m := newKV(t, "a")
	r.open(1, m)
	body := strings.Repeat("x", 50<<10)
	for m.group.Status().Store.Segments < 2 || m.now().Flushed < 11 {
		if m.now().Written < 11 { // 550 KiB: into the second segment
			m.must(put("k", body))
		} else {
			<-r.host.shards[0].signal
		}
		r.run()
	}
	if r.told(SnapshotTaken) != 0 {
		t.Fatal("too early for a snapshot")
	}
	gate := fs.Gate(faultfs.Match{Op: faultfs.OpSync, Path: filepath.Join(rigDir, "groups", "1", "00000002.seg")})
	m.must(put("k", body), put("k", body))
	r.run()
	<-gate.Entered()
	r.run()
	if m.now().Written != 12 || m.now().Flushed != 11 {
		t.Fatalf("marks %+v", m.now())
	}
	if r.told(SnapshotTaken) != 0 {
		t.Fatalf("events %+v with %d flushed", r.events, m.now().Flushed)
	}
	gate.Open()
	for r.told(SnapshotTaken) == 0 {
		<-r.host.shards[0].signal
		r.run()
	}
	if e := r.events[len(r.events)-1]; e.Kind != SnapshotTaken || e.Index != 12 {
		t.Fatalf("events %+v", r.events)
	}
	if err := errors.Join(r.host.Stop(), store.Close(), fl.Close()); err != nil {
		t.Fatal(err)
	}
}

// A committed snapshot drops only the bodies that were released before it began.
func TestReleasesAreCut(t *testing.T) {
	var r releases
	var gone []uint64
	release := func(b BodyRef, n uint64) {
		for k := range n {
			gone = append(gone, uint64(b.Term)*100+b.Seq+k)
		}
	}
	add := func(t Term, seqs ...uint64) {
		for _, s := range seqs {
			r.add(BodyRef{Term: t, Seq: s}, 1)
		}
	}
	add(1, 1, 2, 3, 7)
	add(2, 8)
	if r.seal(); r.runs.Len() != 3 {
		t.Fatalf("%d runs, want 3", r.runs.Len())
	}
	add(2, 9, 10) // after the seal, so not part of the run that ends with 2.8
	if all := maps.Collect(r.all); len(all) != 4 || all[BodyRef{Term: 2, Seq: 9}] != 2 {
		t.Fatalf("the settled bodies are %v", all)
	}
	r.drop(release)
	if want := []uint64{101, 102, 103, 107, 208}; !slices.Equal(gone, want) {
		t.Fatalf("released %v, want %v", gone, want)
	}
	if !r.any() {
		t.Fatal("the rest is lost")
	}
	gone = nil
	r.drop(release) // nothing was sealed
	if len(gone) != 0 {
		t.Fatalf("released %v without a view", gone)
	}
	r.seal()
	add(2, 11)
	r.seal() // the first snapshot failed, and the next covers more
	r.drop(release)
	if want := []uint64{209, 210, 211}; !slices.Equal(gone, want) || r.any() {
		t.Fatalf("released %v, want %v", gone, want)
	}
}

func TestSnapshotIsDue(t *testing.T) {
	const applied, limit = 10, 1000
	const large = freeLength + limit
	var settled releases
	settled.add(BodyRef{Term: 1, Seq: 1}, 1)
	for _, c := range []struct {
		name         string
		s            snapshotter
		urgent, want bool
	}{
		{"requested", snapshotter{request: ifNewer}, false, true},
		{"one is in progress", snapshotter{request: ifNewer, active: true}, false, false},
		{"nothing new", snapshotter{request: ifNewer, taken: applied, done: applied}, false, false},
		{"the last one failed", snapshotter{request: ifNewer, taken: applied}, false, true},
		{"the last one is damaged", snapshotter{request: evenIfSame, taken: applied, done: applied}, false, true},
		{"frees large bodies", snapshotter{freed: limit}, false, true},
		{"frees a segment", snapshotter{grown: limit, releases: settled}, false, true},
		{"frees little", snapshotter{grown: 1, releases: settled}, false, false},
		{"frees little on a full disk", snapshotter{grown: 1, releases: settled}, true, true},
		{"frees nothing", snapshotter{grown: limit}, false, false},
		{"a large state is not paid for", snapshotter{grown: 7 * limit, releases: settled, length: large}, false, false},
		{"nor by large bodies", snapshotter{freed: 7 * limit, length: large}, false, false},
		{"a large state is paid for", snapshotter{grown: 8 * limit, releases: settled, length: large}, false, true},
		{"a large state on a full disk", snapshotter{grown: 1, releases: settled, length: large}, true, true},
		{"shortens the replay", snapshotter{grown: replayTimes * limit}, false, true},
	} {
		stats := func() wal.Stats { return wal.Stats{Segments: 2, LiveBodies: 5} }
		c.s.machine = newKV(t, c.name)
		if got := c.s.due(applied, limit, c.urgent, stats); got != c.want {
			t.Errorf("%s: due %v", c.name, got)
		}
	}
}
