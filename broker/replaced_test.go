package broker

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/fsync"
)

// Only the stopped, replaced node's files are moved. A move that was interrupted after the key is completed, and the
// store starts empty beside the result and leaves it alone.
func TestReplacedDataIsSetAside(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := Config{Dir: filepath.Join(t.TempDir(), "data"), Listen: "127.0.0.1:0", Trust: endpoint.NewTrust(nil)}
	c.AllowVolatileData = true
	dir := datadir.Dir{FS: fsync.OS(), Path: c.Dir, Log: slog.New(slog.DiscardHandler)}
	old, err := Open(c)
	check(err)
	key := old.Fingerprint().String()
	if err := setReplacedAside(dir, key); !errors.Is(err, fsync.ErrLocked) {
		t.Errorf("while the node runs: %v", err)
	}
	check(old.Close())
	check(setReplacedAside(dir, endpoint.Fingerprint{1}.String()))
	if _, err := os.Stat(filepath.Join(c.Dir, replacedDir)); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("another node's files were moved: %v", err)
	}

	aside := filepath.Join(c.Dir, replacedDir, strings.TrimPrefix(key, "sha256:")[:16])
	check(os.MkdirAll(aside+".moving", 0o700))
	for _, name := range []string{keyFile, spareKeyFile} {
		check(os.Rename(filepath.Join(c.Dir, name), filepath.Join(aside+".moving", name)))
	}
	for range 2 {
		check(setReplacedAside(dir, key))
		n, err := Open(c)
		check(err)
		if n.Fingerprint() == old.Fingerprint() {
			t.Error("the new node has the old key")
		}
		check(n.Close())
	}
	for _, name := range []string{keyFile, "disk", "groups"} {
		_, err := os.Stat(filepath.Join(aside, name))
		check(err)
	}
}
