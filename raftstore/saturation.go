package raftstore

import (
	"time"

	"weida/fsync"
)

// A disk is saturated if its flush rounds are long and follow each other without a pause. More messages then make the
// rounds longer, and every publisher waits longer.
const (
	saturationPolls  = 5 // that are judged together
	saturatedPercent = 80
	saturatedRound   = 50 * time.Millisecond
	// A disk is busy if it is saturated, or flushes busyFlushes logs a second. That is half of a small cloud volume.
	busyFlushes = 250
)

// saturation finds out whether the disk is the limit of the node.
type saturation struct {
	samples []roundTotals // of the last polls, the oldest first
	// round is the mean time of a flush round while the disk is saturated, and otherwise 0.
	round time.Duration
	busy  bool
}

// roundTotals counts the flush rounds that have ended until a tick.
type roundTotals struct {
	tick   int64
	rounds uint64
	took   time.Duration
	logs   uint64 // flushed in those rounds
}

// add takes the flusher's rounds at a poll.
func (s *saturation) add(tick int64, stats *fsync.Stats) {
	now := roundTotals{tick, stats.RoundTime.Count, time.Duration(stats.RoundTime.Sum), stats.Marks}
	if n := len(s.samples); n > 0 {
		last := s.samples[n-1]
		if tick-last.tick < diskPollTicks {
			return // an early poll of the free space
		}
		s.busy = s.round > 0 || int64(now.logs-last.logs)*ticksPerSecond >= busyFlushes*(tick-last.tick)
	}
	s.samples = append(s.samples, now)
	if len(s.samples) <= saturationPolls {
		return
	}
	first := s.samples[0]
	s.samples = dropFirst(s.samples)
	took, elapsed := now.took-first.took, time.Duration(now.tick-first.tick)*TickEvery
	wasSaturated := s.round > 0
	s.round = took / time.Duration(max(now.rounds-first.rounds, 1))
	if wasSaturated { // a round counts only when it has ended, and the running one may take seconds
		took += s.round
	}
	if 100*took < saturatedPercent*elapsed || s.round < saturatedRound {
		s.round = 0
	}
}
