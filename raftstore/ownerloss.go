package raftstore

import (
	"fmt"

	"weida/fsync"
	"weida/wal"
)

// An owner confirms every entry after its write. For written entries (Batch.Written) it also keeps the unflushed flag,
// so that it can report a possible loss after a power cut. It has no peer to recover from: it starts with what
// survived, and appends an empty entry whose term records the loss (LossTerms).

// flagReady reports whether the oldest pending proposal may be written. A written one waits until the flag is durable,
// which takes one flush after an idle time.
func (o *owner) flagReady() bool { return !o.pending[o.next].batch.Written || o.hard.flag.usable() }

// needFlag asks for the flag if the oldest pending proposal needs it.
func (o *owner) needFlag() {
	if o.hasPending() && o.pending[o.next].batch.Written {
		o.hard.flag.need(o.host)
	}
}

// advanceFlag takes the result of a write of the flag. On a full disk, the proposals that wait for it are refused.
func (o *owner) advanceFlag() {
	if o.hard.collect(&o.groupBase) && o.hasPending() && !o.flagReady() {
		o.drop(o.pop(len(o.pending)-o.next), Outcome{Kind: Refused, Err: storeError(fsync.ErrDiskFull)})
	}
}

// raiseEpoch makes the owner's term durable, and converts a replica's log. If the log may have lost entries, it first
// records that.
func (o *owner) raiseEpoch(past *pastMembership, opts *OwnerOptions) (err error) {
	o.term = nextEpoch(o.log)
	lost := o.log.Recovered().MayHaveLost
	if lost && !off.lossJump {
		o.term = max(o.term, o.log.Last().Term+LossTerms)
	}
	switch {
	case opts.Recovery.applies(past):
		err = o.takeOver(opts.Recovery)
	case past.replicated:
		err = o.convert(o.term)
	case lost:
		err = o.appendEpoch(o.term)
	}
	o.hard.want = wal.HardState{Term: o.term}
	if err != nil || o.log.HardState() == o.hard.want {
		return err
	}
	if err = o.log.SetHardState(o.hard.want); err != nil {
		return fmt.Errorf("raise the epoch to %d: %w", uint64(o.term), storeError(err))
	}
	return nil
}
