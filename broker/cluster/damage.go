package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"sync"
	"time"

	"weida/fsync"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// A damaged replica may have lost votes and acknowledgements, so its id is never used again. A new one replaces it:
//
//	opening or running fails ─▶ marked Lost in the registry ─▶ set aside ─▶ a new replica catches up ─▶ it votes
//
// The registry refuses the mark for an owner, and when the other voters are not a majority; then nothing is moved.
// After a crash the steps resume where they stopped.

// Reasons for giving a replica up.
const (
	reasonMissing    = "Missing"    // its directory is gone
	reasonCorrupt    = "Corrupt"    // one of its files is damaged, truncated or gone
	reasonUnreadable = "Unreadable" // the disk fails to read one of its files
	reasonPoisoned   = "Poisoned"   // a flush failed, so the content of the disk is unknown
	reasonForgot     = "Forgot"     // it lacks entries that it has acknowledged
	reasonAhead      = "Ahead"      // it is a learner with entries that the voters lost in a power cut
)

// SetAsideInterval is the least time between setting aside two replicas of one queue on one node.
const SetAsideInterval = 10 * time.Minute

// damageReason returns why a replica with this error can never serve again. It returns "" for an error that a restart
// or more free space may resolve.
func damageReason(err error) string {
	var corrupt *segment.CorruptError
	switch {
	case errors.Is(err, raftstore.ErrNoSuchGroup):
		return reasonMissing
	case errors.Is(err, raftstore.ErrForgot):
		return reasonForgot
	case errors.As(err, &corrupt), errors.Is(err, fs.ErrNotExist):
		return reasonCorrupt
	case errors.Is(err, fsync.ErrPoisoned):
		return reasonPoisoned
	case fsync.DeviceFailed(err):
		return reasonUnreadable
	}
	return ""
}

// damageLocation returns the file and position that an error names.
func damageLocation(err error) (file string, pos int64) {
	var corrupt *segment.CorruptError
	var failed *fsync.Error
	switch {
	case errors.As(err, &corrupt):
		return cmp.Or(corrupt.Path, fmt.Sprintf("segment %d", uint64(corrupt.At.Segment))), corrupt.At.Pos
	case errors.As(err, &failed):
		return failed.Path, 0
	}
	return "", 0
}

// DamageLog remembers the replicas that were found damaged since the node started. The zero value is empty.
type DamageLog struct {
	mu         sync.Mutex // guards all fields
	seen       map[wal.Aside]bool
	byReason   map[string]uint64
	lastAside  map[uint64]time.Time // by group
	asideCount uint64
}

// found counts a damaged replica. It returns false if the replica was counted before.
func (d *DamageLog) found(replica wal.Aside, reason string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.seen[replica] {
		return false
	}
	if d.seen == nil {
		d.seen, d.byReason = make(map[wal.Aside]bool), make(map[string]uint64)
	}
	d.seen[replica] = true
	d.byReason[reason]++
	return true
}

// setAside counts a replica that was set aside.
func (d *DamageLog) setAside(group uint64, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lastAside == nil {
		d.lastAside = make(map[uint64]time.Time)
	}
	d.lastAside[group] = now
	d.asideCount++
}

// cooldown returns how long the next replica of a group must wait to be set aside.
func (d *DamageLog) cooldown(group uint64, now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	last, ok := d.lastAside[group]
	if !ok {
		return 0
	}
	return max(0, SetAsideInterval-now.Sub(last))
}

// Counts returns how many replicas were found damaged, by reason, and how many were set aside.
func (d *DamageLog) Counts() (damaged map[string]uint64, setAside uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	damaged = make(map[string]uint64, len(d.byReason)) // never nil: it is encoded as a JSON object
	maps.Copy(damaged, d.byReason)
	return damaged, d.asideCount
}
