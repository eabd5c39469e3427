package dormant

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker/api/status"
	"weida/broker/internal/datadir"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/segment"
	"weida/wal"
)

func tailOf(uid uint64, tail byte) *Summary {
	return &Summary{Group: status.Group{ID: uid}, Tail: []byte{tail}}
}

func always(*Summary) bool { return true }

// newTails returns a record with the tail 1 for the uids 1 to 3.
func newTails(t *testing.T) (*Tails, *faultfs.FS) {
	files := faultfs.New(fsync.OS())
	tails := &Tails{dir: datadir.Dir{FS: files, Path: t.TempDir()}, id: wal.Identity{Nonce: [16]byte{1}}}
	check(t, tails.Add(always, tailOf(1, 1), tailOf(2, 1), tailOf(3, 1)))
	return tails, files
}

// afterKill returns the record of the next process in the same boot.
func afterKill(t *Tails) *Tails {
	id := wal.Identity{Nonce: [16]byte{t.id.Nonce[0] + 1}, Before: slices.Insert(t.id.Before, 0, t.id.Nonce)}
	return &Tails{dir: t.dir, id: id, boot: t.boot}
}

func wantTrusted(t *testing.T, tails *Tails, want ...uint64) {
	t.Helper()
	var got []uint64
	for uid := range uint64(9) {
		if tails.Load().Has(tailOf(uid, 1)) {
			got = append(got, uid)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the trusted uids are %v, want %v", got, want)
	}
}

func TestOnlyClosedLogsAreTrusted(t *testing.T) {
	tails, _ := newTails(t)
	check(t, tails.Withdraw(1))
	check(t, tails.Withdraw(2))
	check(t, tails.Withdraw(8))
	wantTrusted(t, afterKill(tails), 3)
	notOpening := func(s *Summary) bool { return s.Group.ID != 5 }
	check(t, tails.Add(notOpening, tailOf(2, 2), tailOf(4, 1), tailOf(5, 1), tailOf(6, 1), tailOf(7, 1)))
	wantTrusted(t, afterKill(tails), 3, 4, 6, 7)
	check(t, tails.Withdraw(4))
	check(t, tails.Withdraw(7))
	wantTrusted(t, afterKill(tails), 3, 6)
	if want := int64(tailsHeader + 5*slotLen); tails.size != want {
		t.Errorf("the file has %d bytes, want %d", tails.size, want)
	}
}

func TestAnotherBootTrustsOnlyAfterACleanStop(t *testing.T) {
	tails, _ := newTails(t)
	next := afterKill(tails)
	next.boot = segment.Boot{1}
	wantTrusted(t, next)
	next.id.CleanStop = true
	wantTrusted(t, next, 1, 2, 3)
}

// The start in between may have opened any log. It may be one of another release, or of a tool.
func TestTailsCountOnlyForTheNextStart(t *testing.T) {
	tails, _ := newTails(t)
	next := afterKill(tails)
	wantTrusted(t, afterKill(next))
	check(t, next.Add(always, tailOf(2, 1)))
	wantTrusted(t, afterKill(next), 2)
}

func TestFailedWithdrawalEndsAllTrust(t *testing.T) {
	tails, files := newTails(t)
	files.Fail(faultfs.Match{Op: faultfs.OpWrite}, 1, -1, fsync.ErrDiskFull)
	files.Fail(faultfs.Match{Op: faultfs.OpRemove}, 1, 1, fsync.ErrDiskFull)
	if tails.Withdraw(1) == nil {
		t.Error("a log may open although its tail is still recorded")
	}
	check(t, tails.Withdraw(1))
	wantTrusted(t, afterKill(tails))
	files.Heal()
	check(t, tails.Add(always, tailOf(4, 1)))
	wantTrusted(t, afterKill(tails), 4)
}

func TestDamageRestoresNoWithdrawnTail(t *testing.T) {
	tails, _ := newTails(t)
	check(t, tails.Withdraw(2))
	path := filepath.Join(tails.dir.Path, TailsName)
	data, err := os.ReadFile(path)
	check(t, err)
	for at := range data {
		flipped := slices.Clone(data)
		flipped[at] ^= 1
		for _, content := range [][]byte{flipped, data[:at]} {
			check(t, os.WriteFile(path, content, 0o600))
			if afterKill(tails).Load().Has(tailOf(2, 1)) {
				t.Fatalf("damage at byte %d restores the tail", at)
			}
		}
	}
}
