package messages

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weida/broker/client"
)

const (
	// outputTimeout is how long sub waits for a write to standard output after it was told to stop.
	outputTimeout = 5 * time.Second
	// statusBrokenPipe is what a shell reports for a process that SIGPIPE has ended.
	statusBrokenPipe = 128 + 13
)

// subOutput is the standard output of sub. It knows which deliveries no reader can have seen, so that they use no
// attempt if the output fails.
type subOutput struct {
	*bufio.Writer
	to       io.Writer
	stopped  context.Context
	writing  sync.Mutex   // held from the start of a write until written counts it
	failed   bool         // a write has failed; guarded by writing
	written  atomic.Int64 // bytes whose write has ended
	unsure   atomic.Int64 // further bytes, whose write was given up; they may have reached the reader
	taken    atomic.Int64 // of those written, the bytes that have left a pipe
	pipe     *os.File     // nil unless taken is kept
	pipeSize int          // as fitPipe has set it
	overdue  func() bool  // see afterStop
	waiting  []printed    // the latest deliveries, in order; only the goroutine that prints uses it
}

// printed is a delivery whose output begins after so many bytes.
type printed struct {
	delivery *client.Delivery
	after    int64
}

// newSubOutput returns an output that gives up a write outputTimeout after stopped has ended.
func newSubOutput(stopped context.Context, to io.Writer) *subOutput {
	o := &subOutput{to: to, stopped: stopped, overdue: afterStop(stopped)}
	o.Writer = bufio.NewWriterSize(writerFunc(o.write), 64<<10)
	return o
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func (o *subOutput) write(b []byte) (int, error) {
	o.writing.Lock()
	defer o.writing.Unlock()
	var n int
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = o.to.Write(b)
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-o.stopped.Done():
		select {
		case err = <-done:
		case <-time.After(outputTimeout): // the bufio.Writer does not use b after an error
			o.unsure.Add(int64(len(b)))
			return 0, fmt.Errorf("standard output was not read for %v after the signal, so it is incomplete", outputTimeout)
		}
	}
	o.written.Add(int64(n))
	o.failed = o.failed || err != nil
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) {
		err = errBrokenPipe
	}
	return n, err
}

// expect notes a delivery that sub has taken.
func (o *subOutput) expect(d *client.Delivery) {
	if o.pipe != nil {
		o.forgetSeen(o.taken.Load())
	} else {
		o.forgetSeen(o.written.Load())
	}
	o.waiting = append(o.waiting, printed{d, math.MaxInt64})
}

// begin notes that the output of the last delivery follows. No flush may run meanwhile.
func (o *subOutput) begin() { o.waiting[len(o.waiting)-1].after = o.size() }

// size returns the bytes of output so far. No flush may run meanwhile.
func (o *subOutput) size() int64 { return o.written.Load() + int64(o.Buffered()) }

// forgetSeen forgets the deliveries whose output begins within so many bytes.
func (o *subOutput) forgetSeen(seen int64) {
	for len(o.waiting) > 0 && o.waiting[0].after < seen {
		o.waiting[0] = printed{}
		o.waiting = o.waiting[1:]
	}
}

// withdrawUnseen withdraws the deliveries of which no byte was written, or has left a pipe that is now closed.
func (o *subOutput) withdrawUnseen(ctx context.Context) {
	seen := o.written.Load() + o.unsure.Load()
	if o.pipe != nil {
		if state := stateOfPipe(o.pipe); state.broken {
			seen = max(seen-state.unread, o.taken.Load())
		}
	}
	o.forgetSeen(seen)
	for _, p := range o.waiting {
		_ = p.delivery.Withdraw(ctx) // if that fails, the message returns when the consumer is closed
	}
}
