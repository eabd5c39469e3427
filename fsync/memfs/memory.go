package memfs

import (
	"slices"
	"syscall"

	"weida/fsync"
)

// Memory returns the machine's memory that outlives a process. Kill keeps it, Clone copies it, and PowerCut wipes it
// unless KeepMemory was called.
func (m *FS) Memory() fsync.Memory { return memory{m} }

// KeepMemory makes PowerCut keep the Memory, as when only the disk loses power and is mounted again.
func (m *FS) KeepMemory(keep bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keepMemory = keep
}

// WipeMemory deletes all regions of the Memory.
func (m *FS) WipeMemory() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.regions = nil
}

// words is the content of a region.
type words struct {
	list []uint64
	user *region // that mapped it last
}

func cloneRegions(regions map[fsync.RegionKey]*words) map[fsync.RegionKey]*words {
	if len(regions) == 0 {
		return nil
	}
	copies := make(map[fsync.RegionKey]*words, len(regions))
	for key, w := range regions {
		copies[key] = &words{list: slices.Clone(w.list)}
	}
	return copies
}

type memory struct{ fs *FS }

// Open implements fsync.Memory.
func (m memory) Open(key fsync.RegionKey) (fsync.Region, error) { return m.attach(key, false) }

// Create implements fsync.Memory.
func (m memory) Create(key fsync.RegionKey) (fsync.Region, error) { return m.attach(key, true) }

func (m memory) attach(key fsync.RegionKey, create bool) (fsync.Region, error) {
	m.fs.mu.Lock()
	defer m.fs.mu.Unlock()
	w := m.fs.regions[key]
	switch {
	case w != nil && w.user != nil && w.user.err() == nil:
		return nil, fsync.NewError("map", key.Dir, fsync.ErrLocked)
	case create:
		if m.fs.regions == nil {
			m.fs.regions = map[fsync.RegionKey]*words{}
		}
		w = &words{}
		m.fs.regions[key] = w
	case w == nil:
		return nil, fsync.NewError("map", key.Dir, syscall.ENOENT)
	}
	w.user = &region{fs: m.fs, key: key, words: w, incarnation: m.fs.incarnation}
	return w.user, nil
}

// region is one process's mapping. It changes nothing after a Kill or PowerCut.
type region struct {
	fs          *FS
	key         fsync.RegionKey
	words       *words
	incarnation uint64
	closed      bool
}

// err returns why the mapping has ended, or nil. fs.mu is held.
func (r *region) err() error {
	switch {
	case r.incarnation != r.fs.incarnation:
		return fsync.NewError("map", r.key.Dir, ErrGone)
	case r.closed:
		return fsync.NewError("map", r.key.Dir, fsync.ErrClosed)
	}
	return nil
}

// change calls fn unless the mapping has ended.
func (r *region) change(fn func()) error {
	r.fs.mu.Lock()
	defer r.fs.mu.Unlock()
	err := r.err()
	if err == nil {
		fn()
	}
	return err
}

// Len implements fsync.Region.
func (r *region) Len() int {
	r.fs.mu.Lock()
	defer r.fs.mu.Unlock()
	return len(r.words.list)
}

// Grow implements fsync.Region.
func (r *region) Grow(n int) error {
	return r.change(func() { r.words.list = append(r.words.list, make([]uint64, max(0, n-len(r.words.list)))...) })
}

// Load implements fsync.Region.
func (r *region) Load(i int) uint64 {
	r.fs.mu.Lock()
	defer r.fs.mu.Unlock()
	return r.words.list[i]
}

// Store implements fsync.Region.
func (r *region) Store(i int, v uint64) {
	r.fs.mu.Lock()
	defer r.fs.mu.Unlock()
	if r.incarnation == r.fs.incarnation && !r.closed {
		r.words.list[i] = v
	}
}

// Close implements fsync.Region.
func (r *region) Close() error { return r.change(func() { r.closed = true }) }

// Remove implements fsync.Region.
func (r *region) Remove() error {
	return r.change(func() {
		r.closed = true
		delete(r.fs.regions, r.key)
	})
}
