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
// its live bodies are flushed. Until then the replica's state and entries are unchanged, also after a crash.
//
//	received ─▶ bodies fetched and appended ─▶ flushed ─▶ snapshot committed ─▶ MsgSnap stepped, machine restored
//
// Meanwhile the replica drops appends, like a loss in the network. The bodies are appended to the old log and retained,
// so that they are still there when the log continues after the snapshot. During the commit nothing else reaches Raft,
// so that Raft and the log switch to the snapshot in one step.
//
// The log keeps the fetched bodies after an abort or a crash, so the next install fetches only the rest.
//
// It does not keep them if the disk was full.
type install struct {
	snapshot   *transfer.Snapshot
	phase      installPhase
	run        codec.BodyRun    // what is still to be looked up of the run that was last taken from snapshot.Runs
	pending    []segment.Commit // requested and not yet appended
	large      int              // how many of pending are large
	end        segment.Position // of the log after the last body
	left       uint64           // bodies that are not in the log yet
	claimed    bool             // the claims on pending were repeated in this tick
	idleTicks  int              // without progress
	result     taskResult       // of the commit, or of the check of a file
	tombstones int              // appended in place of bodies
	checked    BodyRef          // the last large body whose leftover file was given to a worker
	checking   bool             // that worker is running
}

type installPhase uint8

const (
	installReceived   installPhase = iota // no body is retained yet
	installFetching                       // bodies are missing
	installFlushing                       // all bodies are appended
	installCommitting                     // a worker is committing the snapshot
)

const (
	// installLargeMax limits the large bodies that are requested at a time.
	installLargeMax = 64
	// installLookupsMax limits the runs that are looked up in the log in one round.
	installLookupsMax = 4096
	// installStallTicks is how long an install may make no progress before it is aborted.
	installStallTicks = 100
	// installTombstonesMax is how many bodies may turn out to be settled, with as many left, before an install gives way
	// to that of a newer snapshot. It doubles each time, so that one install ends.
	installTombstonesMax = 16 << 10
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
	if in.idleTicks += n; in.idleTicks <= installStallTicks || b.committing() || in.checking {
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
		if _, _, err := b.log.RetainRun(c.Ref, 1); err != nil {
			return false, err
		}
		if c.Large {
			in.large--
		}
	}
	in.tombstones += len(batch.Voids)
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

// overtaken reports whether the sender has dropped so many of the snapshot's bodies that a newer one is cheaper.
func (b *bodyReplicator) overtaken() bool {
	return min(uint64(b.install.tombstones), b.install.left) > installTombstonesMax<<b.overtakes
}

// checkLeftover has a worker check the file that an earlier process has fetched for the next body, if there is one. It
// reports whether the install has to wait for that. A file that fails the check is fetched again.
func (b *bodyReplicator) checkLeftover(in *install) (wait bool) {
	if c := in.run.Large; c.Large && c.Ref != in.checked {
		if check := b.log.LeftoverCheck(c); check != nil {
			in.checked, in.checking = c.Ref, true
			b.submit(check, &in.result)
		}
	}
	if done, _ := in.result.take(); done {
		in.checking = false
	}
	return in.checking
}

// lookUpBodies continues through the snapshot's bodies. It retains those that the log has and claims the others. It
// reports whether the log has them all.
func (b *bodyReplicator) lookUpBodies(in *install) (complete bool, _ error) {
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
		if b.checkLeftover(in) {
			return false, nil
		}
		c := in.run.Large
		c.Ref = in.run.First
		k, held, err := b.log.RetainRun(c.Ref, in.run.N)
		if err != nil {
			return false, err
		}
		if held || off.installBodies {
			in.left -= k
		} else {
			k = min(k, uint64(window-len(in.pending)))
			for range k {
				b.staged.WantLoose(index, c)
				in.pending = append(in.pending, c)
				c.Ref.Seq++
			}
			if c.Large {
				in.large++
			}
		}
		in.run.First.Seq, in.run.N, in.idleTicks = in.run.First.Seq+k, in.run.N-k, 0
	}
	if more() {
		b.wake()
	}
	return len(in.pending) == 0 && !left(), nil
}
