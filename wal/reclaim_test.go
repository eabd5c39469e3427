package wal

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"weida/fsync/memfs"
	"weida/segment"
)

// rollEarly does what an owner does before it takes a snapshot to return space.
func (w *world) rollEarly() error {
	if err := w.log.VoidReplaced(); err != nil {
		if err := w.jobs(); err != nil {
			return err
		}
	}
	w.log.Roll()
	if err := w.flush1(); err != nil {
		return err
	}
	return w.jobs()
}

// A log that leaves its segments early, drops all of them and saves checkpoints in between loses nothing and is not
// called corrupt, wherever it crashes. The script also truncates and installs snapshots before and after each.
func TestEarlyRollCrashEverywhere(t *testing.T) {
	hurry(t)
	smallSegments(t, 16<<10)
	seed := seedOf(t)
	w := newWorld(memfs.New(), lifeOptions{seed: seed, segBytes: 16 << 10})
	s := &suite{w: w, rng: newRand(seed + 1), second: secondCrash(), fail: func(err error) { t.Error(err) }}
	w.fs = &tapFS{inner: w.mem, tap: func(op string, mids []mid) {
		s.fork(op, mids)
		s.stop = t.Failed()
	}}
	must(t, runScript(w, "aafpcesTp"+"zaaptp"+"aieTpz"+"afcaaBeTpa"))
	s.fork("the end", nil)
}

// An estimate counts the active segment once at most a quarter of it is live, and Roll lets it go.
func TestReclaimActiveSegment(t *testing.T) {
	for _, stay := range []int{0, 10, 50} {
		t.Run(fmt.Sprint(stay, " of 100 stay"), func(t *testing.T) {
			l := mustLife(t, memfs.New(), lifeOptions{})
			l.appendFlushed(t, 100, 4000)
			var settled []segment.BodyRef
			for seq := range 100 {
				ref := segment.BodyRef{Term: 1, Seq: uint64(seq + 1)}
				if l.log.Retain(ref); seq < 100-stay {
					settled = append(settled, ref)
				}
			}
			gain := l.log.Reclaimable(slices.Values(settled))
			if gain.Live != int64(stay) || gain.Active != (stay < 25) {
				t.Fatalf("%+v", gain)
			}
			if !gain.Active {
				return
			}
			before := l.log.Stats()
			l.log.Roll()
			must(t, l.jobs())
			if l.log.Rolling() {
				t.Fatal("the segment is not sealed")
			}
			must(t, writeSnapshotAt(l.log, l.log.Last(), 10))
			for _, ref := range settled {
				l.log.Release(ref)
			}
			l.log.Trim()
			must(t, l.jobs())
			after := l.log.Stats()
			freed := before.LogBytes + before.PayloadBytes - after.LogBytes - after.PayloadBytes
			if freed < gain.Bytes*9/10 || after.LiveBodies != int64(stay) {
				t.Fatalf("%d bytes freed, %d estimated: %+v", freed, gain.Bytes, after)
			}
		})
	}
}

// A reservation that was never used does not make the next segment of an idle log larger.
func TestParkEndsReservation(t *testing.T) {
	l := mustLife(t, memfs.New(), lifeOptions{})
	l.appendFlushed(t, 100, 4000)
	must(t, l.log.Reserve(segment.BatchMax))
	if err := l.log.Park(); err != nil && !errors.Is(err, ErrNotReady) {
		t.Fatal(err)
	}
	l.log.Roll()
	must(t, l.jobs())
	if s := l.log.cur; l.log.Rolling() || s.size != l.log.firstBytes {
		t.Errorf("segment %d has %d bytes, want a new one of %d", s.file.Segment, s.size, l.log.firstBytes)
	}
}
