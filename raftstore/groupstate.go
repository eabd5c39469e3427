package raftstore

import (
	"cmp"
	"errors"
	"fmt"

	"weida/fsync"
	"weida/wal"
)

// groupState says whether a group can write, and why not. Only the shard goroutine uses it.
//
//	running ⇄ blocked     for a while, by a job of the log or by a full disk (writeBlock)
//	   ├────▶ halted      by a failure, until the group is opened again
//	   └────▶ stopping ─▶ closing ─▶ closed ─▶ finished, whether it is halted or not (groupPhase)
//
// On a full disk, proposals are refused and appends from peers are dropped. Both resume when there is free space. A
// failed write or flush halts the group. It is never retried, because the kernel may have lost the data. A halted group
// still serves bodies, and a halted leader tells the others to elect a successor.
type groupState struct {
	*groupEnv
	inbox  *inbox
	onHalt func() // is called once, when haltErr is set and before the machine is told

	phase      groupPhase
	blocks     writeBlock
	noSpaceErr error // is not nil while proposals with bodies are refused, to keep space for commands
	haltErr    error // wraps ErrReadOnly, and never changes once it is set
}

// groupPhase is how far a group is on its way to being stopped. It only increases.
type groupPhase uint8

const (
	phaseOpen     groupPhase = iota
	phaseStopping            // the shard has seen the request to stop
	phaseClosing             // a worker is closing the log
	phaseClosed              // the log is closed
	phaseFinished            // the machine is not called any more
)

// writeBlock is a set of the temporary reasons why a log takes no append. They begin and end independently.
type writeBlock uint8

const (
	needsJob      writeBlock = 1 << iota // the log returned ErrNotReady, and no task, write or flush has ended since
	diskFull                             // the disk refused a write, and no append has succeeded since
	bufferRefused                        // the disk refused buffered appends, which are still not written
)

func (s *groupState) blocked(by writeBlock) bool { return s.blocks&by != 0 }
func (s *groupState) block(by writeBlock)        { s.blocks |= by }
func (s *groupState) unblock(by writeBlock)      { s.blocks &^= by }
func (s *groupState) halted() bool               { return s.haltErr != nil }

// running reports whether the group is neither halted nor stopping.
func (s *groupState) running() bool { return !s.halted() && s.phase == phaseOpen }

// ended reports whether the group is halted or its log is closed.
func (s *groupState) ended() bool { return s.halted() || s.phase >= phaseClosed }

// closed reports whether the log is closed, or a worker is closing it. The shard must not use the log then.
func (s *groupState) closed() bool { return s.phase >= phaseClosing }

// refusal returns why the group is not running, or nil.
func (s *groupState) refusal() error {
	if !s.halted() && s.phase != phaseOpen {
		return groupError(s.id, ErrStopped)
	}
	return s.haltErr
}

// readOnly returns Status.ReadOnly.
func (s *groupState) readOnly() error {
	if s.haltErr == nil && s.noSpaceErr == nil && s.blocked(diskFull) {
		return ErrDiskFull
	}
	return cmp.Or(s.haltErr, s.noSpaceErr)
}

// writeRefused notes that the disk was too full for a write that the group waits for.
func (s *groupState) writeRefused(err error) {
	if s.host.disk.isLow() { // until then messages are admitted, and the reserve file is not for them
		s.host.disk.keeper.needed.Store(true)
	}
	s.noteDiskFull(err)
}

// noteDiskFull notes that the disk was full. It sends one event until a write succeeds again.
func (s *groupState) noteDiskFull(err error) {
	s.host.disk.writeRefused()
	if !s.blocked(diskFull) {
		s.block(diskFull)
		s.report(Event{Kind: DiskFull, Err: err})
	}
}

func (s *groupState) writeSucceeded() {
	if s.blocked(diskFull) {
		s.unblock(diskFull)
		s.host.disk.writeSucceeded()
		s.report(Event{Kind: DiskFullOver})
	}
}

// writeFailed handles the error of a write that the caller will repeat, unless the error halts the group.
func (s *groupState) writeFailed(err error) {
	switch {
	case errors.Is(err, wal.ErrNotReady):
		s.block(needsJob)
	case errors.Is(err, fsync.ErrDiskFull):
		s.writeRefused(err)
	default:
		s.halt(err)
	}
}

// halt makes the group read-only until it is opened again. Evidence that was given stays valid. A read-only file system
// also fails the node, because no other group can write either.
func (s *groupState) halt(cause error) {
	if s.halted() {
		return
	}
	s.haltErr = groupError(s.id, fmt.Errorf("%w: %w", ErrReadOnly, cause))
	s.inbox.close(s.haltErr)
	s.report(Event{Kind: GroupReadOnly, Err: cause})
	s.onHalt()
	s.machine.Halted(s.haltErr)
	if errors.Is(cause, fsync.ErrReadOnlyFS) {
		s.host.o.Store.Flusher().Fail(cause)
	}
}
