package session

import (
	"io"
	"sync"

	"weida/broker/internal/channel"
	"weida/broker/wire"
)

// outbox gathers frames from many goroutines and writes them to one stream. The stream's reader calls await before each
// request, so a client that reads no responses is no longer read. That and the in-flight limit bound the outbox.
type outbox struct {
	mu      sync.Mutex
	wakeup  chan struct{}      // signals that there is something to write, or that the outbox is closed
	drained sync.Cond          // on mu: buf was taken, or run has ended
	buf     []byte             // guarded by mu
	last    wire.EvidenceFrame // guarded by mu; the evidence range that can still grow; Count is 0 if none
	done    bool               // guarded by mu
	failed  bool               // guarded by mu; run has ended
	writing bool               // guarded by mu; run has taken frames that it has not written yet
	channel channel.Direct     // guarded by mu; the stream if it is a channel or in memory
	start   func()             // guarded by mu; see onDemand
}

func newOutbox() *outbox {
	o := &outbox{wakeup: make(chan struct{}, 1)}
	o.drained.L = &o.mu
	return o
}

// await blocks while the outbox is full and run has not ended.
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

// flush sends what was added, and never blocks. A channel takes the frames at once if it can, or else run writes them.
func (o *outbox) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.channel == nil || o.writing || !o.channel.TryAppend(o.moveLocked) {
		o.wakeLocked()
	}
}

// moveLocked moves the queued frames to the end of b.
func (o *outbox) moveLocked(b []byte) []byte {
	o.closeEvidence()
	b, o.buf = append(b, o.buf...), o.buf[:0]
	o.drained.Broadcast()
	return b
}

// use lets flush give frames to c.
func (o *outbox) use(c channel.Direct) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.channel = c
}

// onDemand replaces run. start must call drain on a new goroutine, so an idle stream needs none.
func (o *outbox) onDemand(start func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.start = start
}

// drain writes until no frame is left, or until the stream fails.
func (o *outbox) drain(w io.Writer) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.buf) > 0 && err == nil {
		out := o.buf
		o.buf = nil
		o.drained.Broadcast()
		o.mu.Unlock()
		err = write(w, out)
		o.mu.Lock()
	}
	o.writing, o.failed = false, err != nil
	o.drained.Broadcast()
	return err
}

func (o *outbox) wakeLocked() {
	if o.start != nil && len(o.buf) > 0 && !o.writing && !o.failed && !o.done {
		o.writing = true
		o.start()
	}
	select {
	case o.wakeup <- struct{}{}:
	default:
	}
}

// close lets run return once everything added before is written.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wakeLocked()
	o.done = true
}

// run writes until close, or until the stream fails. Frames are written whole.
func (o *outbox) run(w io.Writer) error {
	defer func() {
		o.mu.Lock()
		o.failed = true
		o.mu.Unlock()
		o.drained.Broadcast()
	}()
	var spare []byte
	for range o.wakeup {
		o.mu.Lock()
		o.closeEvidence()
		out, done := o.buf, o.done
		o.buf, o.writing = spare[:0], true
		o.mu.Unlock()
		o.drained.Broadcast()
		if err := write(w, out); err != nil {
			return err
		}
		o.mu.Lock()
		o.writing = false
		o.mu.Unlock()
		spare = out
		if done {
			return nil
		}
	}
	return nil
}
