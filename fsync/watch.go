package fsync

import (
	"slices"
	"sync"
	"time"
)

// watcher checks each running round once per timeout. All rounds share one timer, which keeps running when a round ends
// on time. Setting and stopping a timer per round would double the overhead of a round of one file.
type watcher struct {
	mu     sync.Mutex
	rounds []*round
	timer  *time.Timer // nil before the first round
	armed  bool
	at     time.Time // when the timer fires, if armed

	resumed time.Time // the end of the process's last pause; see pauseMin
}

// pauseMin is how late a check must come to show that the process was not running, as in a paused virtual machine.
// That time says nothing about the disk, so the age of a running call then starts again.
const pauseMin = time.Second

// ageOf returns how long a call has been running since the process last resumed.
func ageOf(began, resumed, now time.Time) time.Duration {
	return min(now.Sub(began), now.Sub(resumed))
}

// watch registers the round with the watcher.
func (r *round) watch() {
	f := r.f
	timeout := f.timeout()
	w := &f.watcher
	w.mu.Lock()
	defer w.mu.Unlock()
	r.due = r.began.Add(timeout)
	w.rounds = append(w.rounds, r)
	switch {
	case w.armed && !r.due.Before(w.at):
		return
	case w.timer == nil:
		w.timer = time.AfterFunc(timeout, f.checkRounds)
	default:
		w.timer.Reset(timeout)
	}
	w.armed, w.at = true, r.due
}

// unwatch unregisters the round, unless one of its calls is still running.
func (r *round) unwatch() {
	r.mu.Lock()
	active := r.activeLocked()
	r.mu.Unlock()
	if !active {
		r.f.watcher.forget(r)
	}
}

func (w *watcher) forget(r *round) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.rounds, r); i >= 0 {
		w.rounds = slices.Delete(w.rounds, i, i+1)
	}
}

// checkRounds checks the rounds that are due and sets the timer for the next one.
func (f *Flusher) checkRounds() {
	w := &f.watcher
	now, timeout := f.o.Now(), f.timeout()
	var due []*round
	w.mu.Lock()
	if now.Sub(w.at) >= pauseMin {
		w.resumed = now
	}
	resumed := w.resumed
	for _, r := range w.rounds {
		if !now.Before(r.due) {
			r.due = now.Add(timeout)
			due = append(due, r)
		}
	}
	w.mu.Unlock()
	for _, r := range due {
		if !r.tick(now, resumed) {
			w.forget(r)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.armed = len(w.rounds) > 0; !w.armed {
		return
	}
	next := w.rounds[0].due
	for _, r := range w.rounds[1:] {
		if r.due.Before(next) {
			next = r.due
		}
	}
	w.at = next
	w.timer.Reset(next.Sub(now))
}

// activeLocked reports whether a call of the round may still be running.
func (r *round) activeLocked() bool {
	if r.open > 0 || r.detached > 0 || r.whole {
		return true
	}
	for i := range r.parts {
		if r.parts[i].worker {
			return true
		}
	}
	return false
}

// tick reports slow calls, fails the node if one has stalled, and detaches the parts that delay the others. It returns
// false when the round no longer needs watching.
//
// While a detached target is being flushed, rounds go file by file, because SyncFS would wait for its file too. If a
// SyncFS takes unusually long, the round's files are also flushed one by one, and the first result counts.
func (r *round) tick(now, resumed time.Time) (active bool) {
	f := r.f
	rescue := max(f.rescueAfter(), f.patience())
	r.mu.Lock()
	if !r.activeLocked() || f.Err() != nil {
		r.mu.Unlock()
		return false
	}
	events, stalled := r.slowLocked(now, resumed)
	replaced := r.detachSlowLocked(now)
	help := r.whole && !r.workers && f.o.Strategy == Auto && now.Sub(r.began) >= rescue
	r.signalLocked()
	r.mu.Unlock()

	for _, e := range events {
		f.emit(e)
	}
	if stalled != "" {
		f.Fail(NewError("flush", stalled, ErrStalled))
		return false
	}
	if help {
		r.startWorkers() // whichever flush finishes first counts
	}
	r.replace(replaced)
	return true
}

// slowLocked returns one event for each call that has newly exceeded SlowAfter, and the name of a call that has
// exceeded StallAfter.
func (r *round) slowLocked(now, resumed time.Time) (events []Event, stalled string) {
	o := &r.f.o
	if took := ageOf(r.began, resumed, now); r.whole && took >= o.SlowAfter {
		path := pathOf(o.Root)
		if !r.wholeReported {
			r.wholeReported = true
			events = append(events, Event{Kind: EventFlushSlow, Path: path, Took: took})
		}
		if took >= o.StallAfter && r.f.silentFor(now) >= o.StallAfter { // other flushes can keep a SyncFS waiting
			stalled = path
		}
	}
	for i := range r.parts {
		p := &r.parts[i]
		took := ageOf(p.since, resumed, now)
		if !p.worker || took < o.SlowAfter {
			continue
		}
		path := ""
		if p.at != nil {
			path = pathOf(p.at)
		}
		if !p.reported {
			p.reported = true
			events = append(events, Event{Kind: EventFlushSlow, Target: p.t.name, Path: path, Took: took})
		}
		if took >= o.StallAfter {
			stalled = p.t.name
		}
	}
	return events, stalled
}

// detachSlowLocked detaches the parts that have exceeded the timeout, and returns how many workers are stuck in them.
// classifyDetached later decides whether the target or the whole disk was slow.
func (r *round) detachSlowLocked(now time.Time) (detached int) {
	f := r.f
	if r.late || r.hold {
		return 0
	}
	timeout := max(f.timeout(), f.patience())
	var slow []*part
	for i := range r.parts {
		p := &r.parts[i]
		// A part whose flush has ended holds no worker, even if it is not finished yet.
		if p.state == partRunning && p.worker && !p.detached && now.Sub(p.since) >= timeout {
			slow = append(slow, p)
		}
	}
	if len(slow) == 0 {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(slow) == len(r.parts) && len(f.waiting) == 0 || !fewEnough(len(slow), len(r.parts), f.detached) {
		return 0
	}
	for _, p := range slow {
		p.detached, p.detachedAt = true, f.inTime
		f.detached++
	}
	if r.onLoop {
		f.jobs.Add(1) // the stuck loop goroutine counts as a job from here on
	}
	r.open -= len(slow)
	r.detached += len(slow)
	return len(slow)
}

// fewEnough reports whether n slow targets in a round of total, in addition to others already detached, are few enough
// to blame the targets rather than the disk.
func fewEnough(n, total, others int) bool {
	return n <= max(1, total/8) && others+n <= lateMax
}

func (f *Flusher) markLateLocked(t *Target) {
	t.quick = 0
	if !t.late && t.slot >= 0 {
		t.late = true
		f.late++
	}
}

// classifyDetached marks the target of a detached part as late if other rounds finished on time during its flush.
func (f *Flusher) classifyDetached(p *part) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inTime >= p.detachedAt+overtakenMin && f.late < lateMax {
		f.markLateLocked(p.t)
	}
}

// endDetached records the end of a flush that no shared round waited for.
func (f *Flusher) endDetached() {
	f.mu.Lock()
	f.detached--
	f.mu.Unlock()
	f.poke()
}

func (f *Flusher) isLate(t *Target) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return t.late
}

// timeout returns how long one target's flush may delay a round. It is a multiple of the usual flush time, capped at
// LateAfter, or LateAfter while the usual time is unknown.
func (f *Flusher) timeout() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.timeoutLocked()
}

func (f *Flusher) timeoutLocked() time.Duration {
	if f.flushes < usualMin {
		return f.o.LateAfter
	}
	return min(f.o.LateAfter, max(timeoutMin, timeoutFactor*f.usual))
}

// patience returns the least time before a round works around a slow call. While the device is the limit, every call
// is slow, and flushes of single files beside a SyncFS would take the requests that it waits for.
//
// That state begins after four slow rounds in a row. A SyncFS then counts as failed only if no file is flushed
// meanwhile.
func (f *Flusher) patience() time.Duration {
	if f.gate.limited() {
		return f.o.StallAfter / 3
	}
	return 0
}

// silentFor returns the time since the flush of a file last succeeded.
func (f *Flusher) silentFor(now time.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return now.Sub(f.syncedAt)
}

// rescueAfter is how long SyncFS may take before the files of its round are flushed one by one too.
func (f *Flusher) rescueAfter() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	most := max(f.o.LateAfter, 4*f.wholeUsual)
	if f.stats.WholeRounds < usualMin {
		return most
	}
	return min(most, max(timeoutMin, timeoutFactor*f.wholeUsual))
}

// updateLate uses a round's timings to mark targets as late, or as timely again.
func (f *Flusher) updateLate(r *round) {
	patience := f.patience()
	r.mu.Lock()
	defer r.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	var slow []*Target
	timeout, inTime := f.timeoutLocked(), false
	for i := range r.parts {
		p := &r.parts[i]
		inTime = inTime || !p.detached && !r.late
		switch {
		case p.detached || p.worker || p.took == 0 && !r.late:
			continue
		case p.took >= max(f.o.LateAfter, patience), p.t.late && p.took >= max(timeout, patience):
			slow = append(slow, p.t)
		case p.t.late:
			if p.t.quick++; p.t.quick >= quickMin {
				p.t.late = false
				f.late--
			}
		}
		f.learnLocked(p.took)
	}
	if inTime {
		f.inTime++
	}
	for _, t := range slow {
		if t.late || fewEnough(len(slow), len(r.parts), f.late) {
			f.markLateLocked(t)
		}
	}
}

// learnLocked adds one flush time to the moving average.
func (f *Flusher) learnLocked(took time.Duration) {
	f.flushes++
	f.usual += (min(took, f.o.LateAfter) - f.usual) / 8
}
