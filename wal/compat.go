package wal

import "weida/wal/internal/format"

// Mark identifies a log entry by its Term and Index. A result reported for a Mark is void if that entry is truncated.
type Mark = format.Mark

// HardState is Raft's Term and Vote, and the Unflushed flag. It must be flushed before any message that depends on it
// is sent.
type HardState = format.HardState

// Identity identifies a node's disk and the current process on it.
type Identity = format.Identity

// LivesKept is how many earlier incarnations a data directory remembers.
//
// Deprecated: Use IncarnationsKept.
const LivesKept = IncarnationsKept

// JobMend is the kind of the job that rewrites the manifest and the hard state.
//
// Deprecated: Use JobRepair.
const JobMend = JobRepair

// MendSmall schedules a rewrite of the manifest and the hard state.
//
// Deprecated: Use RepairMetadata.
func (l *Log) MendSmall() { l.RepairMetadata() }

// MendingSmall reports whether that rewrite is still pending.
//
// Deprecated: Use RepairingMetadata.
func (l *Log) MendingSmall() bool { return l.RepairingMetadata() }
