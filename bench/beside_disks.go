package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"weida/fuzz/powercut"
)

// emulatedDisks are one disk per node, on which writes fail or hang depending on their contents. They are kept in
// memory if possible, so that other programs' writes do not slow them.
type emulatedDisks struct {
	dir  string
	list []*powercut.Disk
}

// diskName returns the name of node i's disk in the cluster's directory.
func diskName(i int) string { return fmt.Sprintf("disk%d", i+1) }

// memoryDir is an in-memory file system.
const memoryDir = "/dev/shm"

// newEmulatedDisks creates n disks and links them into dir. Nodes that start in dir store their data on them.
func newEmulatedDisks(dir string, n int) (*emulatedDisks, error) {
	if err := powercut.Available(); err != nil {
		return nil, fmt.Errorf("emulated disks are unavailable: %w", err)
	}
	parent := memoryDir
	if _, err := os.Stat(parent); err != nil {
		parent = dir
	}
	d := new(emulatedDisks)
	var err error
	if d.dir, err = os.MkdirTemp(parent, "bench-disks-"); err != nil {
		return nil, err
	}
	for i := range n {
		at := filepath.Join(d.dir, diskName(i))
		one, err := powercut.New(at, powercut.Options{Size: 4 << 30})
		if err == nil {
			d.list = append(d.list, one)
			err = os.Symlink(at, filepath.Join(dir, diskName(i)))
		}
		if err != nil {
			return nil, errors.Join(err, d.close())
		}
	}
	return d, nil
}

// dataParent returns the parent of node i's data directory: its emulated disk if it has one, and otherwise dir.
func dataParent(dir string, i int) (string, error) {
	on := filepath.Join(dir, diskName(i), "mnt")
	_, err := os.Stat(on)
	if errors.Is(err, os.ErrNotExist) {
		return dir, nil
	}
	return on, err
}

func (d *emulatedDisks) heal() {
	for _, one := range d.list {
		one.Heal()
	}
}

// close removes the disks. The nodes must have exited.
func (d *emulatedDisks) close() error {
	var errs []error
	for _, one := range d.list {
		errs = append(errs, one.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w; files remain in %s", err, d.dir)
	}
	return os.RemoveAll(d.dir)
}
