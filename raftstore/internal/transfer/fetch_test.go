package transfer

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/fixture"
	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

// noWaker ignores finished flushes.
type noWaker struct{}

func (noWaker) Wake() {}

// openLog opens a store and an empty log on disk.
func openLog(t *testing.T, disk *memfs.FS) (*wal.Store, *wal.Log) {
	t.Helper()
	root, err := disk.OpenDir("/")
	if err != nil {
		t.Fatal(err)
	}
	flusher := fsync.NewFlusher(fsync.Options{Root: root})
	store, err := wal.OpenStore(disk, "/data", wal.Options{Flusher: flusher, Boot: segment.Boot(disk.BootID())})
	if err != nil {
		t.Fatal(err)
	}
	log, err := store.OpenLog(1)
	if err != nil {
		t.Fatal(err)
	}
	log.SetWaker(noWaker{})
	return store, log
}

// fetchLog returns a log whose entry 1 names the inline bodies 2.1 to 2.5 and the large body 2.6.
func fetchLog(t *testing.T) (*memfs.FS, *wal.Log, []segment.Commit) {
	t.Helper()
	disk := memfs.New()
	store, log := openLog(t, disk)
	var commits []segment.Commit
	app := wal.Append{}
	for i := range uint64(5) {
		c := fixture.Commit(fixture.Ref(2, 1+i), 1000)
		commits = append(commits, c)
		app.Bodies = append(app.Bodies, wal.Body{Ref: c.Ref, Payload: fixture.Body(c.Ref, 1000)})
	}
	big := fixture.Commit(fixture.Ref(2, 6), 100_000)
	big.Large = true
	commits = append(commits, big)
	f, err := log.NewBody(big.Ref, big.Length)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(fixture.Body(big.Ref, 100_000)); err != nil {
		t.Fatal(err)
	}
	if err := f.Finish(big.Digest); err != nil {
		t.Fatal(err)
	}
	app.Large = append(app.Large, f)
	app.Entries = []segment.Entry{*fixture.Entry(1, 2, commits...)}
	for err = log.Append(&app); errors.Is(err, wal.ErrNotReady); err = log.Append(&app) {
		if err := log.Job().Run(); err != nil {
			t.Fatal(err)
		}
		if err := log.Advance(); err != nil {
			t.Fatal(err)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(log.Close(), store.Close()); err != nil {
			t.Error(err)
		}
	})
	return disk, log, commits
}

func kindsOf(t *testing.T, frames [][]byte) (bodies, settled, absent []segment.BodyRef, at segment.Index) {
	t.Helper()
	for _, b := range frames {
		p, err := codec.ParsePayload(b)
		if err != nil {
			t.Fatal(err)
		}
		switch p.Kind {
		case codec.BodyFrame:
			if !bytes.Equal(p.Bytes, fixture.Body(p.Body.Ref, len(p.Bytes))) {
				t.Fatalf("body %v is another", p.Body.Ref)
			}
			bodies = append(bodies, p.Body.Ref)
		case codec.SettledFrame:
			settled, at = append(settled, p.Refs...), p.Settled
		case codec.AbsentFrame:
			absent = append(absent, p.Refs...)
		case codec.WantFrame:
			t.Fatal("an answer that asks")
		}
	}
	return bodies, settled, absent, at
}

func TestFetch(t *testing.T) {
	_, log, commits := fetchLog(t)
	gone := fixture.Commit(fixture.Ref(2, 9), 10)
	later, never := fixture.Commit(fixture.Ref(3, 1), 10), fixture.Commit(fixture.Ref(3, 7), 10)
	wrong := commits[4]
	wrong.Digest[0] ^= 1
	waits := fixture.Commit(fixture.Ref(3, 2), 10)
	job := Request{From: 7}
	for _, c := range commits[:4] {
		job.Wants = append(job.Wants, codec.Want{Index: 1, Body: c})
	}
	job.Wants[3] = codec.Want{Index: 1, Body: segment.Commit{Ref: commits[3].Ref}, Loose: true}
	job.Wants = append(job.Wants, codec.Want{Index: 1, Body: wrong}, codec.Want{Index: 1, Body: commits[5]},
		codec.Want{Index: 1, Body: gone}, codec.Want{Index: 9, Body: later},
		codec.Want{Index: 12, Body: never}, codec.Want{Index: 5, Body: waits},
		codec.Want{Index: 3, Body: segment.Commit{Ref: fixture.Ref(2, 30)}, Loose: true},
		// The snapshot's entry is in the log, and of another term than a body that the snapshot holds.
		codec.Want{Index: 1, Body: segment.Commit{Ref: fixture.Ref(1, 3), Length: 90_000, Large: true}, Loose: true})
	found := job.Read(log)
	if len(found.Large) != 1 || found.Large[0] != commits[5] || len(found.unread) != 0 {
		t.Fatalf("large %+v", found.Large)
	}
	s := Responder{
		Leader: true, CaughtUp: true, Applied: 8, Last: 10,
		TermAt: func(i segment.Index) (segment.Term, bool) {
			return map[segment.Index]segment.Term{1: 2, 9: 3, 10: 3}[i], i == 1 || i == 9 || i == 10
		},
		Staged: func(r segment.BodyRef) staging.Content {
			body := fixture.Body(r, 10)
			return staging.Content{Inline: r == waits.Ref, Payload: body, Digest: segment.DigestOf(body)}
		},
	}
	bodies, settled, absent, at := kindsOf(t, found.Responses(&s))
	here := []segment.BodyRef{commits[0].Ref, commits[1].Ref, commits[2].Ref, commits[3].Ref, waits.Ref}
	if !slices.Equal(bodies, here) {
		t.Fatalf("bodies %v, want %v", bodies, here)
	}
	if !slices.Equal(settled, []segment.BodyRef{gone.Ref, later.Ref, fixture.Ref(2, 30), fixture.Ref(1, 3)}) || at != 8 {
		t.Fatalf("settled %v as of %d", settled, at)
	}
	if !slices.Equal(absent, []segment.BodyRef{never.Ref, wrong.Ref}) {
		t.Fatalf("absent %v", absent)
	}

	// A follower never reports a body as settled, because its tombstones may be from beyond its applied index.
	s.Leader = false
	_, settled, absent, _ = kindsOf(t, job.Read(log).Responses(&s))
	if len(settled) != 0 || len(absent) != 6 {
		t.Fatalf("settled %v, absent %v at a follower", settled, absent)
	}
	// A leader that has not applied an entry of its term reports its last index.
	s.Leader, s.CaughtUp = true, false
	if _, _, _, at = kindsOf(t, job.Read(log).Responses(&s)); at != 10 {
		t.Fatalf("settled as of %d", at)
	}
	// An entry of another term at the requested index proves nothing about the body.
	other := Request{Wants: []codec.Want{{Index: 9, Body: fixture.Commit(fixture.Ref(2, 40), 5)}}}
	if _, settled, absent, _ = kindsOf(t, other.Read(log).Responses(&s)); len(settled) != 0 || len(absent) != 1 {
		t.Fatalf("settled %v, absent %v", settled, absent)
	}
}

func TestFetchBounds(t *testing.T) {
	_, log, commits := fetchLog(t)
	var f Fetcher
	for range fetchQueueMax {
		if !f.Add(Request{From: 1}) {
			t.Fatal("dropped below the bound")
		}
	}
	if f.Add(Request{From: 1}) {
		t.Fatal("no bound")
	}
	if _, ok := f.NextFor(func(Request) bool { return true }); !ok {
		t.Fatal("nothing to do")
	}
	if _, ok := f.NextFor(func(Request) bool { return true }); ok {
		t.Fatal("two jobs of one group")
	}
	var job Request
	for range 2000 {
		job.Wants = append(job.Wants, codec.Want{Index: 1, Body: commits[0]})
	}
	found := job.Read(log)
	if len(found.unread) == 0 || len(found.frames)+len(found.unread) != 2000 {
		t.Fatalf("%d frames, %d left", len(found.frames), len(found.unread))
	}
}

// A link reserves ResponseBytes for a response, so no Read may return more. Medium bodies are the largest.
func TestResponseBytesBoundsMediumBodies(t *testing.T) {
	_, log, _ := fetchLog(t)
	var commits []segment.Commit
	for i, n := range []int{segment.MediumMax - 1, segment.MediumMax, segment.InlineMax + 1, 1000} {
		c := fixture.Commit(fixture.Ref(2, uint64(10+i)), n)
		commits = append(commits, c)
		err := log.Append(&wal.Append{
			Bodies:  []wal.Body{{Ref: c.Ref, Payload: fixture.Body(c.Ref, n)}},
			Entries: []segment.Entry{*fixture.Entry(segment.Index(2+i), 2, c)},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, loose := range []bool{false, true} {
		request, served := Request{From: 7}, 0
		for _, c := range commits {
			if loose {
				c = segment.Commit{Ref: c.Ref}
			}
			request.Wants = append(request.Wants, codec.Want{Index: 5, Body: c, Loose: loose})
		}
		for reads := 0; len(request.Wants) > 0 && reads < len(commits); reads++ {
			f := request.Read(log)
			if got, bound := len(slices.Concat(f.frames...)), request.ResponseBytes(); got > bound {
				t.Errorf("loose %v: a response of %d bytes, but the bound is %d", loose, got, bound)
			}
			request.Wants, served = f.unread, served+len(f.frames)
		}
		if served != len(commits) {
			t.Errorf("loose %v: %d bodies were served", loose, served)
		}
	}
}

// A sequential read skips the bodies that are not wanted, and gives the same frames as single reads.
func TestRunOfBodies(t *testing.T) {
	_, log, commits := fetchLog(t)
	for _, loose := range []bool{false, true} {
		f := &Fetched{}
		for _, i := range []int{0, 1, 3, 5} {
			f.unread = append(f.unread, codec.Want{Index: 1, Body: commits[i], Loose: loose})
		}
		f.readRun(log)
		bodies, _, _, _ := kindsOf(t, f.frames)
		if want := []segment.BodyRef{commits[0].Ref, commits[1].Ref, commits[3].Ref}; !slices.Equal(bodies, want) {
			t.Errorf("read %v, want %v", bodies, want)
		}
		if len(f.unread) != 1 || !f.unread[0].Body.Large || f.bytes != 3000 {
			t.Errorf("%d bytes were read, and %+v is left", f.bytes, f.unread)
		}
	}
}

// The responses for a snapshot get the node's rate, and overdrawn bytes are repaid. Those for a log have no limit.
func TestLooseBodiesCountAgainstTheRate(t *testing.T) {
	s := New(Options{Concurrent: 1, BytesPerTick: chunkBytes})
	loose, named := Request{Wants: []codec.Want{{Loose: true}}}, Request{Wants: []codec.Want{{}}}
	s.CountResponse(&Fetched{bytes: 10 * chunkBytes})
	if !s.MayRead(loose) {
		t.Fatal("a response for a log was counted")
	}
	s.CountResponse(&Fetched{bytes: 3 * chunkBytes, loose: true})
	ticks := 0
	for ; !s.MayRead(loose) && s.MayRead(named) && ticks < 10; ticks++ {
		s.Tick()
	}
	if ticks != 3 {
		t.Errorf("three ticks' bytes were repaid after %d ticks", ticks)
	}
}

func TestAppendsDuringAFetchAreExemptFromTheRate(t *testing.T) {
	var f Fetcher
	f.Appended(1000) // nobody is catching up
	f.Add(Request{})
	f.Appended(150)
	for _, want := range []int{100, 50, 0} {
		result := &Fetched{bytes: 100}
		if f.Done(result); result.exempt != want {
			t.Errorf("%d bytes are exempt, want %d", result.exempt, want)
		}
	}
}
