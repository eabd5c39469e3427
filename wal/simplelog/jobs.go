package simplelog

import "cmp"

// This file does what package wal leaves to a log's owner: it applies finished flushes, and runs the jobs.

// waker is a Log as the flusher sees it.
type waker Log

// Wake implements fsync.Waker, which must not block.
func (w *waker) Wake() { go (*Log)(w).wake() }

func (l *Log) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advance()
	l.startJob()
}

// advance applies the flushes and the job that have ended. The caller holds mu.
func (l *Log) advance() {
	if l.err == nil {
		l.err = cmp.Or(l.files.Advance(), l.store.flusher.Err())
		l.flushed = l.files.Flushed().Index
	}
	l.changed.Broadcast()
}

// startJob starts the next job, if there is one and none is running. The caller holds mu.
func (l *Log) startJob() {
	if l.working || l.closed || l.err != nil {
		return
	}
	job := l.files.Job()
	if job == nil {
		return
	}
	l.working = true
	go func() {
		err := job.Run()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.working = false
		l.advance()
		if err != nil { // the next append or flush starts it again
			l.failures++
			l.jobErr = err
			return
		}
		l.startJob()
	}()
}
