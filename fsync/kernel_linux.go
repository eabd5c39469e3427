package fsync

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// KernelError says that the running kernel can't give the evidence weida reports.
type KernelError struct {
	Release string // what uname says
}

func (e *KernelError) Error() string {
	return fmt.Sprintf("fsync: kernel %q is too old: before Linux 5.8 a lost write can go unreported by syncfs, "+
		"so stored data could not be told from lost data; nothing was opened; use Linux 5.8 or later", e.Release)
}

// CheckKernel returns nil on Linux 5.8 or later, the first that reports write-back errors through
// syncfs, and a *KernelError otherwise.
func CheckKernel() error {
	release, err := kernelRelease()
	if err != nil {
		return err
	}
	return checkRelease(release)
}

func kernelRelease() (string, error) {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return "", NewError("uname", "kernel", err)
	}
	return unix.ByteSliceToString(u.Release[:]), nil
}

func checkRelease(release string) error {
	if !releaseAtLeast(release, 5, 8) {
		return &KernelError{Release: release}
	}
	return nil
}

// releaseAtLeast compares a kernel release with a version. A release that cannot be parsed counts as older. Every flush
// of a file calls it, so it allocates nothing.
func releaseAtLeast(release string, wantMajor, wantMinor int) bool {
	first, rest, _ := strings.Cut(release, ".")
	major, majorErr := strconv.Atoi(first)
	minor, minorErr := strconv.Atoi(strings.TrimSuffix(rest, strings.TrimLeft(rest, "0123456789")))
	if majorErr != nil || minorErr != nil {
		return false
	}
	return major > wantMajor || major == wantMajor && minor >= wantMinor
}

const bootIDPath = "/proc/sys/kernel/random/boot_id"

// BootID identifies the incarnation of the page cache that serves dir. If two runs see the same value, the second can
// read everything the first wrote, flushed or not. If the values differ, unflushed bytes may be lost.
//
// It is the kernel's boot ID, mixed with the unique ID of dir's mount where the kernel has one (Linux 6.8), because
// unmounting a device drops its cache without a reboot. A new mount of a file system that stayed mounted, as in a
// container, also changes the value. Recovery then treats a log as after a power cut, and may cut an unflushed tail
// that was confirmed only as written. With the boot ID alone, it would report data that an unmount has lost as corrupt.
func BootID(dir string) ([16]byte, error) {
	raw, err := os.ReadFile(bootIDPath)
	if err != nil {
		return [16]byte{}, osError("read", bootIDPath, err)
	}
	var st unix.Statx_t
	// Without AT_NO_AUTOMOUNT, statx would trigger an automount.
	err = unix.Statx(unix.AT_FDCWD, dir, unix.AT_NO_AUTOMOUNT, unix.STATX_MNT_ID_UNIQUE, &st)
	if err != nil {
		return [16]byte{}, osError("statx", dir, err)
	}
	var mount [8]byte
	if st.Mask&unix.STATX_MNT_ID_UNIQUE != 0 {
		binary.LittleEndian.PutUint64(mount[:], st.Mnt_id)
	}
	sum := sha256.Sum256(append([]byte(strings.TrimSpace(string(raw))), mount[:]...))
	return [16]byte(sum[:16]), nil
}
