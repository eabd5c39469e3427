// Package mount tells on which mount a directory lies, and whether a flush makes anything durable there.
package mount

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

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
}

var (
	memoryTypes  = []string{"tmpfs", "ramfs", "devtmpfs", "rootfs"}
	memoryDevice = regexp.MustCompile(`^/dev/z?ram\d`)
)

// DropsFlushes reports whether a mount option keeps flushes from the disk.
func DropsFlushes(option string) bool {
	return slices.Contains([]string{"nobarrier", "barrier=0", "volatile", "fsync=volatile"}, option)
}

// Volatile returns why a power cut loses what was flushed on the mount, or "".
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

// parse finds a mount by its id in the text of a mountinfo.
func parse(text string, id uint64) (m Mount, found bool) {
	for line := range strings.Lines(text) {
		left, right, _ := strings.Cut(line, " - ")
		a, b := strings.Fields(left), strings.Fields(right)
		if len(a) < 6 || len(b) < 3 || a[0] != strconv.FormatUint(id, 10) {
			continue
		}
		m = Mount{Root: unescape(a[3]), Point: unescape(a[4]), Type: b[0], Source: unescape(b[1])}
		m.Options = lists.AppendNew(m.Options, strings.Split(a[5], ",")...)
		m.Options = lists.AppendNew(m.Options, strings.Split(b[2], ",")...)
		return m, true
	}
	return m, false
}

// anyBelow reports whether the text of a mountinfo has a mount point below a directory.
func anyBelow(text, dir string) bool {
	prefix := strings.TrimSuffix(dir, "/") + "/"
	for line := range strings.Lines(text) {
		if a := strings.Split(line, " "); len(a) < 6 || strings.HasPrefix(unescape(a[4]), prefix) {
			return true
		}
	}
	return false
}

// unescape reads the octal escapes of a mountinfo.
func unescape(s string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}

// VolatileAt is Volatile for the mount on which a directory lies, or would be created. A mount that is not listed, as
// in a chroot, gives "".
func VolatileAt(dir string) string {
	m, err := Of(dir)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return VolatileAt(parent)
	}
	return m.Volatile()
}
