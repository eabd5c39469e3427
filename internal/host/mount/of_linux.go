package mount

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"weida/internal/lists"
	"weida/internal/text/input"
)

// Of returns the mount of an existing path.
func Of(path string) (Mount, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID, &st); err != nil {
		return Mount{}, fmt.Errorf("statx %s: %w", path, err)
	}
	found, err := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) {
		isOwn := uint64(i.ID) == st.Mnt_id
		return !isOwn, isOwn
	})
	if err != nil {
		return Mount{}, err
	}
	if len(found) == 0 {
		return Mount{}, fmt.Errorf("the mount of %s is not visible from here", path)
	}
	m := mountOf(found[0])
	if m.Backing == "" {
		m.Backing = loopFile(st.Dev_major, st.Dev_minor, m.Source)
	}
	return m, nil
}

func mountOf(i *mountinfo.Info) Mount {
	m := Mount{Point: i.Mountpoint, Root: i.Root, Type: i.FSType, Source: i.Source}
	m.Options = lists.AppendNew(m.Options, strings.Split(i.Options+","+i.VFSOptions, ",")...)
	for _, option := range m.Options {
		if upper, found := strings.CutPrefix(option, "upperdir="); found {
			m.Backing, _ = strconv.Unquote(`"` + strings.ReplaceAll(upper, `"`, `\"`) + `"`) // it has octal escapes
		}
	}
	return m
}

// loopFile returns the file of a loop device or of one of its partitions, or "". btrfs has a device number of its own,
// so only its source names the device.
func loopFile(major, minor uint32, source string) string {
	device := fmt.Sprintf("/sys/dev/block/%d:%d", major, minor)
	for _, dir := range []string{device, device + "/..", "/sys/class/block/" + strings.TrimPrefix(source, "/dev/")} {
		if name, err := input.ReadFile(dir+"/loop/backing_file", 2*unix.PathMax); err == nil {
			path, deleted := strings.CutSuffix(strings.TrimSuffix(string(name), "\n"), " (deleted)")
			if deleted {
				return filepath.Dir(path)
			}
			return path
		}
	}
	return ""
}

// NoneBelow reports whether it is certain that nothing is mounted below a directory. The path must be absolute, and
// without symbolic links.
func NoneBelow(dir string) bool {
	if _, err := Of(dir); err != nil {
		return false
	}
	below, err := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) { return !isBelow(i, dir), false })
	return err == nil && len(below) == 0
}

func isBelow(i *mountinfo.Info, dir string) bool {
	return strings.HasPrefix(i.Mountpoint, strings.TrimSuffix(dir, "/")+"/")
}
