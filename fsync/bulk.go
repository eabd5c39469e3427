package fsync

import (
	"errors"
	"fmt"
	"os"
	"sync"
)

// bulkPiece is how much a bulk writer gathers before it starts write-back, in bytes.
const bulkPiece = 256 << 10

// bulkAhead is how many bytes a bulk writer writes before it waits for a flush. Every other flush waits for the data
// that the device has accepted but not made durable. Without a bound, that can take seconds.
const bulkAhead = 2 << 20

// Bulk paces a large write: a body file, a snapshot or a compaction. It starts write-back early and limits the
// unflushed bytes, so that other flushes are not delayed. It is not safe for concurrent use.
type Bulk struct {
	f *Flusher

	mu           sync.Mutex
	file         File
	first, limit int64 // written, write-back not started
	ahead        int64 // written since the file was flushed
	err          error
}

// NewBulk registers a bulk writer. Done must be called.
func (f *Flusher) NewBulk() *Bulk {
	b := &Bulk{f: f}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.bulks = append(f.bulks, b)
	return b
}

// Wrote records that [off, off+n) of file was written. It starts write-back every 256 KiB, or at once while all bulk
// writers together exceed Options.BulkDirtyMax. Every 2 MiB it waits for a flush. An error that wraps ErrPoisoned means
// that written bytes are lost and the file must be discarded.
func (b *Bulk) Wrote(file File, off, n int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return b.err
	}
	if b.file != file || off != b.limit {
		if err := b.startLocked(); err != nil {
			return err
		}
		b.file, b.first, b.limit, b.ahead = file, off, off, 0
	}
	b.limit += n
	b.ahead += n
	sum := b.f.bulkSum.Add(n)
	if b.limit-b.first < bulkPiece && sum <= b.f.o.BulkDirtyMax {
		return nil
	}
	if err := b.startLocked(); err != nil || b.ahead < bulkAhead {
		return err
	}
	return b.flushLocked()
}

// flushLocked waits until the written bytes are durable. No other flush of the file runs meanwhile: it belongs to no
// target yet, and probe waits for the lock.
func (b *Bulk) flushLocked() error {
	b.ahead = 0
	err := b.file.Sync()
	if err == nil {
		return nil
	}
	b.f.mu.Lock()
	b.f.poisonSeq++ // SyncFS will report this loss too, but the file will not report it again
	b.f.mu.Unlock()
	b.lostLocked(err)
	return b.err
}

// lostLocked records that the file lost writes.
func (b *Bulk) lostLocked(err error) {
	path := pathOf(b.file)
	b.f.recordFailure(b.file, path, err)
	b.err = fmt.Errorf("fsync: write %s: %w: %w; the file is incomplete and must be discarded", path, ErrPoisoned, err)
}

func (b *Bulk) startLocked() error {
	n := b.limit - b.first
	if n == 0 {
		return nil
	}
	first := b.first
	b.first = b.limit
	err := b.file.StartWrite(first, n) // may wait for the device's queue
	b.f.bulkSum.Add(-n)
	return err
}

// Done unregisters the writer. Pass the file to Target.Dirty or Flusher.Flush first, so that the Flusher can always
// check it for lost writes. That flush also covers the remaining bytes.
func (b *Bulk) Done() {
	b.mu.Lock()
	b.f.bulkSum.Add(b.first - b.limit)
	b.first, b.file = b.limit, nil
	b.mu.Unlock()
	b.f.mu.Lock()
	defer b.f.mu.Unlock()
	for i, other := range b.f.bulks {
		if other == b {
			b.f.bulks = append(b.f.bulks[:i], b.f.bulks[i+1:]...)
			return
		}
	}
}

// probe flushes the file that is being written, to learn whether it lost writes.
func (b *Bulk) probe() (found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.file == nil {
		return false
	}
	b.f.probing.Lock() // until a failure of this flush is recorded
	defer b.f.probing.Unlock()
	err := b.file.Sync()
	if err == nil || errors.Is(err, os.ErrClosed) {
		return false
	}
	b.lostLocked(err)
	return true
}
