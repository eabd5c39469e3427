package doctor

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weida/broker/cluster/cgroup"
	"weida/fsync"
)

func probeKernel() Kernel {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return Kernel{Bad: err.Error()}
	}
	k := Kernel{Release: unix.ByteSliceToString(u.Release[:])}
	if err := fsync.CheckKernel(); err != nil {
		k.Bad = err.Error()
	}
	return k
}

// procOf returns a path under /proc for the node's process if known, or else for this process.
func procOf(pid int, name string) string {
	if pid == 0 {
		return "/proc/self/" + name
	}
	return fmt.Sprintf("/proc/%d/%s", pid, name)
}

func probeFiles(pid int) Files {
	b, err := os.ReadFile(procOf(pid, "limits"))
	if err != nil && pid != 0 {
		pid = 0
		b, err = os.ReadFile(procOf(0, "limits"))
	}
	if err != nil {
		return Files{Why: err.Error()}
	}
	// A node raises its own limit to the hard one when it starts.
	limit, err := parseLimit(string(b))
	if err != nil {
		return Files{Why: err.Error()}
	}
	return Files{Max: limit, OfNode: pid != 0}
}

// parseLimit finds the hard limit of open files in the text of /proc/PID/limits.
func parseLimit(text string) (uint64, error) {
	for l := range strings.Lines(text) {
		rest, ok := strings.CutPrefix(l, "Max open files")
		fields := strings.Fields(rest)
		switch {
		case !ok || len(fields) < 2:
		case fields[1] == "unlimited":
			return math.MaxUint32, nil
		default:
			return strconv.ParseUint(fields[1], 10, 64)
		}
	}
	return 0, errors.New("the kernel names no limit of open files")
}

func probeMemory(pid int) Memory {
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return Memory{Why: err.Error()}
	}
	m := Memory{Machine: parseMemory(string(b))}
	groups, err := os.ReadFile(procOf(pid, "cgroup"))
	if err != nil {
		return m // no control groups, no limit
	}
	m.Limit = cgroup.MemoryLimit(cgroup.Root, string(groups))
	return m
}

// parseMemory finds the size of the memory in the text of a meminfo.
func parseMemory(text string) uint64 {
	for l := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(l, "MemTotal:"); ok {
			n, _ := strconv.ParseUint(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64) // 0 is not known
			return n << 10
		}
	}
	return 0
}

// udpWanted is how large quic-go wants a socket's buffers to be, in bytes, as the kernel counts them.
const udpWanted = 7 << 20

func probeUDP() UDP {
	c, err := net.ListenUDP("udp", nil)
	if err != nil {
		return UDP{Why: err.Error()}
	}
	defer func() { _ = c.Close() }()                                         // nothing was sent
	_ = errors.Join(c.SetReadBuffer(udpWanted), c.SetWriteBuffer(udpWanted)) // the resulting sizes are read below
	u := UDP{Wanted: udpWanted}
	raw, err := c.SyscallConn()
	if err == nil {
		var rerr, werr error
		err = raw.Control(func(fd uintptr) {
			u.Read, rerr = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF)
			u.Write, werr = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF)
		})
		err = errors.Join(err, rerr, werr)
	}
	if err != nil {
		return UDP{Why: err.Error()}
	}
	return u
}

// watched is a reading of the wall clock and the monotonic clock.
type watched struct{ wall, mono time.Duration }

func watchClock() watched {
	var wall, mono unix.Timespec
	if unix.ClockGettime(unix.CLOCK_REALTIME, &wall) != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC, &mono) != nil {
		return watched{}
	}
	return watched{time.Duration(wall.Nano()), time.Duration(mono.Nano())}
}

func probeClock(from watched) Clock {
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	if err != nil {
		return Clock{Why: "cannot read the kernel's clock state: " + err.Error()}
	}
	now := watchClock()
	took := now.mono - from.mono
	return Clock{
		Synced:   state != unix.TIME_ERROR && t.Status&unix.STA_UNSYNC == 0,
		MaxError: time.Duration(t.Maxerror) * time.Microsecond,
		Watched:  took, Jump: now.wall - from.wall - took,
	}
}
