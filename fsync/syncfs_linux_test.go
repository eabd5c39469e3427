package fsync

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMethodByFileSystemAndKernel(t *testing.T) {
	for _, c := range []struct {
		fs     fileSystem
		want   Strategy
		reason string // a part of it
	}{
		{fileSystem{"5.17.0", unix.EXT4_SUPER_MAGIC, false}, Whole, "ext4"},
		{fileSystem{"6.1.0-18-amd64", unix.XFS_SUPER_MAGIC, false}, Whole, "xfs"},
		{fileSystem{"6.1.0", unix.XFS_SUPER_MAGIC, true}, Files, "realtime"},
		{fileSystem{"5.16.20", unix.EXT4_SUPER_MAGIC, false}, Files, "5.17"},
		{fileSystem{"5.8.0", unix.XFS_SUPER_MAGIC, false}, Files, "5.17"},
		{fileSystem{"unknown", unix.EXT4_SUPER_MAGIC, false}, Files, "5.17"},
		{fileSystem{"6.12.0", unix.BTRFS_SUPER_MAGIC, false}, Files, "btrfs"},
		{fileSystem{"6.12.0", unix.OVERLAYFS_SUPER_MAGIC, false}, Files, "overlayfs"},
		{fileSystem{"6.12.0", unix.FUSE_SUPER_MAGIC, false}, Files, "FUSE"},
		{fileSystem{"6.12.0", unix.NFS_SUPER_MAGIC, false}, Files, "NFS"},
		{fileSystem{"6.12.0", unix.TMPFS_MAGIC, false}, Files, "tmpfs"},
		{fileSystem{"6.12.0", zfsMagic, false}, Files, "ZFS"},
		{fileSystem{"6.12.0", unix.F2FS_SUPER_MAGIC, false}, Files, "0xf2f52010"},
	} {
		if m := c.fs.method(); m.Strategy != c.want || !strings.Contains(m.Reason, c.reason) {
			t.Errorf("%+v: %+v, want strategy %d and a reason with %q", c.fs, m, c.want, c.reason)
		}
	}
}

// The barrier file has no name, and an open directory has the method that DetectMethod announces.
func TestBarrierLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	want, err := DetectMethod(dir)
	if err != nil {
		t.Fatal(err)
	}
	d, err := OS().OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if got := MethodOf(d); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if list, err := OS().List(dir); err != nil || len(list) > 0 {
		t.Errorf("the directory holds %v, %v", list, err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}
