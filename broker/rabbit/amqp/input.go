package amqp

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lookAhead is how many bytes the node reads beyond a message that waits for a limit. It thus notices a client that
	// hangs up or goes on sending.
	lookAhead = 32 << 10
	// lateDeadline is the delay of a timeout that shows a pause of this process.
	lateDeadline = 100 * time.Millisecond
)

// input is the stream that a connection reads. Any byte counts as a heartbeat, and only the time spent in reading
// counts against the client.
type input struct {
	conn     net.Conn      // above TLS
	patience time.Duration // the longest silence; 0 leaves the deadline alone

	// watch fills these two, and Read returns them first.
	ahead    bytes.Buffer
	aheadErr error

	reading  atomic.Bool  // the connection waits for its client
	received atomic.Int64 // bytes so far
	behind   atomic.Bool  // a message has waited since Read last turned to the socket

	mu   sync.Mutex
	gone bool               // guarded by mu; a write to the client has failed
	ends []func()           // guarded by mu; see afterReadInput
	wake context.CancelFunc // guarded by mu; ends the context of the latest watch
}

// Read implements io.Reader.
func (in *input) Read(p []byte) (int, error) {
	if in.ahead.Len() > 0 {
		n, _ := in.ahead.Read(p) // it fails only if it is empty
		in.received.Add(int64(n))
		return n, nil
	}
	if in.behind.Load() {
		in.catchUp()
	}
	if in.aheadErr != nil {
		return 0, in.aheadErr
	}
	in.reading.Store(true)
	n, err := in.readPatiently(p)
	in.reading.Store(false)
	in.received.Add(int64(n))
	return n, err
}

// readPatiently reads within the patience. If the deadline fires late, this process was paused, and the client's
// heartbeats may wait in the socket. The patience then begins again.
func (in *input) readPatiently(p []byte) (int, error) {
	for in.patience > 0 {
		deadline := time.Now().Add(in.patience)
		if err := in.conn.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		n, err := in.conn.Read(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(deadline) < lateDeadline {
			return n, err
		}
	}
	return in.conn.Read(p)
}

// catchUp is called when all frames that have been read are handled.
func (in *input) catchUp() {
	in.ahead = bytes.Buffer{}
	in.mu.Lock()
	in.behind.Store(false)
	in.mu.Unlock()
	in.endNow()
}

// endNow calls the functions that afterReadInput has put off, and reports whether there were any.
func (in *input) endNow() bool {
	in.mu.Lock()
	ends := in.ends
	in.ends = nil
	in.mu.Unlock()
	for _, end := range ends {
		end()
	}
	return len(ends) > 0
}

// watch looks ahead until stop is called. Its context ends when isFull or isEnding becomes true, when enough returns
// true for new input, and after a timeout. Only the goroutine that calls Read may call watch and those two.
func (in *input) watch(parent context.Context, timeout time.Duration, enough func() bool) (
	_ context.Context, stop func(),
) {
	ctx, cancel := context.WithTimeout(parent, timeout)
	in.mu.Lock()
	in.wake = cancel
	in.mu.Unlock()
	if in.isEnding() {
		cancel()
		return ctx, cancel
	}
	var looking sync.WaitGroup
	_ = in.conn.SetReadDeadline(time.Time{}) // after an error, the read fails too
	if !in.isFull() {
		looking.Go(func() {
			defer cancel()
			if err := in.readAhead(enough); !errors.Is(err, os.ErrDeadlineExceeded) {
				in.aheadErr = err
			}
		})
	}
	return ctx, func() {
		cancel()
		_ = in.conn.SetReadDeadline(time.Now())
		looking.Wait()
		_ = in.conn.SetReadDeadline(time.Time{})
	}
}

func (in *input) readAhead(enough func() bool) error {
	for {
		room := lookAhead - in.ahead.Len()
		in.ahead.Grow(room)
		space := in.ahead.AvailableBuffer()[:room]
		n, err := in.conn.Read(space)
		in.ahead.Write(space[:n])
		if err != nil || in.isFull() || enough() {
			return err
		}
	}
}

// isFull reports whether watch can look no further.
func (in *input) isFull() bool { return in.ahead.Len() >= lookAhead }

// isEnding reports whether the client has gone, or the node is about to close the connection.
func (in *input) isEnding() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.aheadErr != nil || in.gone || len(in.ends) > 0
}

func (in *input) hasGone() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.gone
}

// markGone records that the client has gone, although its input may not be at its end yet.
func (in *input) markGone() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.gone = true
	in.wakeLocked()
}

// afterReadInput calls end once the frames that wait behind a limit are handled, or after confirmTimeout. It does not
// wait for that. end must not block.
func (in *input) afterReadInput(end func()) {
	in.mu.Lock()
	behind := in.behind.Load()
	if behind {
		in.ends = append(in.ends, end)
		time.AfterFunc(confirmTimeout, func() { in.endNow() })
		in.wakeLocked()
	}
	in.mu.Unlock()
	if !behind {
		end()
	}
}

func (in *input) wakeLocked() {
	if in.wake != nil {
		in.wake()
	}
}
