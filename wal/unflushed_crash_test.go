package wal

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

// flagWorld runs a script as an owner that acknowledges written entries. It forks the machine before the changes of the
// disk and of the watermark file, crashes each fork, and checks the recovered log and its MayHaveLost.
type flagWorld struct {
	*world
	every int // one in so many changes is forked
	err   error

	confirmed int  // the newest state that the owner has acknowledged
	flagged   bool // the flag may be set
	suspect   bool // a start has reported MayHaveLost, and the owner has not cleared the flag since
	clearing  bool // it is doing so
	blind     bool // this incarnation has no watermark file

	forks, losses int
}

func newFlagWorld(seed uint64, strategy fsync.Strategy, every int) *flagWorld {
	o := processOptions{seed: seed, strategy: strategy, segBytes: 16 << 10}
	w := &flagWorld{world: newWorld(memfs.New(), o), every: every}
	w.fs = &tapFS{inner: w.mem, tap: w.fork}
	return w
}

// tapMemory calls tap before every change.
type tapMemory struct {
	fsync.Memory
	tap func(op string, mids []mid)
}

func (m tapMemory) Open(key fsync.RegionKey) (fsync.Region, error) {
	r, err := m.Memory.Open(key)
	return tapRegion{r, m.tap}, err
}

func (m tapMemory) Create(key fsync.RegionKey) (fsync.Region, error) {
	m.tap("create the watermark file", nil)
	r, err := m.Memory.Create(key)
	return tapRegion{r, m.tap}, err
}

type tapRegion struct {
	fsync.Region
	tap func(op string, mids []mid)
}

func (r tapRegion) Grow(n int) error {
	r.tap("grow the watermark file", nil)
	return r.Region.Grow(n)
}

func (r tapRegion) Store(i int, v uint64) {
	r.tap(fmt.Sprintf("store word %d", i), nil)
	r.Region.Store(i, v)
}

func (r tapRegion) Remove() error {
	r.tap("remove the watermark file", nil)
	return r.Region.Remove()
}

// outage is a crash, and what it does to the watermark file.
type outage struct {
	kind       crashKind
	keepMemory bool // only the disk loses power
}

var outages = []outage{{killed, true}, {powerNone, false}, {powerNone, true}, {powerRandom, true}}

func (o outage) strike(w *world, disk *memfs.FS) {
	disk.KeepMemory(o.keepMemory)
	o.kind.crash(disk, w.rng)
}

func (w *flagWorld) fork(op string, mids []mid) {
	if w.err != nil || w.rng.IntN(w.every) > 0 {
		return
	}
	w.forks++
	for _, o := range outages {
		disk := w.mem.Clone()
		var err error
		if len(mids) > 0 && o.kind != powerNone {
			err = mids[w.rng.IntN(len(mids))](disk)
		}
		if err == nil {
			o.strike(w.world, disk)
			_, _, err = w.judge(disk, o.kind)
		}
		if err != nil {
			w.err = fmt.Errorf("crash before %s (%+v): %w", op, o, err)
			return
		}
	}
}

// judge recovers a crashed disk, and returns the state of the model that it is in.
func (w *flagWorld) judge(disk *memfs.FS, kind crashKind) (*process, int, error) {
	lo, hi := w.bounds(kind != killed)
	own := w.o.memory
	w.o.memory = disk.Memory()
	p, k, err := w.recoverAndCheck(disk, disk, lo, hi, w.rng.Uint64())
	w.o.memory = own
	if err != nil {
		return nil, 0, err
	}
	if k < w.confirmed {
		w.losses++
	}
	switch got := p.log.Recovered(); {
	case got.MayHaveLost != got.HardState.Unflushed:
		err = fmt.Errorf("the flag and the verdict differ: %+v", got)
	case !got.MayHaveLost && k < w.confirmed:
		err = fmt.Errorf("the log is trusted in state %d, but state %d was acknowledged", k, w.confirmed)
	case !got.MayHaveLost && w.suspect && !w.clearing:
		err = errors.New("the log is trusted before its owner has ended the recovery")
	case got.MayHaveLost && !w.suspect && !w.flagged:
		err = errors.New("the log is not trusted although everything was flushed")
	case got.MayHaveLost && !w.suspect && kind == killed && !w.blind:
		err = errors.New("the log is not trusted after a kill")
	}
	return p, k, err
}

// open starts an incarnation.
func (w *flagWorld) open(blind bool) error {
	w.o.memory = tapMemory{w.mem.Memory(), w.fork}
	if w.blind = blind; blind {
		w.o.memory = nil
	}
	if err := w.start(); err != nil {
		return err
	}
	lost := w.log.Recovered().MayHaveLost
	if lost != w.suspect && !(lost && blind && w.flagged) {
		return fmt.Errorf("MayHaveLost is %v after a start", lost)
	}
	w.suspect, w.flagged, w.sure = lost, lost, w.acked
	w.hard = HardState{Term: w.log.HardState().Term, Vote: w.log.HardState().Vote}
	return nil
}

// restart crashes the machine itself. A copy tells the model what the recovery will find.
func (w *flagWorld) restart(o outage, blind bool) error {
	o.strike(w.world, w.mem)
	p, k, err := w.judge(w.mem.Clone(), o.kind)
	if err != nil {
		return err
	}
	sure, hard := min(w.sure, k), w.hard
	w.adopt(p, k)
	w.hard, w.hardNext = hard, hard // the recovery has not raised the term yet
	w.sure, w.confirmed, w.suspect = sure, min(w.confirmed, k), p.log.Recovered().MayHaveLost
	clear(w.held)
	return w.open(blind)
}

// setState stores a hard state in the model's term or the next.
func (w *flagWorld) setState(flag, vote bool) error {
	h := w.log.HardState()
	if h.Unflushed = false; vote {
		h = HardState{Term: max(h.Term, w.now().last().Term) + 1, Vote: 1 + w.rng.Uint64N(8)}
	}
	w.hardNext, w.flagged = h, w.flagged || flag
	h.Unflushed = flag
	if err := w.log.SetHardState(h); err != nil {
		return err
	}
	w.hard, w.flagged = w.hardNext, flag
	return nil
}

// clearFlag parks the log, or ends its recovery.
func (w *flagWorld) clearFlag() error {
	if err := w.flush1(); err != nil {
		return err
	}
	w.clearing = true
	err := w.setState(false, false)
	w.suspect, w.clearing = false, false
	return err
}

// stop stops cleanly and starts again.
func (w *flagWorld) stop() error {
	if err := w.store.Close(); err != nil {
		return err
	}
	w.sure, w.loose, w.flagged = w.acked, nil, w.suspect
	return w.open(false)
}

// commitWritten commits every entry and retains its bodies.
func (w *flagWorld) commitWritten() {
	for _, e := range w.now().entries {
		if e.mark.Index <= w.commit {
			continue
		}
		w.commit = e.mark.Index
		for _, c := range e.commits {
			if !w.gone[c.Ref] {
				w.hold(c.Ref)
				w.log.Retain(c.Ref)
			}
		}
	}
}

// snapshotFlushed takes a snapshot of what is both committed and flushed, below the unflushed entries.
func (w *flagWorld) snapshotFlushed() error {
	e := w.now().entry(min(w.commit, w.log.Flushed().Index))
	if e == nil || e.mark.Index <= w.snap.Index {
		return nil
	}
	return w.writeSnapshot(e.mark, func(commit func() error) error { return commit() })
}

// replaceWithLarge truncates all that is uncommitted, in the batch of an entry with a large body.
func (w *flagWorld) replaceWithLarge() error {
	from := max(w.commit, w.now().base.Index) + 1
	if from > w.now().last().Index {
		return nil
	}
	w.term++
	w.loose = nil
	c := w.newCommit(66_000, true)
	f, err := w.writeLarge(c)
	if err != nil {
		return err
	}
	return w.appendEntries(&Append{Truncate: from, Large: []*BodyFile{f}}, 1, c)
}

// repeatBodies appends the live inline bodies again, as if they had arrived twice.
func (w *flagWorld) repeatBodies() error {
	a := &Append{}
	for _, c := range w.now().commits() {
		if w.held[c.Ref] && !c.Large && a.Size() < segment.BatchMax/2 {
			a.Bodies = append(a.Bodies, Body{c.Ref, payload(c.Ref, int(c.Length))})
		}
	}
	return w.append(a)
}

// step adds to the steps of world, and replaces those that write the hard state or take a snapshot.
func (w *flagWorld) step(c byte) error {
	switch c {
	case 'u':
		return w.setState(true, false)
	case 'U':
		return w.clearFlag()
	case 'h':
		return w.setState(w.log.HardState().Unflushed, true)
	case 'z':
		return w.stop()
	case 'K', 'N': // a kill; after N the node runs without a watermark file
		return w.restart(outages[0], c == 'N')
	case '1', '2', '3':
		return w.restart(outages[c-'0'], false)
	case 'w':
		w.commitWritten()
		return nil
	case 's':
		return w.snapshotFlushed()
	case 'L':
		return w.replaceWithLarge()
	case 'd':
		return w.repeatBodies()
	}
	return w.world.step(c)
}

func (w *flagWorld) run(steps string) error {
	err := w.open(false)
	for i := 0; i < len(steps) && err == nil && w.err == nil; i++ {
		if err = errors.Join(w.step(steps[i]), w.err); err != nil {
			return fmt.Errorf("step %d (%c) of %s: %w", i, steps[i], steps, err)
		}
		if w.log.HardState().Unflushed && !w.suspect {
			w.confirmed = w.acked
		}
	}
	w.fork("the end", nil)
	return errors.Join(err, w.err)
}

// The scripts of the flag, the watermark file and the clean marker.
const (
	scriptTrusted   = "auahtafaUauaKuaz"
	scriptDoubt     = "uaa2aaaahazU"
	scriptBlind     = "uaNUua"
	scriptReplaced  = "u" + "lL" + "lL" + "lLaaa"
	scriptRepeated  = "uaAAAJfwsfJdT"
	scriptTombstone = "ulwVVVaaaaaa"
)

// TestUnflushedCrashEverywhere kills the process or cuts the power before every change of the disk and of the watermark
// file. A trusted log never lacks an acknowledged entry, and a kill alone leaves it trusted.
func TestUnflushedCrashEverywhere(t *testing.T) {
	relaxGC(t)
	smallSegments(t, 16<<10)
	for _, steps := range []string{
		scriptTrusted, scriptDoubt, scriptBlind, scriptReplaced, scriptRepeated, scriptTombstone,
	} {
		w := newFlagWorld(seedOf(t), fsync.Files, 1)
		must(t, w.run(steps))
		if w.forks < 40 || w.losses == 0 {
			t.Errorf("%s: only %d forks, and %d losses", steps, w.forks, w.losses)
		}
		t.Logf("%s: %d forks, %d losses", steps, w.forks, w.losses)
	}
}

// flagMutations are the rules that the scripts check.
var flagMutations = []mutation{
	{name: scriptTrusted + ": not trusted after a kill", off: &off.watermarkFirst},
	{name: scriptTrusted + ": was acknowledged", off: &off.watermarkRecord},
	{name: scriptTrusted + ": was acknowledged", off: &off.watermarkNeeded},
	{name: scriptTrusted + ": was acknowledged", off: &off.watermarkCompare},
	{name: scriptTrusted + ": not trusted after a kill", off: &off.watermarkHandOver},
	{name: scriptTrusted + ": although everything was flushed", off: &off.closeClears},
	{name: scriptBlind + ": the log is trusted", off: &off.watermarkOwner},
	{name: scriptDoubt + ": before its owner has ended", off: &off.watermarkRelease},
	{name: scriptDoubt + ": before its owner has ended", off: &off.doubtGetsNoSlot},
	{name: scriptDoubt + ": before its owner has ended", off: &off.closeKeepsDoubt},
	{name: scriptReplaced + ": is corrupt", off: &off.largeAgain},
	{name: scriptTombstone + ": is corrupt", off: &off.largeUnneeded},
	{name: scriptRepeated + ": absent", off: &off.repeatFlush},
}

// TestUnflushedNeedsEachRule switches off each rule in turn. Its script must then fail with the text in its name.
func TestUnflushedNeedsEachRule(t *testing.T) {
	tier.Volume(t)
	relaxGC(t)
	smallSegments(t, 16<<10)
	for i, m := range flagMutations {
		steps, want, _ := strings.Cut(m.name, ": ")
		*m.off = true
		err := newFlagWorld(1, fsync.Files, 1).run(steps)
		*m.off = false
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("without rule %d the result is %v, want %q", i, err, want)
		}
	}
}

// unflushedSteps has few flushes, so that a crash meets many unflushed batches in several segments.
const unflushedSteps = "aaaaaaaaAAAAbblllLLxvVVttRCdddwwwwjJJsssTTTDeuuuuhiBffUzKN123"

// TestUnflushedRandom runs random scripts. WEIDA_RUNS sets their number, and WEIDA_SEED repeats one.
func TestUnflushedRandom(t *testing.T) {
	relaxGC(t)
	smallSegments(t, 16<<10)
	base, runs := seedOf(t), runsOf(t, 8)
	for i := range runs {
		seed := base*1_000_003 + uint64(i)
		if runs == 1 {
			seed = base
		}
		rng := newRand(seed)
		steps := []byte{'u'}
		for range 80 {
			steps = append(steps, unflushedSteps[rng.IntN(len(unflushedSteps))])
		}
		w := newFlagWorld(seed, []fsync.Strategy{fsync.Files, fsync.Files, fsync.Whole}[rng.IntN(3)], 40)
		if err := guarded(func() error { return w.run(string(steps)) }); err != nil {
			t.Errorf("WEIDA_SEED=%d WEIDA_RUNS=1: %v", seed, err)
		}
	}
}
