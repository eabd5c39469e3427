//go:build unix

package input

import (
	"os"
	"syscall"
)

// OwnedLike reports whether the file at path belongs to this process's user, or to the owner of the file other.
func OwnedLike(path, other string) bool {
	uid, ok := owner(path)
	otherUID, otherOK := owner(other)
	return ok && (int(uid) == os.Geteuid() || otherOK && uid == otherUID)
}

func owner(path string) (uid uint32, ok bool) {
	info, err := os.Lstat(path)
	if err != nil {
		return 0, false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return st.Uid, true
}
