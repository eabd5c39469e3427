package fsync

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The node fails when poisonsMax targets are poisoned within poisonWindow.
	poisonsMax   = 3
	poisonWindow = 10 * time.Second
	// lateMax bounds the targets that are late. If more are slow, the disk is the cause.
	lateMax = 8
	// A late target rejoins the shared rounds after quickMin consecutive timely flushes.
	quickMin = 8
	// A round waits for one target timeoutFactor times the usual flush time, and at least timeoutMin. The usual time is
	// known after usualMin flushes.
	timeoutFactor = 8
	timeoutMin    = 10 * time.Millisecond
	usualMin      = 16
	// A detached target is marked late if overtakenMin shared rounds finish on time during its flush.
	overtakenMin = 2
	// Up to fewLogs targets with one dirty file each are flushed side by side. A SyncFS would also commit the journal and
	// write their inodes, which doubles the requests.
	fewLogs = 8
)

// Flusher makes the files of many targets durable in shared rounds. The package comment gives its guarantees. A new
// Flusher is stepped by its caller until Start gives it its own goroutines.
type Flusher struct {
	o        Options
	failed   chan struct{}
	kick     chan struct{} // something waits, or Close was called; capacity 1
	loopDone chan struct{}
	jobs     sync.WaitGroup // goroutines that flush
	step     sync.Mutex     // held for a stepped round
	probing  sync.RWMutex   // held for writing while a bulk writer's file is probed
	closing  atomic.Bool
	reports  atomic.Uint64 // SyncFS errors so far
	bulkSum  atomic.Int64  // bytes written by bulk writers whose write-back has not started

	redo       atomic.Pointer[Redo] // nil without a ring
	aio        aioPool
	gate       directGate
	crowded    atomic.Int32  // shared rounds for which writes may still be direct
	crowding   atomic.Int32  // shared rounds within which a crowded one begins the direct writes
	overwrites atomic.Uint64 // Stats.Overwrites

	eventMu sync.Mutex
	watcher watcher

	mu      sync.Mutex
	started bool
	closed  bool
	err     error
	targets []*Target
	waiting []*Target
	spare   []*Target // buffer for the next waiting
	bulks   []*Bulk
	bad     map[Syncer]error // first failure; a later success of the same Syncer proves nothing
	poisons []time.Time      // within poisonWindow
	// poisonSeq counts the events that can explain a SyncFS error. explained is its value when the last completed
	// SyncFS began.
	poisonSeq, explained uint64
	late                 int // targets that are late
	detached             int // flushes running that no shared round waits for
	wholeBusy            bool
	wholeUsual           time.Duration // smoothed time of a SyncFS
	usual                time.Duration // smoothed time of the flush of one target by itself
	flushes              uint64        // samples in usual
	inTime               uint64        // shared rounds in which at least one target was flushed on time
	syncedAt             time.Time     // when the flush of a file last succeeded
	stats                Stats
}

// NewFlusher returns a stepped Flusher: nothing happens but in Step and Flush. It owns o.Root.
func NewFlusher(o Options) *Flusher {
	if o.Root == nil && o.Strategy != Files {
		panic("bug: fsync: Flusher without Root")
	}
	if o.Strategy != Files && MethodOf(o.Root).Strategy != Whole {
		o.Strategy = Files
	}
	return &Flusher{
		o:        o.withDefaults(),
		failed:   make(chan struct{}),
		kick:     make(chan struct{}, 1),
		loopDone: make(chan struct{}),
		bad:      map[Syncer]error{},
	}
}

// Start runs rounds on background goroutines. Step must not be called afterwards.
func (f *Flusher) Start() {
	f.step.Lock() // let a stepped round end
	defer f.step.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.started || f.closed {
		panic("bug: fsync: Flusher.Start after Start or Close")
	}
	f.started = true
	go f.loop()
	if r := f.redo.Load(); r != nil {
		r.start()
	}
}

// loop runs the shared rounds. One goroutine runs it at a time. If that goroutine gets stuck in its own flush while
// others wait, a new one takes over.
//
// Callers do not flush on their own goroutines, although the handover makes a single flush somewhat slower. Such a
// flush could not be interrupted, so a stalled disk would keep the node from exiting. Shards never wait for a flush, so
// they would gain nothing.
func (f *Flusher) loop() {
	for {
		more, left := f.sharedRound()
		if left {
			return
		}
		if more {
			continue
		}
		f.mu.Lock()
		end := f.err != nil || f.closed && len(f.waiting) == 0 && f.detached == 0
		f.mu.Unlock()
		if end {
			close(f.loopDone)
			return
		}
		select {
		case <-f.kick:
		case <-f.failed:
		}
	}
}

// Step runs one whole round on the caller's goroutine and returns false if nothing waited. Late
// targets come after the others.
func (f *Flusher) Step() bool {
	f.step.Lock()
	defer f.step.Unlock()
	if f.isStarted() {
		panic("bug: fsync: Flusher.Step after Start")
	}
	return f.steppedRound()
}

func (f *Flusher) isStarted() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.started
}

// Flush makes s durable and waits for the result. It joins the next round as a one-shot target. It is for background
// jobs and recovery. Before Start it runs the round itself.
func (f *Flusher) Flush(name string, s ...Syncer) error {
	t := f.NewTarget(name, nil)
	defer t.Close()
	done := make(chan struct{})
	t.done = done
	for _, one := range s {
		t.Dirty(one)
	}
	t.Request(1)
	if t.refused.Load() {
		return t.Err()
	}
	if err := f.await(done); err != nil {
		return err
	}
	if t.Flushed() == 1 {
		return nil
	}
	if err := t.Err(); err != nil {
		return err
	}
	return f.Err()
}

// await returns when done is closed or the node has failed.
func (f *Flusher) await(done chan struct{}) error {
	for {
		f.step.Lock()
		if f.isStarted() {
			f.step.Unlock()
			break
		}
		select {
		case <-done:
			f.step.Unlock()
			return nil
		default:
		}
		more := f.steppedRound()
		f.step.Unlock()
		if err := f.Err(); err != nil {
			return err
		}
		if !more {
			break
		}
	}
	select {
	case <-done:
		return nil
	case <-f.failed:
		return f.Err()
	}
}

// enqueue queues t for the next round.
func (f *Flusher) enqueue(t *Target) {
	if r := f.redo.Load(); r != nil && r.offer(t) {
		return
	}
	f.mu.Lock()
	closed := f.closed
	if !closed {
		f.waiting = append(f.waiting, t)
	}
	f.mu.Unlock()
	if closed {
		t.refused.Store(true)
		return
	}
	f.poke()
}

// requeue queues t again, even after Close, because its request was made before Close.
func (f *Flusher) requeue(t *Target) {
	if r := f.redo.Load(); r == nil || !r.offer(t) {
		f.requeueInPlace(t)
	}
}

func (f *Flusher) requeueInPlace(t *Target) {
	f.mu.Lock()
	f.waiting = append(f.waiting, t)
	f.mu.Unlock()
	f.poke()
}

func (f *Flusher) poke() { signal(f.kick) }

// Err is non-nil once the node's storage has failed: a lost write could not be attributed to a file, the file system is
// read-only, several targets were poisoned within ten seconds, or a flush stalled. No mark advances after that.
func (f *Flusher) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Failed is closed when Err becomes non-nil.
func (f *Flusher) Failed() <-chan struct{} { return f.failed }

// Close completes earlier requests, refuses later ones with ErrClosed and closes Root. After a failure of the node it
// does not wait for flushes, which may never return.
func (f *Flusher) Close() error {
	if r := f.redo.Load(); r != nil {
		_ = r.Abandon() // the ring has no unflushed writes that were confirmed
	}
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return nil
	}
	f.closed = true
	f.closing.Store(true)
	started := f.started
	f.mu.Unlock()
	f.poke()
	if started {
		select {
		case <-f.loopDone:
		case <-f.failed: // the loop may be stuck in a flush
		}
	} else {
		f.step.Lock()
		for f.steppedRound() {
		}
		f.step.Unlock()
	}
	err := f.Err()
	if err == nil {
		f.jobs.Wait()
		err = f.Err()
	}
	if f.o.Root != nil {
		err = errors.Join(err, f.aio.close(), f.o.Root.Close())
	}
	return err
}

// take builds the next rounds from the waiting targets: one for each late target, and a shared one for the rest. shared
// is nil if it would be empty.
func (f *Flusher) take() (shared *round, late []*round) {
	f.mu.Lock()
	list := f.waiting
	f.waiting, f.spare = f.spare, nil
	failed := f.err != nil
	f.mu.Unlock()
	if failed || len(list) == 0 {
		return nil, nil
	}
	defer f.reuse(list)
	parts := make([]part, 0, len(list))
	for _, t := range list {
		p, ok := t.snapshot()
		switch {
		case !ok:
			f.drop(t)
		case f.isLate(t):
			r := newRound(f, []part{p}, Files)
			r.rejectFailed()
			late = append(late, r)
		default:
			parts = append(parts, p)
		}
	}
	if len(parts) > 0 {
		if f.redo.Load() == nil { // a direct write would be a device request for each append again
			f.noteRound(len(parts))
		}
		if f.deviceSuffices(parts) {
			shared = newRound(f, parts, Whole)
			shared.device = true
		} else {
			shared = newRound(f, parts, f.choose(parts))
		}
		shared.rejectFailed()
		shared.findUnproved()
	}
	return shared, late
}

// reuse keeps list as the buffer for a later f.waiting.
func (f *Flusher) reuse(list []*Target) {
	clear(list)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.spare = list[:0]
}

// drop ends the wait of a one-shot target that takes no part in the round.
func (f *Flusher) drop(t *Target) {
	if t.poison.Load() == nil {
		return // busy: it is requeued when its round ends
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done != nil {
		close(t.done)
		t.done = nil
	}
}

// deviceFlusher is a Dir that can flush the cache of its device alone.
type deviceFlusher interface {
	overwritesInPlace() bool
	flushDevice() error
}

// deviceSuffices reports whether a flush of the device's cache makes the parts durable, and saves calls.
func (f *Flusher) deviceSuffices(parts []part) bool {
	root, ok := f.o.Root.(deviceFlusher)
	if !ok || len(parts) < 2 || f.o.Strategy == Files || !root.overwritesInPlace() {
		return false
	}
	overwritten := false
	for i := range parts {
		if parts[i].changed {
			return false
		}
		overwritten = overwritten || len(parts[i].syncers) > 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return overwritten && !f.wholeBusy
}

// choose picks the strategy of a shared round.
func (f *Flusher) choose(parts []part) Strategy {
	if f.o.Strategy == Files || f.o.Strategy == Auto && !f.wholePays(parts) {
		return Files
	}
	for i := range parts {
		for _, s := range parts[i].syncers {
			if !covers(f.o.Root, s) {
				return Files
			}
		}
	}
	return Whole
}

// wholePays reports whether one SyncFS is likely to be faster than flushing the parts file by file.
func (f *Flusher) wholePays(parts []part) bool {
	files, most := 0, 0
	for i := range parts {
		files, most = files+len(parts[i].syncers), max(most, len(parts[i].syncers))
	}
	if _, onOS := f.o.Root.(*osDir); onOS && most == 1 && files <= fewLogs {
		return false
	}
	if r := f.redo.Load(); r != nil && files < r.pinned() { // SyncFS would write all their files too
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	// SyncFS also writes what bulk writers left dirty, and waits for the file of a late target.
	return files > f.o.FewFiles && f.bulkSum.Load() <= f.o.BulkDirtyMax && f.detached == 0 && !f.wholeBusy
}

// Fail marks the node's storage as failed; see Err. The first reason is kept. It is safe for concurrent use.
func (f *Flusher) Fail(reason error) {
	err := fmt.Errorf("fsync: storage of this node failed: %w; what was confirmed as flushed before stays true, "+
		"nothing more will be confirmed; check the disk and the kernel log, then start the node again", reason)
	f.mu.Lock()
	if f.err != nil {
		f.mu.Unlock()
		return
	}
	f.err = err
	targets := slices.Clone(f.targets)
	f.mu.Unlock()
	f.emit(Event{Kind: EventNodeFailed, Err: err}) // before a reader of Failed ends the process
	close(f.failed)
	wakeAll(targets)
}

// wakeAll wakes each distinct Waker of the targets once.
func wakeAll(targets []*Target) {
	if len(targets) == 1 {
		if w := targets[0].waker; w != nil {
			w.Wake()
		}
		return
	}
	woken := make(map[Waker]struct{}, 8)
	for _, t := range targets {
		if t.waker == nil {
			continue
		}
		if _, again := woken[t.waker]; !again {
			woken[t.waker] = struct{}{}
			t.waker.Wake()
		}
	}
}

func (f *Flusher) emit(e Event) {
	if f.o.Event == nil {
		return
	}
	f.eventMu.Lock()
	defer f.eventMu.Unlock()
	f.o.Event(e)
}
