package fsync

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// syncOne flushes one file. It also fails if an earlier or a concurrent flush of the file failed, because the kernel
// reports a write-back error to only one caller.
func (f *Flusher) syncOne(s Syncer) error {
	if err := s.Sync(); err != nil {
		return err
	}
	f.probing.RLock()
	defer f.probing.RUnlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stats.Syncs++
	f.syncedAt = f.o.Now()
	return f.bad[s]
}

// recordFailure remembers that a flush of s failed, so that no later flush of it counts.
func (f *Flusher) recordFailure(s Syncer, name string, err error) {
	f.mu.Lock()
	_, again := f.bad[s]
	if !again {
		f.bad[s] = err
		f.stats.Errors++
	}
	f.mu.Unlock()
	if !again {
		f.emit(Event{Kind: EventFlushFailed, Target: name, Path: pathOf(s), Err: err})
	}
	if errors.Is(err, ErrReadOnlyFS) {
		f.Fail(err)
	}
}

// poison fails a target permanently and wakes its owner. The first cause is kept.
func (f *Flusher) poison(t *Target, cause error) {
	err := fmt.Errorf("fsync: flush %s: %w: %w; what was not confirmed as flushed may be lost, although reads "+
		"may still show it; no more is stored here", t.name, ErrPoisoned, NewError("flush", t.name, cause))
	if !t.poison.CompareAndSwap(nil, &err) {
		return
	}
	now := f.o.Now()
	f.mu.Lock()
	f.stats.Poisoned++
	f.poisonSeq++
	f.poisons = slices.DeleteFunc(f.poisons, func(at time.Time) bool { return now.Sub(at) > poisonWindow })
	f.poisons = append(f.poisons, now)
	many := len(f.poisons) >= poisonsMax
	f.mu.Unlock()
	f.emit(Event{Kind: EventTargetPoisoned, Target: t.name, Err: err})
	// The round may already have woken its targets, or this target may be in no round.
	wakeAll([]*Target{t})
	if many {
		f.Fail(fmt.Errorf("%d targets were poisoned within %v, the last: %w", poisonsMax, poisonWindow, cause))
	}
}

// callWhole makes everything on the file system durable with one call.
func (r *round) callWhole() {
	f := r.f
	f.mu.Lock()
	seq := f.poisonSeq
	f.mu.Unlock()
	flush := f.o.Root.SyncFS
	if r.device {
		flush = f.o.Root.(deviceFlusher).flushDevice
	}
	err := flush()
	took := f.o.Now().Sub(r.began)

	f.mu.Lock()
	f.wholeBusy = err != nil // until the error is attributed
	known := seq             // a flush of the device neither reports nor consumes earlier write-back errors
	if !r.device {
		f.wholeUsual += (took - f.wholeUsual) / 8
		known = f.explained
		f.explained = max(f.explained, seq)
	}
	if err != nil {
		f.stats.Errors++
		f.reports.Add(1)
	}
	f.mu.Unlock()

	r.mu.Lock()
	r.whole = false
	r.hold = err != nil
	r.mu.Unlock()
	if err != nil {
		f.emit(Event{Kind: EventFlushFailed, Path: pathOf(f.o.Root), Took: took, Err: err})
		r.attribute(err, known)
		f.mu.Lock()
		f.wholeBusy = false
		f.mu.Unlock()
		return
	}
	unproved := false
	for i := range r.parts {
		if p := &r.parts[i]; p.unproved {
			unproved = true
		} else {
			r.finish(p, true)
		}
	}
	if unproved {
		r.flushByFile()
	}
}

// flushByFile flushes the remaining parts of a SyncFS round file by file.
func (r *round) flushByFile() {
	if r.inline {
		r.worker()
	} else {
		r.startWorkers()
	}
}

// findUnproved marks the parts for which a successful SyncFS is not enough. It is called after the strategy is chosen,
// when no earlier SyncFS can still report an error, and before the round runs.
func (r *round) findUnproved() {
	reports := r.f.reports.Load()
	if r.strategy != Whole || reports == 0 {
		return
	}
	for i := range r.parts {
		p := &r.parts[i]
		p.unproved = p.t.unproved(p.syncers, reports)
	}
}

// rejectFailed removes the parts with a file whose earlier flush failed, because SyncFS does not report that loss
// again. It is called before the round runs.
func (r *round) rejectFailed() {
	f := r.f
	for i := range r.parts {
		p := &r.parts[i]
		f.mu.Lock()
		var err error
		for k := 0; len(f.bad) > 0 && err == nil && k < len(p.syncers); k++ {
			err = f.bad[p.syncers[k]]
		}
		f.mu.Unlock()
		if err != nil {
			f.poison(p.t, err)
			r.finish(p, false)
		}
	}
}

// attribute finds the target that a SyncFS error belongs to. No part advances until the error is explained. After that,
// the parts whose own files flush without error advance. SyncFS is not retried, because a second call would succeed
// whatever happened. A rise of poisonSeq above known also explains the error.
func (r *round) attribute(report error, known uint64) {
	f := r.f
	if errors.Is(report, ErrReadOnlyFS) {
		f.Fail(report)
		r.resolve(false)
		return
	}
	r.flushByFile()
	// probeAll waits for running flushes, so poisonedSince is checked again after it.
	if f.poisonedSince(known) || r.explainedByParts() || f.probeAll() || f.poisonedSince(known) {
		r.resolve(true)
		return
	}
	f.Fail(fmt.Errorf("%w: %w", ErrUnclaimed, report))
	r.resolve(false)
}

// explainedByParts waits until a part of the round has failed or all have been flushed.
func (r *round) explainedByParts() (explained bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		running := false
		for i := range r.parts {
			p := &r.parts[i]
			explained = explained || p.err != nil
			running = running || p.state == partWaiting || p.state == partRunning
		}
		if explained || !running {
			return explained
		}
		r.moved.Wait()
	}
}

func (f *Flusher) poisonedSince(known uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.poisonSeq > known
}

// resolve finishes the parts that were held back by a SyncFS error.
func (r *round) resolve(ok bool) {
	r.mu.Lock()
	r.hold = false
	var list []*part
	for i := range r.parts {
		if p := &r.parts[i]; p.state == partHeld || !ok {
			list = append(list, p)
		}
	}
	r.mu.Unlock()
	for _, p := range list {
		r.finish(p, ok)
	}
}

// probeAll flushes every possibly dirty file of all targets and bulk writers, to find the one that lost writes. It
// includes poisoned targets, because their later writes can be lost in the same way.
func (f *Flusher) probeAll() (found bool) {
	f.mu.Lock()
	targets, bulks := slices.Clone(f.targets), slices.Clone(f.bulks)
	f.mu.Unlock()
	for _, t := range targets {
		found = f.probe(t) || found
	}
	for _, b := range bulks {
		found = b.probe() || found
	}
	return found
}

func (f *Flusher) probe(t *Target) (found bool) {
	t.syncing.Lock()
	defer t.syncing.Unlock()
	poisoned := t.poison.Load() != nil
	for _, s := range t.suspects() {
		err := s.Sync()
		if err == nil || errors.Is(err, os.ErrClosed) && (poisoned || !t.Busy(s)) {
			continue
		}
		found = true
		f.recordFailure(s, t.name, err)
		f.poison(t, err)
	}
	return found
}

// pathOf returns the path of s, or "" if s does not know it.
func pathOf(s Syncer) string {
	if p, ok := s.(interface{ Path() string }); ok {
		return p.Path()
	}
	return ""
}
