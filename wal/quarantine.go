package wal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

const (
	copyBufferBytes   = 256 << 10
	quarantineNameMax = 180 // bytes kept of a file's name, so that the new name stays below 255
)

// quarantine durably moves a file from the group's directory dir to <data>/quarantine/<group>-<name>-<n>. It copies the
// file and flushes the copy and its name before it removes the original. If copying fails, as on a full disk, it
// renames the file, which a journaling file system does atomically.
func quarantine(fs fsync.FS, dir, name, why string, ev func(Event)) error {
	data, group := filepath.Dir(filepath.Dir(dir)), filepath.Base(dir)
	id, err := strconv.ParseUint(group, 10, 64)
	if err != nil {
		panic("bug: wal: quarantine outside a group's directory: " + dir)
	}
	return moveToQuarantine(fs, data, dir, name, group, why, segment.GroupID(id), ev)
}

func moveToQuarantine(fs fsync.FS, data, dir, name, prefix, why string, g segment.GroupID, ev func(Event)) error {
	from := filepath.Join(dir, name)
	to, err := quarantinePath(fs, data, prefix, name)
	if err == nil {
		err = moveFile(fs, from, to)
	}
	if err == nil {
		err = format.SyncDirs(fs, dir)
	}
	if err != nil {
		return fmt.Errorf("wal: move the unknown file %s to quarantine: %w; the file is unused and intact; "+
			"move it away by hand", from, err)
	}
	if ev != nil {
		ev(Event{Kind: EventQuarantined, Group: g, Path: from, Detail: why + "; moved to " + to})
	}
	return nil
}

// moveFile moves a file by copying it or, if that fails, by renaming it. Either way the new name is flushed before the
// caller flushes the old one's removal.
func moveFile(fs fsync.FS, from, to string) error {
	err := copyAndRemove(fs, from, to)
	if err == nil || format.IsAbsent(err) {
		return err
	}
	cause := fs.Rename(from, to)
	if cause == nil {
		cause = format.SyncDirs(fs, filepath.Dir(to))
	}
	if cause != nil {
		return errors.Join(err, cause)
	}
	return nil
}

// quarantinePath returns an unused path in the quarantine directory, which it creates if needed.
func quarantinePath(fs fsync.FS, data, prefix, name string) (string, error) {
	dir := filepath.Join(data, quarantineName)
	list, err := fs.List(dir)
	if format.IsAbsent(err) {
		err = fsync.MkdirAll(fs, dir)
	}
	if err != nil {
		return "", err
	}
	taken := make(map[string]bool, len(list))
	for _, e := range list {
		taken[strings.TrimSuffix(e.Name, format.TmpSuffix)] = true
	}
	base := prefix + "-" + name[:min(len(name), quarantineNameMax)] + "-"
	for n := 1; ; n++ {
		if to := base + strconv.Itoa(n); !taken[to] {
			return filepath.Join(dir, to), nil
		}
	}
}

// copyAndRemove copies a file durably and removes the original. The removal is not flushed.
func copyAndRemove(fs fsync.FS, from, to string) error {
	tmp := to + format.TmpSuffix
	if err := copyFile(fs, from, tmp); err != nil {
		return errors.Join(err, format.RemoveIfExists(fs, tmp))
	}
	if err := fs.Rename(tmp, to); err != nil {
		return err
	}
	if err := format.SyncDirs(fs, filepath.Dir(to)); err != nil {
		return err
	}
	return fs.Remove(from)
}

func copyFile(fs fsync.FS, from, to string) (err error) {
	src, err := fs.Open(from, fsync.ReadOnly)
	if err != nil {
		return err
	}
	defer func() { err = format.JoinClose(err, src) }()
	dst, err := fs.Create(to)
	if err != nil {
		return err
	}
	defer func() { err = format.JoinClose(err, dst) }()
	buf := make([]byte, copyBufferBytes)
	for pos := int64(0); ; {
		n, rerr := src.ReadAt(buf, pos)
		if n > 0 {
			if _, err := dst.WriteAt(buf[:n], pos); err != nil {
				return err
			}
			pos += int64(n)
		}
		if errors.Is(rerr, io.EOF) {
			return dst.Sync()
		}
		if rerr != nil {
			return rerr
		}
	}
}
