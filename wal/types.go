package wal

import "weida/wal/internal/format"

// Mark identifies a log entry by its Term and Index. A result reported for a Mark is void if that entry is truncated.
type Mark = format.Mark

// HardState is Raft's Term and Vote, and the Unflushed flag. It must be flushed before any message that depends on it
// is sent.
type HardState = format.HardState

// Identity identifies a node's disk and the current process on it.
type Identity = format.Identity
