package raftstore

import (
	"errors"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// unflushedFlag drives wal.HardState.Unflushed, which says that the group may have acknowledged entries that it has not
// flushed. After a power cut, only a group with the flag has to recover.
//
//	clear ─▶ a written entry arrives ─▶ set durably ─▶ written entries are acknowledged after the write
//	  ▲                                                           │
//	  └── all of them are flushed, and none has come for a while ◀┘
//
// Closing the log clears the flag too. The log itself keeps the watermark file up to date while the flag is set.
type unflushedFlag struct {
	want     bool // written entries are arriving
	stored   bool // the durable hard state has the flag
	clearing bool // a worker is writing a hard state without it
	// recovering says that the log may have lost entries, so the flag stays. stale says that the stored flag is from
	// before the end of that recovery, and has to be cleared before it is used again.
	recovering, stale bool

	neededAt int64            // the host's tick of the last written entry
	end      segment.Position // of the log after that entry
	// returnsBy is the host's tick before which a written entry shows that the flag was cleared too early; 0 for none. The
	// flag then lingers.
	returnsBy int64
	lingers   bool
}

// flagLingerTimes × HostOptions.ParkTicks is how long a group keeps the flag if its written entries come with pauses.
// Otherwise each of them would wait for a flush, and cost two writes of the hard state.
//
// A pause counts if the next entry comes within that time. Without such pauses, the flag is cleared after ParkTicks.
const flagLingerTimes = 10

// load takes the flag from a log that was just opened. The log has it only if it may have lost entries.
func (f *unflushedFlag) load(log *wal.Log) {
	f.stored = log.HardState().Unflushed
	f.stale = f.stored
}

// beginRecovering keeps the flag set, and lets every response wait for its flush.
func (f *unflushedFlag) beginRecovering() { f.recovering = true }

// endRecovery has the next hard state written without the flag. stale turns false when that is durable.
func (f *unflushedFlag) endRecovery() { f.recovering, f.want = false, false }

// value returns the flag that the next hard state must have.
func (f *unflushedFlag) value() bool { return f.recovering || f.want && !f.stale }

// usable reports whether a written entry may be acknowledged before its flush.
func (f *unflushedFlag) usable() bool {
	return f.want && !f.stale && !f.recovering && (f.stored && !f.clearing || off.flagFirst)
}

// need notes that a written entry has arrived.
func (f *unflushedFlag) need(h *Host) {
	if !f.want {
		f.lingers = h.clock.Load() < f.returnsBy
	}
	f.want, f.neededAt = true, h.clock.Load()
}

// pending reports whether the flag has yet to be set or cleared. The group must not park meanwhile.
func (f *unflushedFlag) pending() bool { return !f.recovering && (f.want || f.stored) }

// dueAt returns the host's tick from which the written entries count as ended, or 0 if none are arriving.
func (f *unflushedFlag) dueAt(h *Host) int64 {
	switch {
	case !f.want:
		return 0
	case f.lingers:
		return f.neededAt + int64(flagLingerTimes*h.o.ParkTicks) + 1
	}
	return f.neededAt + int64(h.o.ParkTicks) + 1
}

// tick gives the flag up when the written entries have ended and are flushed.
func (f *unflushedFlag) tick(flushes *flushTracker) {
	if at := f.dueAt(flushes.host); at == 0 || flushes.shard.now < at || flushes.state.closed() {
		return
	}
	if flushes.log.FlushedEnd().Less(f.end) && !off.flagClearedLast {
		if flushes.deferred {
			flushes.request()
		}
		return
	}
	f.want, f.returnsBy = false, f.neededAt+int64(flagLingerTimes*flushes.host.o.ParkTicks)
	flushes.handle.enqueue()
}

// hardState tracks the term, the vote and the unflushed flag on their way to the disk. No message may be sent before
// the term and the vote are durable, so they are written by a worker of their own and never wait for a snapshot or a
// job of the log. No message waits for the flag.
type hardState struct {
	want    wal.HardState // without the flag
	flag    unflushedFlag
	version uint64 // of want
	done    uint64 // the version that is durable
	running uint64 // one more than the version that a worker is writing; 0 for none
	paused  bool   // the last write met a full disk or a shortage, and is repeated at the next tick
	end     taskResult
}

func (h *hardState) set(s wal.HardState) {
	if s != h.want {
		h.want = s
		h.version++
	}
}

func (h *hardState) durable() bool { return h.done == h.version }

// begin reports whether the hard state has to be written, and if so counts the write as running.
func (h *hardState) begin() bool {
	if h.running != 0 || h.paused || h.durable() && h.flag.value() == h.flag.stored {
		return false
	}
	h.running, h.flag.clearing = h.version+1, !h.flag.value()
	return true
}

// finish takes the result of the running write. An error that poisons the log is reported by its Advance.
func (h *hardState) finish(err error) {
	if f := &h.flag; err == nil {
		h.done, f.stored, f.stale = h.running-1, !f.clearing, f.stale && !f.clearing
	}
	h.running, h.flag.clearing = 0, false
	h.paused = errors.Is(err, fsync.ErrDiskFull) || fsync.IsShortage(err)
}

// submit has a worker write the hard state, if it has changed.
func (h *hardState) submit(g *groupEnv) {
	if h.begin() {
		s := h.want
		s.Unflushed = h.flag.value()
		g.submit(g.log.HardStateJob(s).Run, &h.end)
	}
}

// collect calls finish if the worker has ended. It reports whether the disk was full. The log's Advance must follow.
func (h *hardState) collect(state *groupState) (full bool) {
	if h.running == 0 {
		return false
	}
	done, err := h.end.take()
	if !done {
		return false
	}
	h.finish(err)
	if full = errors.Is(err, fsync.ErrDiskFull); full {
		state.writeRefused(err)
	}
	return full
}
