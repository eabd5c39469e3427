package fsync

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestRemoveShortensOnlyAnUnusedFile(t *testing.T) {
	const size = 4 * freeStep
	for use, want := range map[string]int64{"open": size, "linked": size, "unused": freeStep} {
		t.Run(use, func(t *testing.T) {
			name, flag := filepath.Join(t.TempDir(), "file"), unix.O_PATH // which cannot read, and so is no use
			err := os.WriteFile(name, make([]byte, size), 0o600)
			switch use {
			case "open":
				flag = unix.O_RDONLY
			case "linked":
				err = errors.Join(err, os.Link(name, name+"2"))
			default:
				skipWithoutLeases(t, name)
			}
			fd, unopened := unix.Open(name, flag, 0)
			var st unix.Stat_t
			if err := errors.Join(err, unopened, osFS{}.Remove(name), unix.Fstat(fd, &st), unix.Close(fd)); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(name); st.Size != want || !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the file has %d bytes, want %d; its name: %v", st.Size, want, err)
			}
		})
	}
}

func skipWithoutLeases(t *testing.T, name string) {
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK); err != nil {
		t.Skip("the file system has no leases: ", err)
	}
}
