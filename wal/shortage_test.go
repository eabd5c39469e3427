package wal

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal/internal/format"
)

// shortages are the calls that can fail for want of descriptors or memory before anything is written.
var shortages = []struct {
	op  faultfs.Op
	err error
}{
	{faultfs.OpOpen, syscall.EMFILE},
	{faultfs.OpCreate, syscall.EMFILE},
	{faultfs.OpOpenDir, syscall.ENFILE},
	{faultfs.OpList, syscall.EMFILE},
	{faultfs.OpRead, syscall.ENOMEM},
	{faultfs.OpAllocate, syscall.ENOMEM},
	{faultfs.OpRename, syscall.ENOMEM},
}

// TestShortageRandom runs random scripts in which calls fail in bursts with a shortage. No step poisons the log or
// finds corruption, no file is left over, and recovery after a crash matches the model.
func TestShortageRandom(t *testing.T) {
	tier.Volume(t)
	relaxGC(t)
	smallSegments(t, 16<<10)
	base := seedOf(t)
	for i := range runsOf(t, 100) {
		seed := base*1_000_003 + uint64(i)
		if trail, err := shortageRun(seed); err != nil {
			t.Fatalf("seed %d, run %d: %v\nsteps: %s", base, i, err, trail)
		}
	}
}

func shortageRun(seed uint64) (trail string, err error) {
	var done strings.Builder
	rng := newRand(seed)
	w := newWorld(memfs.New(), processOptions{seed: seed, segBytes: 16 << 10})
	fault := faultfs.New(w.mem)
	w.fs = fault
	if err := w.start(); err != nil {
		return "", err
	}
	for range 60 {
		c := (stepCodes + "eep")[rng.IntN(len(stepCodes)+3)]
		done.WriteByte(c)
		// These steps change the model before they call the log, or compare the two.
		short := rng.IntN(2) == 0 && !strings.ContainsRune("zRBitvV", rune(c))
		if short {
			kind := shortages[rng.IntN(len(shortages))]
			fault.Fail(faultfs.Match{Op: kind.op}, 1+rng.IntN(3), 1+rng.IntN(5), kind.err)
			fmt.Fprintf(&done, "(%s)", kind.op)
		}
		err := w.step(c)
		fault.Heal()
		if w.log.Advance() != nil || format.IsCorrupt(err) || err != nil && !short {
			return done.String(), errors.Join(err, w.failure())
		}
	}
	if err := w.jobs(); err != nil {
		return done.String(), err
	}
	if w.event(EventPinned) || w.event(EventQuarantined) || w.event(EventCopyRepaired) {
		return done.String(), fmt.Errorf("damage was reported: %+v", w.events)
	}
	for _, crash := range []crashKind{killed, powerRandom} {
		if err := w.crashAfterFault(faultKind{}, crash, seed); err != nil {
			return done.String(), fmt.Errorf("%v: %w", crash, err)
		}
	}
	return done.String(), nil
}

// everyShortage calls try once for each call of each kind in shortages, with that call failing.
func everyShortage(t *testing.T, fs *faultfs.FS, try func(where string)) {
	t.Helper()
	for _, kind := range shortages {
		fs.Count(kind.op)
		for n, more := 1, true; more; n++ {
			before := fs.Ops()
			fs.Fail(faultfs.Match{Op: kind.op}, n, 1, kind.err)
			try(fmt.Sprintf("%s number %d fails", kind.op, n))
			more = fs.Ops()-before >= n
			fs.Heal()
		}
	}
}

// A scrub that meets a shortage reports no damage, and finishes when it is stepped again.
func TestScrubUnderShortage(t *testing.T) {
	disk := memfs.New()
	fs := faultfs.New(disk)
	l := newScrubbedOn(t, fs, disk.BootID(), 20)
	everyShortage(t, fs, func(where string) {
		s := l.log.NewScrub(func(d Damage) { t.Errorf("%s: %+v", where, d) })
		_, done, err := s.Step(1 << 30)
		if fsync.IsShortage(err) {
			_, done, err = s.Step(1 << 30)
		}
		if !done || err != nil {
			t.Errorf("%s: done %v: %v", where, done, err)
		}
	})
}

// A verification that meets a shortage fails as a whole and has no findings.
func TestVerifyUnderShortage(t *testing.T) {
	disk, _ := fullGroup(t)
	fs := faultfs.New(disk)
	everyShortage(t, fs, func(where string) {
		_, err := VerifyStore(fs, "/node/data", func(f Finding) { t.Errorf("%s: %+v", where, f) })
		if err != nil && !fsync.IsShortage(err) {
			t.Errorf("%s: %v", where, err)
		}
	})
}

// An opening that meets a shortage fails with that error, and repairs or pins nothing.
func TestOpenUnderShortage(t *testing.T) {
	disk, l := fullGroup(t)
	must(t, l.store.Close())
	fs := faultfs.New(disk)
	everyShortage(t, fs, func(where string) {
		l, err := openProcess(fs, processOptions{segBytes: 8 << 10, boot: disk.BootID()})
		if err != nil {
			if !fsync.IsShortage(err) || format.IsCorrupt(err) {
				t.Errorf("%s: %v", where, err)
			}
			return
		}
		for seq := range uint64(55) {
			if !l.log.Retain(segment.BodyRef{Term: 1, Seq: seq + 3}) {
				t.Errorf("%s: body %d is not there", where, seq+3)
			}
		}
		if l.event(EventPinned) || l.event(EventCopyRepaired) || l.event(EventSnapshotPassed) {
			t.Errorf("%s: %+v", where, l.events)
		}
		must(t, l.store.Abandon())
	})
}
