package session

import (
	"io"
	"sync"

	"weida/broker/endpoint/channel"
	"weida/broker/wire"
)

// outbox gathers frames from many goroutines and writes them to one stream. The stream's reader calls await before each
// request, so a client that reads no responses is no longer read. That and the in-flight limit bound the outbox.
type outbox struct {
	writer sync.WaitGroup      // runs only while the stream does not take the frames at once
	move   func([]byte) []byte // moveLocked, allocated once

	mu      sync.Mutex
	drained sync.Cond          // on mu: buf was taken, or a write has failed
	buf     []byte             // guarded by mu
	last    wire.EvidenceFrame // guarded by mu; the evidence range that can still grow; Count is 0 if none
	done    bool               // guarded by mu
	failed  bool               // guarded by mu; a write has failed
	writing bool               // guarded by mu; the writer runs
	stream  channel.Stream     // guarded by mu; nil before start
	to      io.Writer          // guarded by mu; writes to stream
}

func newOutbox() *outbox {
	o := new(outbox)
	o.drained.L = &o.mu
	o.move = o.moveLocked
	return o
}

// start lets flush send to a stream. to is the stream, or writes to it.
func (o *outbox) start(stream channel.Stream, to io.Writer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stream, o.to = stream, to
}

// await blocks while the outbox is full and no write has failed.
func (o *outbox) await() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.buf) >= OutboxMax && !o.failed {
		o.drained.Wait()
	}
}

// full reports whether await would block.
func (o *outbox) full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.buf) >= OutboxMax && !o.failed
}

// add queues a frame.
func (o *outbox) add(f wire.Frame) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.done || o.failed {
		return
	}
	o.closeEvidence()
	o.buf = wire.Append(o.buf, f)
}

// evidence queues an evidence frame, merging it into the previous one if it continues that range.
func (o *outbox) evidence(f wire.EvidenceFrame) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.done || o.failed {
		return
	}
	if o.last.Count > 0 && continues(&o.last, &f) {
		o.last.Count += f.Count
		return
	}
	o.closeEvidence()
	o.last = f
}

// continues reports whether b extends a's range, in both sequence and offset.
func continues(a, b *wire.EvidenceFrame) bool {
	if a.First+a.Count != b.First || a.Evidence != b.Evidence {
		return false
	}
	return a.Evidence.Replicas == 0 || a.Term == b.Term && a.Offset+a.Count == b.Offset
}

func (o *outbox) closeEvidence() {
	if o.last.Count > 0 {
		o.buf = wire.Append(o.buf, &o.last)
		o.last = wire.EvidenceFrame{}
	}
}

// flush sends what was added, and never blocks.
func (o *outbox) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.flushLocked()
}

func (o *outbox) flushLocked() {
	if o.stream == nil || o.writing || o.failed || o.emptyLocked() {
		return
	}
	if direct, ok := o.stream.(channel.Direct); !ok || !direct.TryAppend(o.move) {
		o.writing = true
		o.writer.Go(o.drain)
	}
}

func (o *outbox) emptyLocked() bool { return len(o.buf) == 0 && o.last.Count == 0 }

// moveLocked moves the queued frames to the end of b.
func (o *outbox) moveLocked(b []byte) []byte {
	o.closeEvidence()
	b, o.buf = append(b, o.buf...), o.buf[:0]
	o.drained.Broadcast()
	return b
}

// drain writes whole frames until none is left. After a failure the client is gone, so it ends the reading too.
func (o *outbox) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.failed && !o.emptyLocked() {
		o.closeEvidence()
		out := o.buf
		o.buf = nil
		o.drained.Broadcast()
		o.mu.Unlock()
		err := write(o.to, out)
		if err != nil {
			o.stream.CancelRead(0)
			o.stream.CancelWrite(0)
		}
		o.mu.Lock()
		o.failed = err != nil
	}
	o.writing = false
	o.drained.Broadcast()
}

// close takes no further frames, and waits until the others are written or a write fails.
func (o *outbox) close() {
	o.mu.Lock()
	o.done = true
	o.flushLocked()
	o.mu.Unlock()
	o.writer.Wait()
}
