// Package mount tells on which mount a directory lies, and whether a flush makes anything durable there.
package mount

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"

	"weida/internal/lists"
)

// AllowVariable is the environment variable that lets a node start on a volatile mount.
const AllowVariable = "WEIDA_ALLOW_VOLATILE_DATA"

// Mount is a line of the kernel's list of mounts.
type Mount struct {
	Point   string
	Root    string // the part of the file system that is mounted there; / is all of it
	Type    string
	Source  string
	Options []string // of the mount and of the file system
	// Backing is the path that gets the mount's writes: the upper folder of an overlay, or the file of a loop device.
	Backing string
}

var (
	memoryTypes  = []string{"tmpfs", "ramfs", "devtmpfs", "rootfs"}
	memoryDevice = regexp.MustCompile(`^/dev/z?ram\d`)
)

// DropsFlushes reports whether a mount option keeps flushes from the disk.
func DropsFlushes(option string) bool {
	return slices.Contains([]string{"nobarrier", "barrier=0", "volatile", "fsync=volatile"}, option)
}

// Volatile returns why a power cut loses what was flushed on the mount, or "". It does not follow Backing.
func (m *Mount) Volatile() string {
	option := lists.First(m.Options, DropsFlushes)
	switch {
	case slices.Contains(memoryTypes, m.Type):
		return fmt.Sprintf("%s is a %s, which is in memory", m.Point, m.Type)
	case memoryDevice.MatchString(m.Source):
		return fmt.Sprintf("%s is on %s, which is in memory", m.Point, m.Source)
	case option != "":
		return fmt.Sprintf("%s is mounted with %s, so no flush reaches the disk", m.Point, option)
	}
	return ""
}

// VolatileAt is Volatile for the mount on which a directory lies, or would be created, and for the mounts that back it.
// A mount that is not listed, as in a chroot, gives "".
func VolatileAt(dir string) string {
	m, err := Of(dir)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return VolatileAt(parent)
	}
	var way string
	// A backing path may be hidden by its own mount, or belong to another mount namespace, as in a container.
	for seen := []string{}; err == nil && !slices.Contains(seen, m.Point); m, err = Of(m.Backing) {
		if why := m.Volatile(); why != "" {
			return way + why
		}
		if !filepath.IsAbs(m.Backing) {
			break
		}
		seen = append(seen, m.Point)
		way += fmt.Sprintf("%s writes to %s, and ", m.Point, m.Backing)
	}
	return ""
}
