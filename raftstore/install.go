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
	large     int              // how many of pending are large
	end       segment.Position // of the log after the last body
	left      uint64           // bodies that are not in the log yet
	claimed   bool             // the claims on pending were repeated in this tick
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
	// installLargeMax limits the large bodies that are requested at a time.
	installLargeMax = 64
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
	in.claimed = false
	if in.idleTicks += n; in.idleTicks <= installStallTicks || b.committing() {
		return false
	}
	b.abortInstall(fmt.Errorf("%w: timed out with %d bodies missing", errInstall, in.left))
	return true
}

// appendArrived appends and retains the pending bodies that have arrived, as far as one round may. It reports whether
// it wrote.
func (b *bodyReplicator) appendArrived() (wrote bool, _ error) {
	for range roundBytesGroup / segment.BatchMax {
		if more, err := b.appendBatch(); !more {
			return wrote, err
		}
		wrote = true
	}
	b.wake()
	return true, nil
}

// arrivedBatch returns the first pending bodies that have arrived and fit into one batch, and that batch's limit.
func (b *bodyReplicator) arrivedBatch() (list []segment.Commit, limit int64) {
	size, missing := int64(segment.BatchOverhead), 0
	for _, c := range b.install.pending {
		content := b.staged.Peek(c.Ref)
		if !content.Arrived() {
			// Bodies mostly arrive in order, so only the first round of a tick looks far beyond the missing ones.
			if missing++; missing > 2*installLargeMax && b.install.claimed {
				break
			}
			continue
		}
		list = append(list, c)
		if len(content.Payload) > segment.InlineMax { // only the last body of a batch may be a medium one
			return list, segment.MediumBatchMax
		}
		size += segment.SizeOf(codec.RefSize + max(len(content.Payload), 8)) // a tombstone has an index
		if size+segment.SizeOf(codec.RefSize+segment.InlineMax) > segment.BatchMax {
			break
		}
	}
	return list, segment.BatchMax
}

// appendBatch appends and retains one batch of the pending bodies. It reports whether it wrote.
func (b *bodyReplicator) appendBatch() (bool, error) {
	in := b.install
	taken, limit := b.arrivedBatch()
	if len(taken) == 0 {
		return false, nil
	}
	if err := b.log.Reserve(limit); err != nil {
		return false, err
	}
	var batch wal.Append
	for _, c := range taken {
		b.staged.TakeBody(c.Ref, &batch)
	}
	if err := b.log.Append(&batch); err != nil {
		for _, f := range batch.Large {
			b.dropFile(f)
		}
		return false, err
	}
	for _, c := range taken {
		b.log.Retain(c.Ref)
		if c.Large {
			in.large--
		}
	}
	in.left, in.idleTicks = in.left-uint64(len(taken)), 0
	in.pending = slices.DeleteFunc(in.pending, func(c segment.Commit) bool { // taken has the same order
		done := len(taken) > 0 && taken[0].Ref == c.Ref
		if done {
			taken = taken[1:]
		}
		return done
	})
	return true, nil
}

// lookUpBodies continues through the snapshot's bodies. It retains those that the log has and claims the others. It
// reports whether the log has them all.
func (b *bodyReplicator) lookUpBodies(in *install) (complete bool) {
	index, runs := in.snapshot.Mark.Index, &in.snapshot.Runs
	if !in.claimed {
		for _, c := range in.pending {
			b.staged.WantLoose(index, c)
		}
		in.claimed = true
	}
	window := b.staged.LooseWindow()
	left := func() bool { return in.run.N > 0 || runs.Len() > 0 }
	more := func() bool { return left() && len(in.pending) < window && in.large < installLargeMax }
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
			in.left--
			continue
		}
		b.staged.WantLoose(index, c)
		in.pending = append(in.pending, c)
		if c.Large {
			in.large++
		}
	}
	if more() {
		b.wake()
	}
	return len(in.pending) == 0 && !left()
}
