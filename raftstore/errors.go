package raftstore

import (
	"errors"
	"fmt"

	"weida/fsync"
)

// Errors of opening a group, and of proposals that can never be taken. Test them with errors.Is.
var (
	// ErrNoSuchGroup means this node has no such group.
	ErrNoSuchGroup = errors.New("this node has no such group")
	// ErrOpen means the group is open on this host already.
	ErrOpen = errors.New("the group is open already")
	// ErrTooLarge means a batch above MaxBatchBytes or an inline body above segment.InlineMax: nothing was
	// stored, and the same batch will never be taken.
	ErrTooLarge = errors.New("the batch is larger than one write may be; nothing was stored")
	// ErrBody means that a batch names a large body that is unfinished, of another group, or proposed already.
	ErrBody = errors.New("the batch names a large body that is unfinished, of another group or already proposed")
)

// ErrForgot means that a replica's log ends before entries that it has acknowledged, because its directory was restored
// to an older state. The replica is read-only, does not vote and counts for no evidence.
var ErrForgot = errors.New("the log ends before entries that this replica acknowledged")

// ErrDiverged means that the leader's log contradicts this replica's, or that a majority has another state after the
// same entries. The replica is read-only and counts for no evidence. It is not rebuilt automatically, because it may
// hold the last copy.
var ErrDiverged = errors.New("the leader's log contradicts what is committed here")

// errOpening refuses proposals of a machine that is still being replayed.
var errOpening = errors.New("the group is being opened; nothing was stored; try again")

func groupError(g GroupID, err error) error {
	return fmt.Errorf("raftstore: group %d: %w", uint64(g), err)
}

// storeError adds this package's sentinel to an error of the store.
func storeError(err error) error {
	switch {
	case errors.Is(err, fsync.ErrDiskFull):
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	case errors.Is(err, fsync.ErrPoisoned), errors.Is(err, fsync.ErrReadOnlyFS):
		return fmt.Errorf("%w: %w", ErrReadOnly, err)
	}
	return err
}
