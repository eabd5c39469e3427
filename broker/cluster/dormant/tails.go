package dormant

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"

	"weida/broker/internal/datadir"
	"weida/fsync"
	"weida/internal/host/slowlock"
	"weida/segment"
	"weida/wal"
)

// TailsName is the file of Tails, in the data directory. It has a boot id, and then slots. A slot is zero, or a digest
// of the nonce of the start that wrote it, a queue's uid and a tail. A damaged slot therefore matches no log.
const TailsName = "idle-tails"

const (
	tailsHeader = len(segment.Boot{})
	slotLen     = 8
)

// Tails records the tails of the logs that are closed, so that the next start need not read those logs. Any goroutine
// may call it.
//
// The file is not flushed. It counts only for the next start of the directory, and only if that can read every
// withdrawal: in the same boot, or after a clean stop.
type Tails struct {
	dir  datadir.Dir
	id   wal.Identity
	boot segment.Boot

	mu    slowlock.Mutex
	slots map[uint64]int64 // guarded by mu; the offsets by uid
	free  []int64          // guarded by mu; the offsets of the slots that are zero
	size  int64            // guarded by mu; 0 while the file is not of this process
}

// NewTails returns the record of an open store.
func NewTails(store *wal.Store, boot segment.Boot) *Tails {
	return &Tails{dir: datadir.Dir{FS: store.FS(), Path: store.Dir()}, id: store.Identity(), boot: boot}
}

// Trusted is what the previous process has left in Tails. The zero value has no tail.
type Trusted struct {
	nonce   [16]byte
	digests map[uint64]struct{}
}

// Has reports whether the previous process has left a log closed with the tail of a summary.
func (t Trusted) Has(s *Summary) bool {
	_, ok := t.digests[tailDigest(t.nonce, s)]
	return ok
}

func tailDigest(nonce [16]byte, s *Summary) uint64 {
	b := append(make([]byte, 0, 64), nonce[:]...)
	return xxh3.Hash(append(binary.LittleEndian.AppendUint64(b, s.Group.ID), s.Tail...))
}

// Load reads the file of the previous process. A file that cannot be read has no tails.
func (t *Tails) Load() Trusted {
	data, err := t.dir.Read(TailsName)
	if err != nil || len(data) < tailsHeader || len(t.id.Before) == 0 ||
		(!t.id.CleanStop && segment.Boot(data[:tailsHeader]) != t.boot) {
		return Trusted{}
	}
	trusted := Trusted{t.id.Before[0], make(map[uint64]struct{}, len(data)/slotLen)}
	for data = data[tailsHeader:]; len(data) >= slotLen; data = data[slotLen:] {
		trusted.digests[binary.LittleEndian.Uint64(data)] = struct{}{}
	}
	return trusted
}

// Add records the tails of those summaries for which closed returns true. That must return false once a Withdraw for
// the replica may have begun. After an error, the next start reads the logs.
func (t *Tails) Add(closed func(*Summary) bool, summaries ...*Summary) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	summaries = slices.DeleteFunc(slices.Clone(summaries), func(s *Summary) bool { return s.Tail == nil || !closed(s) })
	if len(summaries) == 0 {
		return nil
	}
	if t.size == 0 {
		if err := t.create(); err != nil {
			return err
		}
	}
	end := t.size
	var added []byte
	var err error
	for _, s := range summaries {
		slot := binary.LittleEndian.AppendUint64(nil, tailDigest(t.id.Nonce, s))
		if at := t.slotOf(s.Group.ID); at < end {
			err = errors.Join(err, t.write(slot, at))
		} else {
			added = append(added, slot...)
		}
	}
	if len(added) > 0 {
		err = errors.Join(err, t.write(added, end))
	}
	return err
}

// slotOf returns the offset of a replica's slot. It assigns one if there is none.
func (t *Tails) slotOf(uid uint64) int64 {
	if at, ok := t.slots[uid]; ok {
		return at
	}
	if last := len(t.free) - 1; last >= 0 {
		t.slots[uid] = t.free[last]
		t.free = t.free[:last]
	} else {
		t.slots[uid] = t.size
		t.size += slotLen
	}
	return t.slots[uid]
}

// Withdraw must succeed before a log is opened. If it cannot clear the slot, it removes the file.
func (t *Tails) Withdraw(uid uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.slots[uid]
	if !ok {
		return nil
	}
	if t.write(make([]byte, slotLen), at) != nil {
		return t.remove()
	}
	delete(t.slots, uid)
	t.free = append(t.free, at)
	return nil
}

func (t *Tails) path() string { return filepath.Join(t.dir.Path, TailsName) }

func (t *Tails) create() error {
	if err := t.remove(); err != nil {
		return err
	}
	file, err := t.dir.FS.Create(t.path())
	if err != nil {
		return err
	}
	_, err = file.WriteAt(t.boot[:], 0)
	if err = errors.Join(err, file.Close()); err == nil {
		t.slots = make(map[uint64]int64)
		t.size = int64(tailsHeader)
	}
	return err
}

func (t *Tails) remove() error {
	if err := t.dir.FS.Remove(t.path()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	t.slots = nil
	t.free = nil
	t.size = 0
	return nil
}

func (t *Tails) write(data []byte, at int64) error {
	file, err := t.dir.FS.Open(t.path(), fsync.ReadWrite)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(data, at)
	return errors.Join(err, file.Close())
}
