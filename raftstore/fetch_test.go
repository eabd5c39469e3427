package raftstore

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/fixture"
	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

// fetchLog is a log with bodies 2.1 to 2.5 and a large one, 2.6, all named by entry 1.
func fetchLog(t *testing.T) (*rig, *wal.Log, []segment.Commit) {
	t.Helper()
	r := newRig(t)
	log, err := r.store.OpenLog(1)
	if err != nil {
		t.Fatal(err)
	}
	log.SetWaker(r.host.shards[0])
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
		if err := errors.Join(log.Close(), r.store.Close()); err != nil {
			t.Error(err)
		}
	})
	return r, log, commits
}

func kindsOf(t *testing.T, frames [][]byte) (bodies []BodyRef, settled, absent []BodyRef, at Index) {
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
	job := fetchJob{to: 7}
	for _, c := range commits[:4] {
		job.wants = append(job.wants, codec.Want{Index: 1, Body: c})
	}
	job.wants[3] = codec.Want{Index: 1, Body: segment.Commit{Ref: commits[3].Ref}, Loose: true}
	job.wants = append(job.wants, codec.Want{Index: 1, Body: wrong}, codec.Want{Index: 1, Body: commits[5]},
		codec.Want{Index: 1, Body: gone}, codec.Want{Index: 9, Body: later},
		codec.Want{Index: 12, Body: never}, codec.Want{Index: 5, Body: waits},
		codec.Want{Index: 3, Body: segment.Commit{Ref: fixture.Ref(2, 30)}, Loose: true},
		// The snapshot's entry is in the log, and of another term than a body that the snapshot holds.
		codec.Want{Index: 1, Body: segment.Commit{Ref: fixture.Ref(1, 3), Length: 90_000, Large: true}, Loose: true})
	found := job.run(log)
	if len(found.large) != 1 || found.large[0] != commits[5] || len(found.rest) != 0 {
		t.Fatalf("large %+v", found.large)
	}
	s := standing{
		leads: true, settled: 8, applied: 8, last: 10,
		term: func(i Index) (Term, bool) { return map[Index]Term{1: 2, 9: 3, 10: 3}[i], i == 1 || i == 9 || i == 10 },
		held: func(r BodyRef) staging.Content {
			body := fixture.Body(r, 10)
			return staging.Content{Inline: r == waits.Ref, Payload: body, Digest: segment.DigestOf(body)}
		},
	}
	bodies, settled, absent, at := kindsOf(t, found.answers(&s))
	here := []BodyRef{commits[0].Ref, commits[1].Ref, commits[2].Ref, commits[3].Ref, waits.Ref}
	if !slices.Equal(bodies, here) {
		t.Fatalf("bodies %v, want %v", bodies, here)
	}
	if !slices.Equal(settled, []BodyRef{gone.Ref, later.Ref, fixture.Ref(2, 30), fixture.Ref(1, 3)}) || at != 8 {
		t.Fatalf("settled %v as of %d", settled, at)
	}
	if !slices.Equal(absent, []BodyRef{never.Ref, wrong.Ref}) {
		t.Fatalf("absent %v", absent)
	}

	// One that does not lead never says settled: its tombstones may be of a later index than it has applied.
	s.leads = false
	_, settled, absent, _ = kindsOf(t, job.run(log).answers(&s))
	if len(settled) != 0 || len(absent) != 6 {
		t.Fatalf("settled %v, absent %v at a follower", settled, absent)
	}
	// A leader that has not applied an entry of its term vouches with the end of its log.
	s.leads, s.settled = true, 0
	if _, _, _, at = kindsOf(t, job.run(log).answers(&s)); at != 10 {
		t.Fatalf("settled as of %d", at)
	}
	// An entry of another term at that index is another entry.
	other := fetchJob{wants: []codec.Want{{Index: 9, Body: fixture.Commit(fixture.Ref(2, 40), 5)}}}
	if _, settled, absent, _ = kindsOf(t, other.run(log).answers(&s)); len(settled) != 0 || len(absent) != 1 {
		t.Fatalf("settled %v, absent %v", settled, absent)
	}
}

func TestFetchBounds(t *testing.T) {
	_, log, commits := fetchLog(t)
	var f fetcher
	for range fetchQueueMax {
		if !f.take(1, nil) {
			t.Fatal("dropped below the bound")
		}
	}
	if f.take(1, nil) {
		t.Fatal("no bound")
	}
	if _, ok := f.next(); !ok {
		t.Fatal("nothing to do")
	}
	if _, ok := f.next(); ok {
		t.Fatal("two jobs of one group")
	}
	var job fetchJob
	for range 2000 {
		job.wants = append(job.wants, codec.Want{Index: 1, Body: commits[0]})
	}
	found := job.run(log)
	if len(found.rest) == 0 || len(found.frames)+len(found.rest) != 2000 {
		t.Fatalf("%d frames, %d left", len(found.frames), len(found.rest))
	}
}
