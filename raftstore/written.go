package raftstore

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
)

// A replica acknowledges an append of written entries (Batch.Written) after the write, and flushes it later:
//
//	append ─▶ write ─▶ responses          within HostOptions.FlushTicks: one flush for all logs of the shard
//
// Responses leave in order, so none passes an earlier append that waits for its flush. An append is flushed first if
// the unflushed flag is not durable yet, or if it holds any other entry, replaces entries or has a large body.
//
// The flush begins at once for a snapshot, for a full segment, and when more than half of the store's descriptors are
// in use.

// allWritten reports whether every entry is a written one.
func allWritten(entries []*raftpb.Entry) bool {
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			if !off.changeFlush {
				return false
			}
		} else if !codec.IsWritten(e.GetData()) {
			return false
		}
	}
	return true
}

// acknowledgedEarly reports whether the responses of a prepared append need not wait for its flush.
func (a *logAppend) acknowledgedEarly(entries []*raftpb.Entry) bool {
	return a.truncate == 0 && allWritten(entries) &&
		!slices.ContainsFunc(a.batches, func(b batch) bool { return len(b.app.Large) > 0 })
}

// writeMode prepares the log for an append. It reports whether the append's flush may be left to the background.
func (w *logWriter) writeMode(f *flushTracker, written bool) (background bool) {
	f.writes.ReportWrites(written || off.responsesWait)
	if !written {
		return false
	}
	w.hard.flag.need(f.host)
	return w.hard.flag.usable() && (f.deferred || !f.writes.DescriptorsScarce())
}

// earlyIndex returns the last entry whose responses may leave if they wait only for the write.
func (w *logWriter) earlyIndex(written Index) Index {
	if !w.hard.flag.usable() && !off.responsesWait {
		return 0
	}
	return written
}

// heldIndex returns the index up to which this replica holds every entry as durably as it asks.
func (w *logWriter) heldIndex(m *Marks) Index {
	return max(m.Flushed, min(w.responses.early, m.Written))
}
