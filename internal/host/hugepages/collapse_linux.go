package hugepages

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"weida/fsync"
)

const (
	smallPage, hugePage = 4 << 10, 2 << 20
	// absentMax is how many small pages of a huge one may be absent. The process grows by these.
	absentMax = hugePage / smallPage / 8
	// timeMax ends a call of Collapse. The kernel copies the memory, and may first have to compact its free memory.
	timeMax = 100 * time.Millisecond
)

// Collapse moves the densely used memory of the process to huge pages. It leaves the rest to the next call if it takes
// long, or if the kernel has no free huge page. It does nothing before Linux 6.1, or if the machine or the process has
// transparent huge pages switched off.
func Collapse() {
	if !enabled() {
		return
	}
	began := time.Now()
	for page := range anonymousPages(read("/proc/self/maps")) {
		if !isDense(page) {
			continue
		}
		_, _, errno := unix.Syscall(unix.SYS_MADVISE, page, hugePage, unix.MADV_COLLAPSE)
		if errno == unix.ENOMEM || errno == unix.EBUSY || time.Since(began) > timeMax {
			return
		}
	}
}

// enabled reads the machine's setting, which MADV_COLLAPSE itself ignores.
func enabled() bool {
	setting := read("/sys/kernel/mm/transparent_hugepage/enabled")
	return unix.Getpagesize() == smallPage && setting != "" && !strings.Contains(setting, "[never]")
}

// anonymousPages yields the address of each huge page that fits into a private, writable mapping without a file.
func anonymousPages(maps string) iter.Seq[uintptr] {
	return func(yield func(uintptr) bool) {
		for line := range strings.Lines(maps) {
			var from, to uintptr
			if _, err := fmt.Sscanf(line, "%x-%x rw-p 00000000 00:00 0", &from, &to); err != nil {
				continue
			}
			for page := (from + hugePage - 1) &^ (hugePage - 1); page+hugePage <= to; page += hugePage {
				if !yield(page) {
					return
				}
			}
		}
	}
}

// isDense reports whether nearly all of a huge page's range is resident.
func isDense(page uintptr) bool {
	var resident [hugePage / smallPage]byte
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, page, hugePage, uintptr(unsafe.Pointer(&resident)))
	return errno == 0 && bytes.Count(resident[:], []byte{0}) <= absentMax
}

// read returns as much of a kernel's file as it can.
func read(file string) string {
	f, err := fsync.OS().Open(file, fsync.ReadOnly)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }() // read only
	text, _ := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
	return string(text)
}
