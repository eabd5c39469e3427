package messages

import (
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// stateOfPipe takes the writing end of a pipe. A pipe that cannot be examined counts as open and empty.
func stateOfPipe(f *os.File) (state pipeState) {
	raw, err := f.SyscallConn()
	if err != nil {
		return state
	}
	_ = raw.Control(func(fd uintptr) { // it fails only for a closed file
		polled := []unix.PollFd{{Fd: int32(fd)}}
		_, err := unix.Poll(polled, 0)
		state.broken = err == nil && polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
		held, err := unix.IoctlGetUint32(int(fd), unix.TIOCOUTQ) // only a socket answers this
		if err != nil {
			held, _ = unix.IoctlGetUint32(int(fd), unix.TIOCINQ)
		} else if state.broken {
			held = math.MaxUint32 // a closed socket has discarded what it held
		}
		state.unread = int64(held)
	})
	return state
}
