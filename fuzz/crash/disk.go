package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"weida/fuzz/powercut"
)

// disk is the file system that holds a node's data directory: the machine's own, a tmpfs of limited size, or one on a
// powercut.Disk. Only the last two can be filled, and only the last can lose power or ignore flushes.
type disk struct {
	root   string // the parent of the data directory
	tmpfs  bool
	device *powercut.Disk // nil for the other kinds

	mu   sync.Mutex // keeps fills and bit flips from overlapping a power cut
	full bool       // guarded by mu; a diskfull fault is in progress
}

// diskBytesOf returns the size of a node's disk, if that can be filled. Neighbours have different sizes.
func diskBytesOf(node int) int64 { return int64(512+node%3*64) << 20 }

// newDisk creates a disk of the kind that --fs names.
func newDisk(dir, kind string, seed uint64, diskBytes int64) (*disk, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	switch kind {
	case "none":
		return &disk{root: dir}, nil
	case "tmpfs":
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", diskBytes)); err != nil {
			return nil, fmt.Errorf("mount tmpfs at %s: %w", dir, err)
		}
		return &disk{root: dir, tmpfs: true}, nil
	}
	device, err := powercut.New(dir, powercut.Options{FS: kind, Seed: seed, Size: diskBytes})
	if err != nil {
		return nil, err
	}
	return &disk{root: device.Mount(), device: device}, nil
}

// diskMissing says why this machine cannot provide a kind of disk, or returns "".
func diskMissing(kind string) string {
	switch kind {
	case "none":
		return ""
	case "tmpfs":
		if os.Geteuid() != 0 {
			return "tmpfs needs root"
		}
		return ""
	}
	if err := powercut.Available(); err != nil {
		return err.Error()
	}
	return ""
}

// ballast is the file that fills a tmpfs.
func (d *disk) ballast() string { return filepath.Join(d.root, "ballast") }

// fill uses up all free space.
func (d *disk) fill() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = true
	if d.device != nil {
		return d.device.Fill(0)
	}
	if !d.tmpfs {
		panic("bug: crash: this disk cannot be filled")
	}
	f, err := os.Create(d.ballast())
	if err != nil {
		return err
	}
	b := make([]byte, 1<<20)
	for len(b) >= 512 && err == nil {
		if _, err = f.Write(b); errors.Is(err, syscall.ENOSPC) {
			b, err = b[:len(b)/2], nil
		}
	}
	return errors.Join(err, f.Close())
}

// free releases the space that fill has taken.
func (d *disk) free() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = false
	return d.freeLocked()
}

func (d *disk) freeLocked() (err error) {
	if d.device != nil {
		err = d.device.Free()
	} else {
		err = os.Remove(d.ballast())
	}
	if errors.Is(err, fs.ErrNotExist) { // the disk was not filled, or a cut has taken the file
		return nil
	}
	return err
}

// lose cuts the power, kills the disk's user, and restores the power. how says which unflushed writes survive. The
// disk's user must be stopped.
func (d *disk) lose(how string, kill func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	keep := map[string]powercut.Keep{"none": powercut.Nothing, "some": powercut.Some, "all": powercut.Everything}
	d.device.Cut(keep[how])
	if err := kill(); err != nil {
		return err
	}
	if err := d.device.Remount(); err != nil || d.full {
		return err
	}
	return d.freeLocked() // the filler file returns if its removal was not flushed
}

func (d *disk) close() error {
	switch {
	case d.device != nil:
		return d.device.Close()
	case d.tmpfs:
		return syscall.Unmount(d.root, syscall.MNT_DETACH)
	}
	return nil
}
