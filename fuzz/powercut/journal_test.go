//go:build full

package powercut

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"weida/fsync"
	"weida/fuzz/testbed/tier"
)

// survivesLaterFailure fails all further writes of the set's data, and reports whether the disk has it afterwards.
func (s *fileSet) survivesLaterFailure(t *testing.T, d *Disk) bool {
	d.FailWrites(Fault{Pattern: newBytes[:64]})
	root, err := os.Open(d.Mount())
	must(t, err)
	_ = unix.Syncfs(int(root.Fd())) // it fails if anything was left to write
	must(t, root.Close())
	d.Heal()
	s.close()
	must(t, d.Remount())
	got, err := os.ReadFile(filepath.Join(d.Mount(), s.names[0]))
	must(t, err)
	return bytes.Equal(got, newBytes)
}

// With data=journal, a commit of the journal stores the data of all files with one sequential write. The kernel writes
// that data to its place later, and may discard the journal's copy although that write has failed. A flush round must
// therefore wait for the write to the place, and report its failure.
func TestJournalledDataIsConfirmedInPlace(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	committed := func() (*Disk, *fileSet) {
		d := newDisk(t, Options{MountOptions: "data=journal"})
		return d, writeSet(t, d.Mount(), true) // it ends with a commit
	}
	d, s := committed()
	t.Logf("on this kernel, a commit alone keeps the data: %v", s.survivesLaterFailure(t, d))

	d, s = committed()
	_, err := s.flush(t, d.Mount())
	must(t, err)
	if !s.survivesLaterFailure(t, d) {
		t.Error("a write that failed after the flush has lost flushed data")
	}

	d, s = committed()
	defer s.close()
	d.FailWrites(Fault{Pattern: newBytes[:64]})
	if _, err := s.flush(t, d.Mount()); !errors.Is(err, fsync.ErrPoisoned) {
		t.Errorf("a flush that cannot write the data to its place gave %v", err)
	}
}
