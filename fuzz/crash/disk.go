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

// disk is the file system that holds a node's data directory.
type disk interface {
	// root is the parent of the data directory.
	root() string
	// fill uses up all free space, and free releases it.
	fill() error
	free() error
	// cut cuts the power; how says which unflushed writes survive. The disk's user must be stopped. back restores the
	// power once that user has exited.
	cut(how string)
	back() error
	// lie makes it acknowledge flushes without doing them.
	lie()
	close() error
}

// tmpfsBytes is the size of a tmpfs disk.
const tmpfsBytes = 512 << 20

// newDisk creates a disk of the kind that --fs names.
func newDisk(dir, kind string, seed uint64) (disk, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	switch kind {
	case "none":
		return plain{directory(dir)}, nil
	case "tmpfs":
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", tmpfsBytes)); err != nil {
			return nil, fmt.Errorf("mount tmpfs at %s: %w", dir, err)
		}
		return tmpfs{directory(dir)}, nil
	}
	d, err := powercut.New(dir, powercut.Options{FS: kind, Seed: seed, Size: 512 << 20})
	return device{d}, err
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

// directory is the common part of plain and tmpfs. Neither supports power cuts.
type directory string

func (d directory) root() string { return string(d) }
func (d directory) cut(string)   { panic("bug: crash: the power of this disk cannot be cut") }
func (d directory) back() error  { panic("bug: crash: the power of this disk was not cut") }

func (d directory) lie() { panic("bug: crash: this disk cannot lie") }

// plain is a directory of the machine's own disk.
type plain struct{ directory }

func (d plain) fill() error  { panic("bug: crash: this disk cannot be filled") }
func (d plain) free() error  { return nil }
func (d plain) close() error { return nil }

// tmpfs is an in-memory file system of limited size.
type tmpfs struct{ directory }

func (d tmpfs) ballast() string { return filepath.Join(d.root(), "ballast") }

func (d tmpfs) fill() error {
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

func (d tmpfs) free() error {
	err := os.Remove(d.ballast())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (d tmpfs) close() error { return syscall.Unmount(string(d.directory), syscall.MNT_DETACH) }

// device is a file system on a powercut.Disk.
type device struct{ d *powercut.Disk }

func (d device) root() string { return d.d.Mount() }
func (d device) fill() error  { return d.d.Fill(0) }

func (d device) free() error {
	err := d.d.Free()
	if errors.Is(err, fs.ErrNotExist) { // a cut has taken it
		return nil
	}
	return err
}

func (d device) cut(how string) {
	d.d.Cut(map[string]powercut.Keep{
		"none": powercut.Nothing, "some": powercut.Some, "all": powercut.Everything,
	}[how])
}

func (d device) back() error  { return d.d.Remount() }
func (d device) lie()         { d.d.Lie() }
func (d device) close() error { return d.d.Close() }

// volume is a disk with a lock that keeps fills and bit flips from overlapping a power cut.
type volume struct {
	disk
	mu   sync.Mutex
	full bool // guarded by mu; a diskfull fault is in progress
}

func (v *volume) fill() error { return v.set(true, v.disk.fill) }
func (v *volume) free() error { return v.set(false, v.disk.free) }

func (v *volume) set(full bool, do func() error) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.full = full
	return do()
}

// lose cuts the power, kills the disk's user, and restores the power.
func (v *volume) lose(how string, kill func() error) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cut(how)
	if err := kill(); err != nil {
		return err
	}
	if err := v.back(); err != nil || v.full {
		return err
	}
	return v.disk.free() // the filler file returns if its removal was not flushed
}
