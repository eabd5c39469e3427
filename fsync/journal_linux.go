package fsync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// This file finds the kind of an ext4 journal in /sys/fs/ext4, /proc/fs/ext4 and /proc/fs/jbd2. Where these are hidden,
// a flush takes all steps of sync_linux.go, and weida doctor says so. Below overlayfs the journal cannot be seen, and a
// flush only renews ids. Without a journal, one lost write can poison other logs too, because syncfs reports the lost
// writes of every file.

// journal says where ext4 keeps its journal.
type journal uint8

const (
	journalUnknown journal = iota // /sys or /proc does not show it, or the file system is not ext4
	journalInternal
	journalExternal // on another device
	journalNone
)

// kernelFiles holds /sys and /proc.
var kernelFiles = os.DirFS("/")

// journalOf returns the journal of the ext4 on a device, and the kernel's name for that device.
func journalOf(files fs.FS, device uint64) (j journal, name string) {
	link, err := fs.ReadLink(files, fmt.Sprintf("sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return journalUnknown, ""
	}
	name = path.Base(link)
	// jbd2 names an internal journal after the device and the journal's inode.
	if _, err := fs.Stat(files, "proc/fs/jbd2/"+name+"-8"); err == nil {
		return journalInternal, name
	}
	task, err := readKernelFile(files, "sys/fs/ext4/"+name+"/journal_task")
	if task == "<none>\n" {
		return journalNone, name
	}
	if _, hidden := fs.Stat(files, "proc/fs/jbd2"); errors.Join(err, hidden) != nil {
		return journalUnknown, name
	}
	return journalExternal, name
}

// triedFastCommit reports whether the ext4 on the named device has tried a fast commit since it was mounted. Only a
// process that may read the device could see the feature itself.
func triedFastCommit(files fs.FS, name string) (bool, error) {
	info, err := readKernelFile(files, "proc/fs/ext4/"+name+"/fc_info")
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // Linux 5.10 added the feature and the file
	}
	return err == nil && !strings.Contains(info, "\n0 commits\n0 ineligible\n"), err
}

func readKernelFile(files fs.FS, name string) (string, error) {
	text, err := withSpare(func() ([]byte, error) { return fs.ReadFile(files, name) })
	return string(text), err
}
