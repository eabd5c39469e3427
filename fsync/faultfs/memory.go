package faultfs

import (
	"errors"
	"slices"

	"weida/fsync"
)

// OpMemory is a change of a Memory. It is a call only if Count names it.
const OpMemory Op = "memory"

// Memory wraps inner, so that the process changes nothing in it once it has died.
func (f *FS) Memory(inner fsync.Memory) fsync.Memory { return faultMemory{f, inner} }

// changeMemory calls change unless the process is dead or a rule fails the call.
func (f *FS) changeMemory(key fsync.RegionKey, change func() error) error {
	f.mu.Lock()
	counted, dead := slices.Contains(f.counted, OpMemory), f.dead
	f.mu.Unlock()
	switch {
	case counted:
		return f.do(Call{Op: OpMemory, Path: key.Dir}, change)
	case dead:
		return fsync.NewError(string(OpMemory), key.Dir, ErrDied)
	}
	return change()
}

type faultMemory struct {
	fs    *FS
	inner fsync.Memory
}

// Open implements fsync.Memory.
func (m faultMemory) Open(key fsync.RegionKey) (fsync.Region, error) {
	return m.wrap(key, m.inner.Open)
}

// Create implements fsync.Memory.
func (m faultMemory) Create(key fsync.RegionKey) (fsync.Region, error) {
	return m.wrap(key, m.inner.Create)
}

func (m faultMemory) wrap(key fsync.RegionKey, open func(fsync.RegionKey) (fsync.Region, error)) (
	r fsync.Region, err error,
) {
	err = m.fs.changeMemory(key, func() error {
		in, err := open(key)
		if err == nil {
			r = &faultRegion{in, m.fs, key}
		}
		return err
	})
	return r, err
}

type faultRegion struct {
	fsync.Region
	fs  *FS
	key fsync.RegionKey
}

// Grow implements fsync.Region.
func (r *faultRegion) Grow(n int) error {
	return r.fs.changeMemory(r.key, func() error { return r.Region.Grow(n) })
}

// Store implements fsync.Region. A store cannot fail, so only a death stops it.
func (r *faultRegion) Store(i int, v uint64) {
	store := func() error {
		r.Region.Store(i, v)
		return nil
	}
	if err := r.fs.changeMemory(r.key, store); err != nil && !errors.Is(err, ErrDied) {
		r.Region.Store(i, v)
	}
}

// Remove implements fsync.Region. If it fails, it still ends the mapping, as the end of a process does.
func (r *faultRegion) Remove() error {
	if err := r.fs.changeMemory(r.key, r.Region.Remove); err != nil {
		return errors.Join(err, r.Close())
	}
	return nil
}
