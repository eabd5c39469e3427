package raftstore

import (
	"slices"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// Every election appends an entry without items. After a start or a failover, thousands of idle logs therefore ask for
// a checkpoint that protects no message. Such a checkpoint is minor, and a shard takes those slowly.

const (
	minorCheckpointBurst = 128 // that one shard takes without a pause
	minorCheckpointTicks = 2   // between two further ones
)

// minorCheckpoints limits the rate of one shard's minor checkpoints.
type minorCheckpoints struct {
	paidOff int64     // tick at which the earlier ones no longer count against the burst
	waiting []GroupID // the longest first; a group that stops meanwhile must not stay in memory
}

func (c *minorCheckpoints) allowed(now int64) bool {
	return c.paidOff < now+minorCheckpointBurst*minorCheckpointTicks
}

// scheduleCheckpoint sets the time of the checkpoint that the log has asked for, or lets the group wait for its turn.
func (g *groupBase) scheduleCheckpoint() {
	c, minor, now := &g.tasks.checkpoint, &g.shard.waits.minor, g.host.clock.Load()
	if c.due == 0 && c.minorEnd == g.log.CheckpointEnd() {
		if !minor.allowed(now) {
			if !c.waitsForTurn {
				c.waitsForTurn = true
				minor.waiting = append(minor.waiting, g.id)
			}
			return
		}
		minor.paidOff = max(minor.paidOff, now) + minorCheckpointTicks
	}
	c.schedule(now, &g.shard.checkpoints)
}

// resume schedules the checkpoints whose turn has come.
func (c *minorCheckpoints) resume(h *Host, now int64) {
	for len(c.waiting) > 0 && c.allowed(now) {
		g := h.openGroupOf(c.waiting[0])
		c.waiting = dropFirst(c.waiting)
		if g == nil || !g.tasks.checkpoint.waitsForTurn {
			continue
		}
		g.tasks.checkpoint.waitsForTurn = false
		if g.state.running() && g.log.CheckpointDue() {
			g.scheduleCheckpoint()
			g.shard.timers.set(g.handle, earliest(g.handle.timer.at, g.handle.taskAt()))
		}
	}
}

// staysMinor reports whether the next checkpoint of a log is minor after an append.
func (c *checkpointTimer) staysMinor(log *wal.Log, a *wal.Append) bool {
	if a.Truncate != 0 || len(a.Bodies) > 0 || len(a.Voids) > 0 || slices.ContainsFunc(a.Entries, hasContent) {
		return false
	}
	end := log.CheckpointEnd()
	return end == segment.Position{} || end == c.minorEnd
}

// hasContent reports whether an entry does more than begin a term.
func hasContent(e segment.Entry) bool {
	return e.Type != segment.EntryNormal || (len(e.Data) > 0 && codec.TermID(e.Data) == 0)
}
