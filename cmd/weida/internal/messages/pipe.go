package messages

import (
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
)

var errBrokenPipe = exit.Silent(statusBrokenPipe)

// pipeState describes the other end of a pipe.
type pipeState struct {
	broken bool // no process can read the pipe
	unread bool // the pipe holds some bytes
}

func isPipe(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// awaitPipe waits until a pipe breaks, until it has been empty for pipeGrace, or until giveUp returns true.
func awaitPipe(f *os.File, giveUp func(pipeState) bool) (_ pipeState, gaveUp bool) {
	for lastUnread := time.Now(); ; time.Sleep(pipePoll) {
		now := time.Now()
		state := stateOfPipe(f)
		if state.unread {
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
