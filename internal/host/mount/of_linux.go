package mount

import (
	"fmt"

	"golang.org/x/sys/unix"

	"weida/internal/text/input"
)

const mountinfoMax = 256 << 20

// Of returns the mount of an existing path.
func Of(path string) (Mount, error) {
	text, err := input.ReadFile("/proc/self/mountinfo", mountinfoMax)
	if err != nil {
		return Mount{}, err
	}
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID, &st); err != nil {
		return Mount{}, fmt.Errorf("statx %s: %w", path, err)
	}
	m, found := parse(string(text), st.Mnt_id)
	if !found {
		return m, fmt.Errorf("the mount of %s is not visible from here", path)
	}
	return m, nil
}

// NoneBelow reports whether it is certain that nothing is mounted below a directory. The path must be absolute, and
// without symbolic links.
func NoneBelow(dir string) bool {
	if _, err := Of(dir); err != nil {
		return false
	}
	text, err := input.ReadFile("/proc/self/mountinfo", mountinfoMax)
	return err == nil && !anyBelow(string(text), dir)
}
