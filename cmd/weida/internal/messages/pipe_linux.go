package messages

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// stateOfPipe takes the writing end of a pipe. A pipe that cannot be examined counts as open and empty.
func stateOfPipe(f *os.File) (state pipeState) {
	raw, err := f.SyscallConn()
	if err != nil {
		return state
	}
	_ = raw.Control(func(fd uintptr) { // it fails only for a closed file
		polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		_, err := unix.Poll(polled, 0)
		state.broken = err == nil && polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
		state.full = err == nil && polled[0].Revents == 0
		held, err := unix.IoctlGetUint32(int(fd), unix.TIOCOUTQ) // only a socket answers this
		state.socket = err == nil
		if !state.socket {
			held, _ = unix.IoctlGetUint32(int(fd), unix.TIOCINQ)
		} else if _, err := unix.Poll(polled, 0); err != nil || polled[0].Revents&unix.POLLERR != 0 {
			// Linux sets POLLERR if the reader closes with unread bytes, and then discards them. So this poll is the later.
			state.broken = state.broken || err == nil
			held = unreadUnknown
		}
		state.unread = int64(held)
	})
	return state
}

// pauseForReader waits until a full pipe has room, for at most pipePoll. For any other, it waits for pause.
func pauseForReader(f *os.File, state pipeState, pause time.Duration) {
	raw, err := f.SyscallConn()
	if err != nil {
		time.Sleep(pause)
		return
	}
	_ = raw.Control(func(fd uintptr) {
		polled := []unix.PollFd{{Fd: int32(fd)}}
		if state.full {
			polled[0].Events = unix.POLLOUT
			pause = pipePoll
		}
		_, _ = unix.Ppoll(polled, new(unix.NsecToTimespec(int64(pause))), nil) // the caller examines the pipe again
	})
}

// resizePipe sets the capacity of a pipe. That fails for a socket, which only costs time.
func resizePipe(f *os.File, size int) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, size) })
	}
}
