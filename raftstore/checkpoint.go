package raftstore

// A log that goes idle asks for a checkpoint, which costs two flush rounds. Their rate is limited, so that neither a
// queue with a message every few seconds nor a thousand queues that go idle together keep the disk busy.
const (
	checkpointBurst   = 3                   // checkpoints that one group may take without a pause
	checkpointTicks   = 30 * ticksPerSecond // between two of one group in the long run
	checkpointsInTick = 16                  // that one shard begins
)

// checkpointTimer says when one group may take its next checkpoint.
type checkpointTimer struct {
	due     int64 // tick; 0 if none is scheduled
	paidOff int64 // tick at which the earlier ones no longer count against the burst
	running bool
}

// schedule sets the time of the next checkpoint, unless it is set.
func (c *checkpointTimer) schedule(now int64, shard *checkpointSpread) {
	if c.due != 0 {
		return
	}
	if c.due = c.paidOff - (checkpointBurst-1)*checkpointTicks; c.due <= now {
		c.due = shard.next(now)
	}
	c.paidOff = max(c.paidOff, now) + checkpointTicks
}

// reached reports whether a checkpoint is scheduled and its time has come.
func (c *checkpointTimer) reached(now int64) bool { return c.due != 0 && c.due <= now }

// checkpointSpread spreads the checkpoints of one shard over ticks.
type checkpointSpread struct {
	slot int64 // the next free one; tick t has those from t*checkpointsInTick on
}

// next returns the first tick after now that has room for another checkpoint.
func (s *checkpointSpread) next(now int64) int64 {
	slot := max(s.slot, (now+1)*checkpointsInTick)
	s.slot = slot + 1
	return slot / checkpointsInTick
}
