package fsync

import (
	"io"
	"slices"
	"sync"
	"time"
	"unsafe"
)

const (
	// batchWritesMax bounds the jobs of one directBatch.
	batchWritesMax = 128
	// blockBufferBytes is the size of a blockBuffer. It holds a preparing write, or the overwrites of one submission.
	blockBufferBytes = 512 << 10
	// directBlocksMax bounds the bytes of one overwriting write.
	directBlocksMax = directBytesMax + directBlock
	// batchWait is how long a write that has ended waits for the others of its submission.
	batchWait = 2 * time.Millisecond
	// preparingMax is the number of detached jobs from which a Writer starts no preparing write.
	preparingMax = 16
	// Writes are direct for crowdedRounds flush rounds after one with crowdedTargets targets. With fewer, the page cache
	// is faster. It takes two such rounds within crowdedWithin to begin, which a background flush alone does not give.
	crowdedTargets = 5
	crowdedRounds  = 64
	crowdedWithin  = 8
)

// blockBuffer is memory that is aligned for direct writes.
type blockBuffer struct {
	bytes  []byte
	writes [batchWritesMax]directWrite // whose blocks it holds
}

var blockBuffers = sync.Pool{New: func() any {
	p := make([]byte, blockBufferBytes+directBlock)
	skip := -uintptr(unsafe.Pointer(&p[0])) % directBlock
	return &blockBuffer{bytes: p[skip:][:blockBufferBytes]}
}}

// noteRound decides from the size of a shared round whether the next appends are offered for direct writes.
func (f *Flusher) noteRound(targets int) {
	_, onOS := f.o.Root.(*osDir)
	switch {
	case !onOS || f.o.Strategy == Files || targets < crowdedTargets || !f.gate.open(f.o.Now()):
		f.crowding.Store(max(f.crowding.Load()-1, 0))
		if f.crowded.Load() > 0 {
			f.crowded.Add(-1)
		}
	case f.crowding.Swap(crowdedWithin) > 0 || f.crowded.Load() > 0:
		f.crowded.Store(crowdedRounds)
	}
}

// noteDirect ends the direct writes if the device has kept them waiting; see directGate.
func (f *Flusher) noteDirect(began time.Time) {
	pauses := f.gate.wrote(began, f.o.Now())
	if pauses {
		f.crowded.Store(0)
	}
}

// directBatch writes the appends of several jobs past the page cache. It is itself a job of the Writer, which detaches
// it if it blocks. Each of its jobs ends with its own write.
//
// Only overwrites share a submission, because io_submit has no reason to wait for one of their files alone. A preparing
// write has, so it runs detached.
//
// Each write covers whole blocks of 4 KiB: the log's partly filled last block, the append, and zeros. An append is
// direct if all of these conditions hold, and buffered otherwise:
//
//	condition                                        reason
//	many logs share the rounds (crowdedTargets)      for a few logs, the page cache is faster
//	direct writes are not paused (directgate.go)     they harm a device that has no requests to spare
//	the log is a replica's                           an owner confirms a write without waiting for the device
//	the entries are not written entries              their acknowledgement must not wait for the device
//	it and the four before it have at most 16 KiB    zeros double the bytes that are written
//	the file was not read lately                     a consumer that is behind reads from the page cache
//	ext4 or xfs takes direct I/O (directSize)        with data=journal, ext4 accepts O_DIRECT and ignores it
//	the kernel allows io_setup
//
// Direct writes leave nothing in the page cache. A consumer that starts on a backlog reads from the disk, and so does
// the job that seals the segment.
//
// On ext4, a round that has only overwrites flushes just the device's cache. A slow overwrite delays the others of its
// submission by about 2 ms.
type directBatch struct {
	w      *Writer
	job    WriteJob
	jobs   []*WriteJob
	writes []directWrite // of the current submission; job is nil once a write has ended
}

// batchLocked takes the jobs from the front of the queue that may write directly, and returns the job that runs them.
// It returns nil if there are none.
func (w *Writer) batchLocked() *WriteJob {
	if w.f.crowded.Load() <= 0 {
		return nil
	}
	var taken [batchWritesMax]*WriteJob
	jobs := taken[:0]
	for len(jobs) < batchWritesMax && w.next < len(w.queue) && w.queue[w.next].Take != nil && !w.queue[w.next].buffered {
		jobs = append(jobs, w.popLocked())
	}
	if len(jobs) == 0 {
		return nil
	}
	b := &directBatch{w: w, jobs: append([]*WriteJob(nil), jobs...)} // slices.Clone would move taken to the heap
	b.job = WriteJob{Name: jobs[0].Name, Run: b.run}
	return &b.job
}

func (b *directBatch) run() (again bool) {
	c := b.w.f.aio.get()
	if c == nil {
		for _, j := range b.jobs {
			b.w.endDirect(j, true, true)
		}
		return false
	}
	buf := blockBuffers.Get().(*blockBuffer)
	b.writes = buf.writes[:0]
	b.collect(buf.bytes)
	began := b.w.f.o.Now()
	if err := b.await(c, b.submit(c)); err != nil {
		b.w.f.Fail(NewError("io_getevents", b.jobs[0].Name, err)) // the writes may still be running
		return false
	}
	if len(b.writes) > 0 {
		b.w.f.noteDirect(began)
	}
	clear(b.writes)
	blockBuffers.Put(buf)
	b.w.f.aio.put(c)
	return false
}

// collect takes the append of each job. It keeps the overwrites, with their blocks in buf, and passes on the others.
func (b *directBatch) collect(buf []byte) {
	for _, j := range b.jobs {
		if len(buf) < directBlocksMax {
			b.w.endDirect(j, true, false) // it joins the next batch
			continue
		}
		a, ok := j.Take()
		if !ok {
			b.w.endDirect(j, true, true)
			continue
		}
		w := directWrite{Append: a, job: j}
		if w.file, ok = a.File.(*osFile); ok && covers(b.w.f.o.Root, w.file) {
			w.plan(buf)
		}
		switch {
		case w.kind == overwriting:
			b.writes, buf = append(b.writes, w), buf[len(w.blocks):]
		case w.kind == buffered || !b.w.startPreparing(w):
			b.w.decline(&w)
		}
	}
}

// submit starts the writes, and returns how many are running.
func (b *directBatch) submit(c *aioContext) (running int) {
	for i := range b.writes {
		w := &b.writes[i]
		if fd, open := w.file.pin(); open {
			c.queue(i, fd, w.blocks, w.start())
		} else {
			b.refuse(w)
		}
	}
	queued := c.queued
	running = c.submit()
	for position, q := range queued {
		w := &b.writes[q.id]
		if w.file.unpin(); position >= running {
			b.refuse(w)
		}
	}
	return running
}

// refuse leaves a write that has not started to the Run of its job.
func (b *directBatch) refuse(w *directWrite) {
	w.file.direct.refuse()
	b.w.decline(w)
	w.job = nil
}

// await ends the jobs of the running writes.
func (b *directBatch) await(c *aioContext, running int) error {
	for running > 0 {
		results, err := c.wait(running, batchWait)
		if err != nil {
			return err
		}
		for _, r := range results {
			w := &b.writes[r.id]
			n, err := r.written()
			b.w.wrote(w, n, osError("write", w.file.name, err))
			w.job = nil
		}
		running -= len(results)
		if i := slices.IndexFunc(b.writes, func(w directWrite) bool { return w.job != nil }); i >= 0 {
			b.w.mu.Lock()
			b.job.Name = b.writes[i].job.Name // reports name a log whose write is slow
			b.w.mu.Unlock()
		}
	}
	return nil
}

// startPreparing runs a preparing write as a detached job, unless there are too many.
func (w *Writer) startPreparing(d directWrite) bool {
	j := &WriteJob{Name: d.job.Name, Run: func() bool {
		buf := blockBuffers.Get().(*blockBuffer)
		defer blockBuffers.Put(buf)
		if d.prepare(buf.bytes) {
			began := w.f.o.Now()
			n, err := d.write()
			w.f.noteDirect(began)
			w.wrote(&d, n, err)
		} else {
			w.decline(&d)
		}
		return false
	}}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.detached) >= preparingMax || !w.detachLocked(j, w.f.o.Now()) {
		return false
	}
	go w.runDetached(j)
	return true
}

// wrote ends the job of a direct write that has returned. A failure of the device poisons the target, as it does when
// the device fails write-back.
func (w *Writer) wrote(d *directWrite, n int, err error) {
	if err == nil && n < len(d.blocks) {
		err = io.ErrShortWrite
	}
	switch {
	case err == nil && d.completed() && d.kind == overwriting:
		d.Target.overwritten(d.File)
		w.f.overwrites.Add(1)
	case err == nil:
		d.Target.Dirty(d.File)
	case isRefusal(err):
		d.file.direct.refuse()
		w.decline(d)
		return
	default:
		d.file.direct.refuse()
		w.f.recordFailure(d.File, d.Target.name, err)
		w.f.poison(d.Target, err)
	}
	w.endDirect(d.job, d.job.Wrote(err), false)
}

// decline leaves an append to the Run of its job.
func (w *Writer) decline(d *directWrite) {
	d.job.Release()
	w.endDirect(d.job, true, true)
}

// endDirect ends the part of j in a batch. If buffered is set, the Writer calls j.Run next.
func (w *Writer) endDirect(j *WriteJob, again, buffered bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endLocked(j, again)
	j.buffered = buffered
	w.kickLocked()
}
