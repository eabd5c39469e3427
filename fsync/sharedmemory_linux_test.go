package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// tmpfsDir returns a new directory on a tmpfs.
func tmpfsDir(t testing.TB) string {
	t.Helper()
	if err := CheckSharedMemory("/dev/shm"); err != nil {
		t.Skip(err)
	}
	dir, err := os.MkdirTemp("/dev/shm", "weida-test-") //nolint:usetesting // it must be on a tmpfs
	noError(t, err)
	t.Cleanup(func() { noError(t, os.RemoveAll(dir)) })
	return dir
}

func regionFiles(t *testing.T, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*"))
	noError(t, err)
	return names
}

func TestSharedMemoryOutlivesItsUser(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(tmpfsDir(t), "made on demand")
	m, key := SharedMemory(dir), RegionKey{Dir: t.TempDir(), Disk: [16]byte{1}}
	r, err := m.Create(key)
	noError(t, err)
	noError(t, r.Grow(10))
	r.Store(9, 7)
	noError(t, r.Grow(100_000))
	r.Store(99_999, 8)
	if err := r.Grow(regionMax); err == nil || r.Len() != 100_000 {
		t.Errorf("the region grew to %d words: %v", r.Len(), err)
	}
	if _, err := m.Create(key); !errors.Is(err, ErrLocked) {
		t.Errorf("a second user: %v", err)
	}
	noError(t, r.Close())
	r.Store(9, 1)

	for _, other := range []RegionKey{{Dir: key.Dir}, {Dir: t.TempDir(), Disk: key.Disk}} {
		if _, err := m.Open(other); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("another disk, or a copy: %v", err)
		}
	}
	link := filepath.Join(t.TempDir(), "link")
	noError(t, os.Symlink(key.Dir, link))
	r, err = m.Open(RegionKey{Dir: link, Disk: key.Disk})
	noError(t, err)
	if r.Len() != 100_000 || r.Load(9) != 7 || r.Load(10) != 0 || r.Load(99_999) != 8 {
		t.Errorf("%d words, %d and %d", r.Len(), r.Load(9), r.Load(99_999))
	}
	noError(t, r.Close())

	r, err = m.Create(key)
	noError(t, err)
	if r.Len() != 0 {
		t.Errorf("a new region has %d words", r.Len())
	}
	noError(t, r.Remove())
	if left := regionFiles(t, dir); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func TestSharedMemoryRemovesOrphans(t *testing.T) {
	t.Parallel()
	dir := tmpfsDir(t)
	m := SharedMemory(dir)
	var want []string
	for _, c := range []struct{ mapped, gone bool }{{true, true}, {false, false}, {false, true}} {
		key := RegionKey{Dir: t.TempDir()}
		name, _, err := sharedMemory(dir).locate(key)
		noError(t, err)
		r, err := m.Create(key)
		noError(t, err)
		if c.mapped {
			defer func() { noError(t, r.Close()) }()
		} else {
			noError(t, r.Close())
		}
		if c.gone {
			noError(t, os.Remove(key.Dir))
		}
		if c.mapped || !c.gone {
			want = append(want, name)
		}
	}
	if _, err := m.Open(RegionKey{Dir: t.TempDir()}); !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	slices.Sort(want)
	if got := regionFiles(t, dir); !slices.Equal(got, want) {
		t.Errorf("%v are left, want %v", got, want)
	}
}

func TestSharedMemoryRefusesForeignFiles(t *testing.T) {
	t.Parallel()
	dir := tmpfsDir(t)
	other := filepath.Join(dir, "other")
	noError(t, os.WriteFile(other, []byte("kept"), 0o600))
	for what, prepare := range map[string]func(name string) error{
		"a symbolic link": func(name string) error { return os.Symlink(other, name) },
		"a hard link":     func(name string) error { return os.Link(other, name) },
		"a directory":     func(name string) error { return os.Mkdir(name, 0o700) },
		"an open file": func(name string) error {
			return errors.Join(os.WriteFile(name, nil, 0o600), os.Chmod(name, 0o666))
		},
	} {
		key := RegionKey{Dir: t.TempDir()}
		name, _, err := sharedMemory(dir).locate(key)
		noError(t, err)
		noError(t, prepare(name))
		if _, err := SharedMemory(dir).Create(key); err == nil {
			t.Errorf("%s was used", what)
		}
	}
	if b, err := os.ReadFile(other); err != nil || string(b) != "kept" {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := SharedMemory("/proc").Create(RegionKey{Dir: dir}); !errors.Is(err, errNotTmpfs) {
		t.Errorf("another file system: %v", err)
	}
}

func BenchmarkRegionStore(b *testing.B) {
	r, err := SharedMemory(tmpfsDir(b)).Create(RegionKey{Dir: b.TempDir()})
	noError(b, err)
	noError(b, r.Grow(8))
	for b.Loop() {
		r.Store(1, 1)
	}
	noError(b, r.Remove())
}
