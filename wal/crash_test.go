package wal

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal/internal/format"
)

// crashKind is how the machine goes down.
type crashKind int

const (
	killed crashKind = iota
	powerNone
	powerRandom
	powerAll
	crashKinds
)

func (k crashKind) String() string {
	return [...]string{"kill -9", "power cut, nothing kept", "power cut, some kept", "power cut, all kept"}[k]
}

func (k crashKind) crash(fs *memfs.FS, rng *rand.Rand) {
	switch k {
	case killed:
		fs.Kill()
	case powerNone:
		fs.PowerCut(memfs.KeepNone, rng)
	case powerRandom:
		fs.PowerCut(memfs.KeepRandom, rng)
	case powerAll:
		fs.PowerCut(memfs.KeepAll, rng)
	}
}

// recoverAndCheck opens the log on a crashed disk and compares it with the model.
func (w *world) recoverAndCheck(fs fsync.FS, mem *memfs.FS, lo, hi int, seed uint64) (*process, int, error) {
	o := w.o
	o.boot, o.seed = mem.BootID(), seed
	l, err := openProcess(fs, o)
	if err != nil {
		return nil, 0, fmt.Errorf("open: %w", err)
	}
	k, err := w.find(l.log, lo, hi)
	if err != nil {
		return nil, 0, err
	}
	if l.event(EventSnapshotPassed) {
		return nil, 0, fmt.Errorf("a snapshot was called damaged that is not: %+v", l.events)
	}
	if f := l.log.Flushed(); f != l.log.Last() {
		return nil, 0, fmt.Errorf("flushed %+v after opening, last %+v", f, l.log.Last())
	}
	return l, k, nil
}

// appendAndReopen appends to a recovered log, flushes, cuts the power and reopens it. Both the recovered and the new
// entries must be present.
func (w *world) appendAndReopen(l *process, mem *memfs.FS, k int, seed uint64) error {
	last := l.log.Last()
	term := max(l.log.HardState().Term, last.Term, w.term) + 1
	if err := l.append(oneEntry(last.Index+1, term, 1, 700)); err != nil {
		return fmt.Errorf("append after recovery: %w", err)
	}
	if err := l.flush(); err != nil {
		return fmt.Errorf("flush after recovery: %w", err)
	}
	if want := (Mark{Term: term, Index: last.Index + 1}); l.log.Flushed() != want {
		return fmt.Errorf("flushed %+v after recovery, want %+v", l.log.Flushed(), want)
	}
	mem.PowerCut(memfs.KeepNone, nil)
	o := w.o
	o.boot, o.seed = mem.BootID(), seed
	again, err := openProcess(mem, o)
	if err != nil {
		return fmt.Errorf("open after recovery and append: %w", err)
	}
	s := w.state(k).copy()
	ref := segment.BodyRef{Term: term, Seq: 1}
	c := commitOf(ref, 700, false)
	data := segment.AppendData(nil, []segment.Commit{c}, fmt.Appendf(nil, "cmd %d.%d", term, last.Index+1))
	s.entries = append(s.entries[:len(s.entries):len(s.entries)],
		&modelEntry{Mark{Term: term, Index: last.Index + 1}, segment.EntryNormal, data, []segment.Commit{c}})
	if err := w.compare(again.log, &s); err != nil {
		return fmt.Errorf("after recovery, append and power cut: %w", err)
	}
	return w.checkRest(again.log, &s)
}

// suite crashes a running script at forks of its disk.
type suite struct {
	w      *world
	rng    *rand.Rand
	second int // every n-th crash is followed by crashes at every call of recovery; 0: never
	skip   int // how many forks are left out after each one that is tried
	forks  int
	opens  int
	fail   func(error) // called for each failure
	stop   bool
}

// fork is the hook that tapFS calls before each change to the disk.
func (s *suite) fork(op string, mids []mid) {
	s.crashAll(op, nil)
	for i, m := range mids {
		s.crashAll(fmt.Sprintf("%s, page %d of it", op, i+1), m)
	}
}

func (s *suite) crashAll(op string, m mid) {
	if s.stop {
		return
	}
	if s.forks++; s.forks%(s.skip+1) != 0 {
		return
	}
	kinds := []crashKind{killed, powerNone, powerRandom, powerAll}
	if strings.HasPrefix(op, "fsync ") {
		// A directory is about to be flushed, and any subset of its changes may survive. One random draw would rarely
		// hit a given subset.
		kinds = append(kinds, slices.Repeat([]crashKind{powerRandom}, 4)...)
	}
	for _, kind := range kinds {
		if m != nil && kind == powerNone {
			continue // the same as before the call
		}
		disk := s.w.mem.Clone()
		if m != nil {
			if err := m(disk); err != nil {
				s.report(op, kind, err)
				return
			}
		}
		if err := s.crashOne(disk, kind); err != nil {
			s.report(op, kind, err)
		}
	}
}

func (s *suite) report(op string, kind crashKind, err error) {
	s.fail(fmt.Errorf("crash before %s (%v): %w", op, kind, err))
}

func (s *suite) crashOne(disk *memfs.FS, kind crashKind) error {
	w := s.w
	lo, hi := w.bounds(kind != killed)
	kind.crash(disk, s.rng)
	seed := s.rng.Uint64()
	var first *memfs.FS
	twice := s.second > 0 && s.rng.IntN(s.second) == 0
	if twice {
		first = disk.Clone()
	}
	s.opens++
	l, k, err := w.recoverAndCheck(w.under(disk), disk, lo, hi, seed)
	if err != nil {
		return err
	}
	if twice {
		if err := s.crashTwice(first, lo, hi, seed); err != nil {
			return err
		}
	}
	if s.rng.IntN(4) == 0 {
		return w.appendAndReopen(l, disk, k, seed+1)
	}
	return nil
}

// under wraps a disk in the world's mutation, if it has one.
func (w *world) under(disk fsync.FS) fsync.FS {
	if w.lies == nil {
		return disk
	}
	return w.lies(disk)
}

// crashTwice crashes the recovery itself before each of its calls that change the disk.
func (s *suite) crashTwice(disk *memfs.FS, lo, hi int, seed uint64) error {
	w := s.w
	var failed error
	tap := &tapFS{inner: w.under(disk)}
	tap.tap = func(op string, mids []mid) {
		if failed != nil {
			return
		}
		kind := crashKind(s.rng.IntN(int(crashKinds)))
		fork := disk.Clone()
		if len(mids) > 0 && s.rng.IntN(2) == 0 {
			failed = mids[s.rng.IntN(len(mids))](fork)
		}
		kind.crash(fork, s.rng)
		s.opens++
		from := lo
		if kind != killed { // what the first crash left in the cache is lost in the second
			from = min(lo, w.sure)
		}
		if failed == nil {
			_, _, failed = w.recoverAndCheck(w.under(fork), fork, from, hi, seed+2)
		}
		if failed != nil {
			failed = fmt.Errorf("and in recovery before %s (%v): %w", op, kind, failed)
		}
	}
	o := w.o
	o.boot, o.seed = disk.BootID(), seed
	_, err := openProcess(tap, o)
	return errors.Join(failed, err)
}

// script returns the steps of the exhaustive suites. It has every kind of step, several rolls, and trims after each
// kind of snapshot, in an order that exercises each recovery rule.
const script = "haafaAraHf" + "tacfab" + "lAAJAAJf" + "lafcas" + "JTaaxj" + "vaAfc" + "sTtrafc" + "paabaf" +
	"zaatHfcs" + "TlaiaafaA" + "fcsTJpiatf" + "aczaAafcsTa" +
	"CRafVcBaafcsTDJ" + "aaRCfcVsaBzTaBfTaacsTJ" + "AaafcsTAaafcsTAaf"

func runScript(w *world, steps string) error {
	if err := w.start(); err != nil {
		return err
	}
	for i := range len(steps) {
		if err := w.step(steps[i]); err != nil {
			return fmt.Errorf("step %d (%c): %w", i, steps[i], err)
		}
	}
	return nil
}

var strategies = map[string]fsync.Strategy{"files": fsync.Files, "whole": fsync.Whole, "auto": fsync.Auto}

// TestCrashEverywhere crashes a script before every call that changes the disk and in the middle of every write, with
// each kind of crash and each flush strategy. It also crashes some of the recoveries, or all with WEIDA_TIER=soak.
func TestCrashEverywhere(t *testing.T) {
	tier.Search(t)
	relaxGC(t)
	smallSegments(t, 16<<10)
	for name, strategy := range strategies {
		t.Run(name, func(t *testing.T) {
			seed := seedOf(t)
			w := newWorld(memfs.New(), processOptions{seed: seed, strategy: strategy, segBytes: 16 << 10})
			s := &suite{w: w, rng: newRand(seed + 1), second: secondCrash(), fail: func(err error) { t.Error(err) }}
			s.skip = tier.Size(t, 16, 0)
			w.fs = &tapFS{inner: w.mem, tap: func(op string, mids []mid) {
				s.fork(op, mids)
				if t.Failed() {
					s.stop = true
				}
			}}
			must(t, runScript(w, script))
			s.fork("the end", nil)
			if w.acked < 35 || s.forks < 300 {
				t.Fatalf("only %d states and %d crashes: the script does not do what it should", w.acked, s.forks)
			}
			t.Logf("seed %d: %d states, %d forks, %d recoveries", seed, w.acked, s.forks, s.opens)
		})
	}
}

// tapFS calls a hook before every call that changes the disk, so that a test can fork the disk there. For a write, mid
// applies some whole pages of it to a fork.
type tapFS struct {
	inner fsync.FS
	tap   func(op string, mids []mid)
}

// mid applies the first part of a call to a fork.
type mid func(fork *memfs.FS) error

func (t *tapFS) call(op, path string, mids ...mid) {
	if t.tap != nil {
		t.tap(op+" "+path, mids)
	}
}

func (t *tapFS) file(f fsync.File, name string, err error) (fsync.File, error) {
	if err != nil {
		return nil, err
	}
	return &tapFile{f, t, name}, nil
}

func (t *tapFS) Create(name string) (fsync.File, error) {
	t.call("create", name)
	f, err := t.inner.Create(name)
	return t.file(f, name, err)
}

func (t *tapFS) Open(name string, access fsync.Access) (fsync.File, error) {
	f, err := t.inner.Open(name, access)
	return t.file(f, name, err)
}

func (t *tapFS) OpenDir(name string) (fsync.Dir, error) {
	d, err := t.inner.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &tapDir{d, t, name}, nil
}

func (t *tapFS) Mkdir(name string) error {
	t.call("mkdir", name)
	return t.inner.Mkdir(name)
}

func (t *tapFS) Rename(oldName, newName string) error {
	t.call("rename", oldName)
	return t.inner.Rename(oldName, newName)
}

func (t *tapFS) Remove(name string) error {
	t.call("remove", name)
	return t.inner.Remove(name)
}

func (t *tapFS) List(name string) ([]fsync.Entry, error) { return t.inner.List(name) }

func (t *tapFS) Lock(name string) (io.Closer, error) {
	t.call("lock", name)
	return t.inner.Lock(name)
}

func (t *tapFS) Space(name string) (fsync.Space, error) { return t.inner.Space(name) }

type tapFile struct {
	fsync.File
	fs   *tapFS
	name string
}

func (f *tapFile) Path() string { return f.name }

func (f *tapFile) WriteAt(p []byte, off int64) (int, error) {
	var mids []mid
	for edge := (off/format.BlockBytes + 1) * format.BlockBytes; edge < off+int64(len(p)); edge += format.BlockBytes {
		n := edge - off
		mids = append(mids, func(fork *memfs.FS) error {
			g, err := fork.Open(f.name, fsync.ReadWrite)
			if err != nil {
				return err
			}
			_, err = g.WriteAt(p[:n], off)
			return format.JoinClose(err, g)
		})
	}
	f.fs.call(fmt.Sprintf("write [%d, %d)", off, off+int64(len(p))), f.name, mids...)
	return f.File.WriteAt(p, off)
}

func (f *tapFile) Sync() error {
	f.fs.call("fdatasync", f.name)
	return f.File.Sync()
}

func (f *tapFile) Allocate(off, n int64) error {
	f.fs.call("fallocate", f.name)
	return f.File.Allocate(off, n)
}

func (f *tapFile) DropCache(off, n int64) error {
	f.fs.call("fadvise", f.name)
	return f.File.DropCache(off, n)
}

type tapDir struct {
	fsync.Dir
	fs   *tapFS
	name string
}

func (d *tapDir) Path() string { return d.name }

func (d *tapDir) Sync() error {
	d.fs.call("fsync", d.name)
	return d.Dir.Sync()
}

func (d *tapDir) SyncFS() error {
	d.fs.call("syncfs", d.name)
	return d.Dir.SyncFS()
}

// stepCodes lists the steps of a random script. A step's frequency here is its weight.
const stepCodes = "aaaaaaAAbbllxvvVttRCrrrffffjjJcccssiBDTTThHpz"

// TestCrashRandom runs random scripts over several incarnations. Each ends with a random kind of crash at a random
// call, sometimes after a full disk or with a second crash during recovery. WEIDA_RUNS sets the number of runs, and
// WEIDA_SEED repeats one.
func TestCrashRandom(t *testing.T) {
	tier.Search(t)
	relaxGC(t)
	smallSegments(t, 16<<10)
	base, runs := seedOf(t), runsOf(t, 400)
	for i := range runs {
		seed := base*1_000_003 + uint64(i)
		if runs == 1 {
			seed = base
		}
		if trail, err := randomRun(seed, fsync.Auto, nil); err != nil {
			t.Fatalf("WEIDA_SEED=%d WEIDA_RUNS=1: %v\nsteps: %s", seed, err, trail)
		}
	}
}

// randomRun runs one random script; trail lists its steps. A strategy other than Auto is forced.
func randomRun(seed uint64, forced fsync.Strategy, lies func(fsync.FS) fsync.FS) (trail string, err error) {
	var done strings.Builder
	rng := newRand(seed)
	o := processOptions{
		seed: seed, segBytes: []int64{16 << 10, 24 << 10, 64 << 10}[rng.IntN(3)],
		strategy: []fsync.Strategy{fsync.Auto, fsync.Files, fsync.Whole}[rng.IntN(3)],
	}
	if forced != fsync.Auto {
		o.strategy = forced
	}
	w := newWorld(memfs.New(), o)
	w.lies = lies
	for range 1 + rng.IntN(4) {
		fault := faultfs.New(w.under(w.mem))
		fault.Count(faultfs.Changes...)
		n := 1 + rng.IntN(1<<(2+rng.IntN(8)))
		switch rng.IntN(3) {
		case 0:
			fault.DieBefore(n)
		case 1:
			fault.DieAfter(n)
		case 2:
			fault.DieDuring(n, 1+rng.IntN(8))
		}
		w.fs = fault
		if err := w.runUntilCrash(&done, fault); err != nil {
			return done.String(), err
		}
		if err := w.crashAndRecover(&done); err != nil {
			return done.String(), err
		}
	}
	return done.String(), nil
}

// runUntilCrash runs random steps until the process crashes or has run enough of them.
func (w *world) runUntilCrash(done *strings.Builder, fault *faultfs.FS) error {
	err := w.start()
	for range 1 + w.rng.IntN(60) {
		if err != nil {
			break
		}
		c := stepCodes[w.rng.IntN(len(stepCodes))]
		done.WriteByte(c)
		full := w.rng.IntN(24) == 0 && !strings.ContainsRune("zpT", rune(c))
		if full {
			done.WriteByte('!')
			w.mem.SetCapacity(w.mem.Used() + int64(w.rng.IntN(3))*format.BlockBytes)
		}
		err = w.step(c)
		w.mem.SetCapacity(0)
		if full && errors.Is(err, fsync.ErrDiskFull) && !errors.Is(err, fsync.ErrPoisoned) {
			err = w.log.Advance()
		}
	}
	if err != nil && !fault.Dead() {
		return fmt.Errorf("a step failed although nothing was wrong: %w", err)
	}
	return nil
}

// crashAndRecover crashes the machine and recovers, sometimes with a second crash. The recovered log becomes the
// model's current state.

func (w *world) crashAndRecover(done *strings.Builder) error {
	kind := crashKind(w.rng.IntN(int(crashKinds)))
	lo, hi := w.bounds(kind != killed)
	kind.crash(w.mem, w.rng)
	fmt.Fprintf(done, " [%v", kind)
	for range w.rng.IntN(3) {
		fault := faultfs.New(w.under(w.mem))
		fault.Count(faultfs.Changes...)
		fault.DieDuring(1+w.rng.IntN(40), 1)
		o := w.o
		o.boot, o.seed = w.mem.BootID(), w.rng.Uint64()
		_, err := openProcess(fault, o)
		if err != nil && !fault.Dead() {
			return fmt.Errorf("recovery: %w", err)
		}
		again := crashKind(w.rng.IntN(int(crashKinds)))
		fmt.Fprintf(done, ", again %v", again)
		if again != killed && err != nil {
			lo = min(lo, w.sure)
		}
		again.crash(w.mem, w.rng)
	}
	done.WriteString("] ")
	l, k, err := w.recoverAndCheck(w.under(w.mem), w.mem, lo, hi, w.rng.Uint64())
	if err != nil {
		return err
	}
	w.adopt(l, k)
	w.mem.Kill()
	return nil
}

// adopt makes a recovered log the model's current state.
func (w *world) adopt(l *process, k int) {
	w.states = append(w.states[:min(k, w.acked)+1], func() []modelState {
		if k > w.acked {
			return []modelState{*w.next}
		}
		return nil
	}()...)
	w.acked, w.sure, w.next, w.doubt = k, k, nil, false
	maps.DeleteFunc(w.born, func(_ Mark, born int) bool { return born > k })
	w.note(k)
	got := l.log.Recovered()
	w.snap, w.snapNext, w.hard, w.hardNext = got.Snapshot, got.Snapshot, got.HardState, got.HardState
	w.term = max(w.term, got.HardState.Term, got.Last.Term)
	w.commit = max(min(w.commit, got.Last.Index), w.snap.Index)
	w.loose = nil
}
