package messages

import (
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"weida/cmd/weida/internal/exit"
)

// A write to a pipe succeeds before anybody has read it, and a program such as head reads more than it uses. So a
// command watches the pipe for a moment before it treats its output as handled.

const (
	// pipeGrace is how long a pipe must stay open after its reader has taken the output.
	pipeGrace = 100 * time.Millisecond
	// pipePoll is the time between two checks of a pipe.
	pipePoll = 2 * time.Millisecond
	// pipeWatch is how long after its first output sub gives each batch pipeGrace. Doing so for ever would limit its rate.
	pipeWatch = time.Second
	// pipeSize is the usual capacity of a pipe.
	pipeSize = 64 << 10
	// unreadUnknown is pipeState.unread of a socket that has discarded what it held.
	unreadUnknown = math.MaxUint32
)

var errBrokenPipe = exit.Silent(statusBrokenPipe)

// pipeState describes the other end of a pipe.
type pipeState struct {
	broken bool // no process can read the pipe
	socket bool
	full   bool  // a write would wait
	unread int64 // the bytes in the pipe; for a socket, at least that many
}

// isPipe is also true for a socket, which is what Node.js gives a child process.
func isPipe(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}

// awaitPipe waits until a pipe breaks, until it has been empty for pipeGrace, or until giveUp returns true.
func awaitPipe(f *os.File, giveUp func(pipeState) bool) (_ pipeState, gaveUp bool) {
	for lastUnread := time.Now(); ; time.Sleep(pipePoll) {
		now := time.Now()
		state := stateOfPipe(f)
		if state.unread > 0 {
			lastUnread = now
		}
		if state.broken || now.Sub(lastUnread) >= pipeGrace {
			return state, false
		}
		if giveUp(state) {
			return state, true
		}
	}
}

// pipeCheck returns a function that fails once a pipe is broken. sub calls it before it removes messages.
func pipeCheck(f *os.File) func() error {
	var first time.Time
	return func() error {
		if first.IsZero() {
			first = time.Now()
		}
		state, _ := awaitPipe(f, func(pipeState) bool { return time.Since(first) >= pipeWatch })
		if state.broken {
			return errBrokenPipe
		}
		return nil
	}
}

// errUnread ends a command that was told to stop while its output was still in a pipe.
var errUnread = fmt.Errorf("standard output was not read for %v after the signal; the messages in the pipe come again",
	outputTimeout)

// afterStop returns a function that becomes true outputTimeout after it has first seen the end of stopped.
func afterStop(stopped context.Context) func() bool {
	var since time.Time
	return func() bool {
		if since.IsZero() && stopped.Err() != nil {
			since = time.Now()
		}
		return !since.IsZero() && time.Since(since) >= outputTimeout
	}
}

// awaitTaken returns once the first end bytes of the output have left its pipe. With mayClose, the reader may end as
// soon as it has taken them. It returns errUnread once giveUp is true.
func (o *subOutput) awaitTaken(end int64, mayClose bool, giveUp func() bool) error {
	for pause := pipePoll / 32; o.taken.Load() < end; pause = min(2*pause, pipePoll) {
		taken, state := o.measureTaken()
		switch {
		case state.broken && (taken < end || !mayClose):
			return errBrokenPipe
		case taken >= end:
		case giveUp():
			return errUnread
		default:
			pauseForReader(o.pipe, state, pause)
		}
	}
	return nil
}

// measureTaken updates taken from the state of the pipe. The result may be too small, unless the pipe is broken.
func (o *subOutput) measureTaken() (int64, pipeState) {
	written := o.written.Load() // a write in between only makes the result smaller
	state := stateOfPipe(o.pipe)
	if state.broken { // no later write succeeds, but the last one may not be counted yet
		o.writing.Lock()
		written = o.written.Load()
		if state.socket && o.failed { // the write may have taken the socket's error
			state.unread = unreadUnknown
		}
		o.writing.Unlock()
	}
	for {
		before := o.taken.Load()
		if taken := max(written-state.unread, before); o.taken.CompareAndSwap(before, taken) {
			return taken, state
		}
	}
}

// fitPipe sizes the pipe for the next message. A pipe of one page is full until it is empty, so the system then wakes
// the writer as soon as the message is taken. A large body gets the usual size.
func (o *subOutput) fitPipe(length uint64) {
	size := pipeSize
	if length < pipeSize/2 {
		size = os.Getpagesize()
	}
	if size != o.pipeSize {
		o.pipeSize = size
		resizePipe(o.pipe, size)
	}
}

// awaitReader waits until all that is written has left the pipe, the pipe breaks, or giveUp is true. A reader with a
// buffer takes all that a pipe holds, and loses it if it dies. So the next message must not be written earlier.
func (o *subOutput) awaitReader(giveUp func() bool) {
	_ = o.awaitTaken(o.written.Load(), true, giveUp) // the wait before a settle or a store reports the error
}
