package fsync

import (
	"slices"
	"sync"
	"time"
)

// writeCheckEvery is how often a Writer looks at the job that it runs. A job that it finds twice in a row is blocked.
const writeCheckEvery = timeoutMin / 2

// Writer runs the write calls of many logs, so that their owner never waits for the disk. One goroutine runs the jobs
// in order. A job that blocks is detached: it keeps that goroutine, and a new one runs the other jobs. A job that
// blocked starts detached the next time.
//
// While many logs share the flush rounds, a started Writer writes small appends past the page cache; see directBatch.
//
// A job that blocks for Options.SlowAfter is reported like a slow flush, and after Options.StallAfter it fails the
// node. An idle Writer has no goroutine and no timer. It is safe for concurrent use.
type Writer struct {
	f *Flusher

	mu       sync.Mutex
	started  bool
	queue    []*WriteJob // the oldest is at next
	next     int
	working  bool      // a goroutine takes jobs from the queue
	current  *WriteJob // what that goroutine runs
	checked  bool      // the last check has seen current
	detached []*WriteJob
	timer    *time.Timer // nil before the first job
	armed    bool
	due      time.Time // when the timer fires, if armed
	resumed  time.Time // the end of the process's last pause; see pauseMin
}

// WriteJob is the pending write calls of one log. Its user adds it again only after Run has begun and has decided to
// return false.
type WriteJob struct {
	// Name appears in events and errors.
	Name string
	// Run makes the calls. It returns true if it has to run again.
	Run func() (again bool)
	// Take, if set, lets the Writer write an append past the page cache in place of a call of Run. It returns false if
	// Run has to be called. It must not block. After it has returned true, the Writer calls either Wrote or Release.
	Take func() (a Append, ok bool)
	// Wrote receives the result of the write, and returns what Run would. The Writer has marked the file as dirty, or has
	// poisoned the target.
	Wrote func(err error) (again bool)
	// Release says that the append is not written, or only in part. Run is called next, and must write the same bytes.
	Release func()

	// guarded by Writer.mu
	running  bool
	again    bool      // it was added while it was running
	blocked  bool      // its last run took longer than writeCheckEvery
	since    time.Time // of a detached run
	reported bool      // the detached run was reported as slow
	buffered bool      // Run is called next
}

// Append is a write at the end of a log. The file holds only zeros after it. Until the write has ended, nothing else
// writes to the file, and the file belongs to no other target.
type Append struct {
	Target *Target
	File   File
	At     int64
	Data   []byte
}

// NewWriter returns a stepped Writer: jobs run only in Step until Start is called.
func (f *Flusher) NewWriter() *Writer { return &Writer{f: f} }

// Start lets Kick run jobs on background goroutines.
func (w *Writer) Start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.started = true
	w.kickLocked()
}

// Add queues a job. It does not run before Kick or Step, so that many jobs share one hand-off.
func (w *Writer) Add(j *WriteJob) { w.add(j, false) }

// AddBuffered is Add for a job whose Take would decline, which saves the attempt.
func (w *Writer) AddBuffered(j *WriteJob) { w.add(j, true) }

func (w *Writer) add(j *WriteJob, buffered bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if j.running {
		j.again = true
	} else {
		w.queue, j.buffered = append(w.queue, j), buffered
	}
}

// Kick starts the queued jobs if the Writer is started. It never blocks.
func (w *Writer) Kick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.kickLocked()
}

func (w *Writer) kickLocked() {
	if !w.started || w.working || w.next == len(w.queue) {
		return
	}
	w.working = true
	if !w.armed {
		w.armLocked(w.f.o.Now())
	}
	go w.work()
}

// Step runs the queued jobs on the caller's goroutine, and reports whether there were any. It does nothing after Start.
func (w *Writer) Step() (worked bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.started && w.next < len(w.queue) {
		w.runLocked(w.popLocked())
		worked = true
	}
	return worked
}

func (w *Writer) popLocked() *WriteJob {
	j := w.queue[w.next]
	w.queue[w.next] = nil
	if w.next++; 2*w.next >= len(w.queue) {
		w.queue, w.next = slices.Delete(w.queue, 0, w.next), 0
	}
	j.running = true
	return j
}

// runLocked runs j without the mutex, and queues it again if it has more to do.
func (w *Writer) runLocked(j *WriteJob) {
	w.mu.Unlock()
	again := j.Run()
	w.mu.Lock()
	w.endLocked(j, again)
}

func (w *Writer) endLocked(j *WriteJob, again bool) {
	if again || j.again {
		w.queue = append(w.queue, j)
	}
	j.running, j.again, j.buffered = false, false, false
}

// work runs jobs until the queue is empty or its job is detached.
func (w *Writer) work() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.next < len(w.queue) {
		j := w.batchLocked()
		if j == nil {
			j = w.popLocked()
		}
		if j.blocked && w.detachLocked(j, w.f.o.Now()) {
			go w.runDetached(j)
			continue
		}
		w.current, w.checked = j, false
		if w.runLocked(j); w.current != j {
			w.endDetachedLocked(j)
			return
		}
		w.current = nil
	}
	w.working = false
}

func (w *Writer) runDetached(j *WriteJob) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runLocked(j)
	w.endDetachedLocked(j)
}

// detachLocked counts j as detached, unless so many jobs are that the disk must be the cause.
func (w *Writer) detachLocked(j *WriteJob, since time.Time) bool {
	if len(w.detached) >= w.f.o.Workers {
		return false
	}
	j.since, j.reported = since, false
	w.detached = append(w.detached, j)
	return true
}

func (w *Writer) endDetachedLocked(j *WriteJob) {
	j.blocked = w.f.o.Now().Sub(j.since) >= writeCheckEvery
	w.detached = slices.DeleteFunc(w.detached, func(other *WriteJob) bool { return other == j })
	w.kickLocked()
}

// armLocked schedules the next check. A check passes the time at which it began, so that the next one notices a pause
// of the process in between.
func (w *Writer) armLocked(now time.Time) {
	if w.timer == nil {
		w.timer = time.AfterFunc(writeCheckEvery, w.check)
	} else {
		w.timer.Reset(writeCheckEvery)
	}
	w.armed = true
	w.due = now.Add(writeCheckEvery)
}

// check detaches the current job if it blocks, and reports the detached jobs that are slow or have stalled.
func (w *Writer) check() {
	o := &w.f.o
	now, failed := o.Now(), w.f.Err() != nil
	var slow []Event
	var stalled error
	w.mu.Lock()
	if now.Sub(w.due) >= pauseMin {
		w.resumed = now
	}
	if j := w.current; j != nil && w.checked && w.detachLocked(j, now.Add(-writeCheckEvery)) {
		w.current, w.working = nil, false
		w.kickLocked()
	}
	w.checked = true
	for _, j := range w.detached {
		took := ageOf(j.since, w.resumed, now)
		if took >= o.SlowAfter && !j.reported {
			j.reported = true
			slow = append(slow, Event{Kind: EventFlushSlow, Target: j.Name, Took: took})
		}
		if took >= o.StallAfter {
			stalled = NewError("write", j.Name, ErrStalled)
		}
	}
	if w.armed = false; w.working || len(w.detached) > 0 && !failed {
		w.armLocked(now)
	}
	w.mu.Unlock()
	for _, e := range slow {
		w.f.emit(e)
	}
	if stalled != nil {
		w.f.Fail(stalled)
	}
}
