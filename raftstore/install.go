package raftstore

import (
	"errors"
	"fmt"
	"slices"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/segment"
	"weida/wal"
)

// install is the state of installing a received snapshot. Raft learns of the snapshot only once the snapshot and all
// its live bodies are flushed. Until then the replica is unchanged, also after a crash.
//
//	received ─▶ bodies fetched and appended ─▶ flushed ─▶ snapshot committed ─▶ MsgSnap stepped, machine restored
//
// Meanwhile the replica drops appends, like a loss in the network. The bodies are appended to the old log and retained,
// so that they are still there when the log continues after the snapshot. During the commit nothing else reaches Raft,
// so that Raft and the log switch to the snapshot in one step.
type install struct {
	snapshot  *transfer.Snapshot
	phase     installPhase
	run       codec.BodyRun    // what is still to be looked up of the run that was last taken from snapshot.Runs
	pending   []segment.Commit // requested and not yet appended
	end       segment.Position // of the log after the last body
	idleTicks int              // without progress
	result    taskResult       // of the commit
}

type installPhase uint8

const (
	installFetching   installPhase = iota // bodies are missing
	installFlushing                       // all bodies are appended
	installCommitting                     // a worker is committing the snapshot
)

const (
	// installPendingMax limits the bodies that are requested at a time.
	installPendingMax = 64
	// installLookupsMax limits the bodies that are looked up in the log in one round.
	installLookupsMax = 4096
	// installStallTicks is how long an install may make no progress before it is aborted.
	installStallTicks = 100
)

var errInstall = errors.New("raftstore: snapshot not installed")

// committing reports whether a snapshot is being committed. Raft must not be stepped or ticked meanwhile.
func (b *bodyReplicator) committing() bool {
	return b.install != nil && b.install.phase == installCommitting
}

// discardSnapshot deletes a received snapshot. A non-nil why rejects it.
func (b *bodyReplicator) discardSnapshot(s *transfer.Snapshot, why error) {
	b.reportCleanup(s.Writer.Abort())
	b.receiver.ReleaseSnapshot()
	if why != nil {
		b.rejectSnapshot(s, why)
	}
}

// rejectSnapshot reports why a snapshot was not installed, and refuses others for a while.
func (b *bodyReplicator) rejectSnapshot(s *transfer.Snapshot, why error) {
	b.pauseTicks = snapshotRefuseTicks
	b.receiver.PauseSnapshots(true)
	b.report(Event{Kind: SnapshotRefused, Group: b.group, Index: s.Mark.Index, Node: s.Node, Err: why})
}

// abortInstall discards the snapshot. The caller then calls groupBase.reclaim for the bodies that were retained for it.
func (b *bodyReplicator) abortInstall(why error) {
	s := b.install.snapshot
	b.install = nil
	b.discardSnapshot(s, why)
}

// tickInstall advances time by n ticks, and reports whether it aborted a stalled install.
func (b *bodyReplicator) tickInstall(n int) (aborted bool) {
	in := b.install
	if in == nil {
		return false
	}
	if in.idleTicks += n; in.idleTicks <= installStallTicks || b.committing() {
		return false
	}
	b.abortInstall(fmt.Errorf("%w: timed out with %d bodies missing", errInstall, len(in.pending)))
	return true
}

// appendArrived appends and retains one batch of the pending bodies that have arrived. It reports whether it wrote.
func (b *bodyReplicator) appendArrived() (bool, error) {
	in := b.install
	arrived := func(c segment.Commit) bool { return b.staged.Peek(c.Ref).Arrived() }
	if !slices.ContainsFunc(in.pending, arrived) {
		return false, nil
	}
	size := int64(segment.BatchMax)
	medium := func(c segment.Commit) bool { return len(b.staged.Peek(c.Ref).Payload) > segment.InlineMax }
	if slices.ContainsFunc(in.pending, medium) {
		size = segment.MediumBatchMax // the last body of the batch may be a medium one
	}
	if err := b.log.Reserve(size); err != nil {
		return false, err
	}
	var batch wal.Append
	var taken, left []segment.Commit
	for _, c := range in.pending {
		if arrived(c) && batch.Size()+segment.SizeOf(codec.RefSize+segment.InlineMax) <= segment.BatchMax {
			b.staged.TakeBody(c.Ref, &batch)
			taken = append(taken, c)
		} else {
			left = append(left, c)
		}
	}
	if err := b.log.Append(&batch); err != nil {
		for _, f := range batch.Large {
			b.dropFile(f)
		}
		return false, err
	}
	in.pending, in.idleTicks = left, 0
	for _, c := range taken {
		b.log.Retain(c.Ref)
	}
	return true, nil
}

// lookUpBodies continues through the snapshot's bodies. It retains those that the log has and claims the others. It
// reports whether the log has them all.
func (b *bodyReplicator) lookUpBodies(in *install) (complete bool) {
	index, runs := in.snapshot.Mark.Index, &in.snapshot.Runs
	for _, c := range in.pending {
		b.staged.WantLoose(index, c)
	}
	left := func() bool { return in.run.N > 0 || runs.Len() > 0 }
	more := func() bool { return left() && len(in.pending) < installPendingMax }
	for n := 0; n < installLookupsMax && more(); n++ {
		if in.run.N == 0 {
			in.run = runs.Pop()
		}
		c := in.run.Large
		c.Ref = in.run.First
		in.run.First.Seq++
		in.run.N--
		in.idleTicks = 0
		if b.stored(c) || off.installBodies {
			b.log.Retain(c.Ref)
			continue
		}
		b.staged.WantLoose(index, c)
		in.pending = append(in.pending, c)
	}
	if more() {
		b.wake()
	}
	return len(in.pending) == 0 && !left()
}
