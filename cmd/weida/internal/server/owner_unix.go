//go:build unix

package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// becomeOwner makes this process the user who owns a node's files, so that the node can read those that it writes.
func becomeOwner(data string) error {
	info, err := os.Stat(filepath.Join(data, "incarnation"))
	if errors.Is(err, fs.ErrNotExist) { // the store restores it from its spare
		info, err = os.Stat(filepath.Join(data, "spare"))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the survey says what is missing
	} else if err != nil {
		return err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok || int(st.Uid) == os.Geteuid() {
		return nil
	}
	if err := errors.Join(syscall.Setgid(int(st.Gid)), syscall.Setuid(int(st.Uid))); err != nil {
		return fmt.Errorf("the files in %s belong to user %d; run the command as that user, or as root", data, st.Uid)
	}
	return nil
}
