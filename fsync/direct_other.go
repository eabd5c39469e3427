//go:build !linux

package fsync

// Direct writes need Linux.

type aioPool struct{}

func (*aioPool) close() error { return nil }

func (*Flusher) noteRound(int) {}

func (*Writer) batchLocked() *WriteJob { return nil }
