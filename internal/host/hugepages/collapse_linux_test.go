package hugepages

import (
	"bytes"
	"slices"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

func TestOnlyWholePagesOfAnonymousMemoryAreChosen(t *testing.T) {
	const maps = `00400000-00c00000 r-xp 00000000 fe:00 77    /usr/bin/weida
00c00000-01000000 rw-p 00000000 fe:00 77    /usr/bin/weida
01001000-01601000 rw-p 00000000 00:00 0     [anon: Go: heap]
01800000-02000000 ---p 00000000 00:00 0
02000000-02400000 rw-s 00000000 00:1a 5     /dev/shm/watermarks
02400000-02600000 rw-p 00000000 00:00 0
`
	if got := slices.Collect(anonymousPages(maps)); !slices.Equal(got, []uintptr{0x1200000, 0x1400000, 0x2400000}) {
		t.Errorf("got the pages %x", got)
	}
}

// usedPage returns the range of a huge page, of which the last small pages are absent.
func usedPage(t *testing.T, absent int) []byte {
	all, err := unix.Mmap(-1, 0, 2*hugePage, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Munmap(all) })
	page := all[-address(all)%hugePage:][:hugePage]
	copy(page, bytes.Repeat([]byte{7}, hugePage-absent*smallPage))
	return page
}

func address(b []byte) uintptr { return uintptr(unsafe.Pointer(&b[0])) }

// isWhole reports whether the last small page is resident.
func isWhole(page []byte) bool {
	var resident byte
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, address(page)+hugePage-smallPage, 1, uintptr(unsafe.Pointer(&resident)))
	return errno == 0 && resident != 0
}

func TestDenseMemoryMovesAndSparseMemoryDoesNotGrow(t *testing.T) {
	probe := usedPage(t, 1)
	if !enabled() || isWhole(probe) || unix.Madvise(probe, unix.MADV_COLLAPSE) != nil {
		t.Skip("the kernel does not give huge pages on request alone")
	}
	dense, sparse := usedPage(t, absentMax), usedPage(t, absentMax+1)
	for range 100 { // a call may run out of time
		Collapse()
	}
	if !isWhole(dense) || isWhole(sparse) {
		t.Errorf("the dense range is whole: %v; the sparse one: %v", isWhole(dense), isWhole(sparse))
	}
	if n := bytes.Count(dense, []byte{7}); n != hugePage-absentMax*smallPage {
		t.Errorf("%d bytes have kept their value", n)
	}
}
