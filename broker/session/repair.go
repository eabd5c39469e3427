package session

import (
	"context"
	"errors"
	"time"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// awaitRepair waits for the damaged body of the first event, so that the later ones do not overtake it. It reports
// whether the event should be tried again now. The wait is bounded, because one lost body must not stop a queue.
func (c *consumer) awaitRepair(ctx context.Context, events []queue.Effect) bool {
	damaged := c.damageOf(&events[0])
	if damaged == nil || damaged.Overdue {
		return damaged == nil
	}
	patience := raftstore.RepairWaitTicks * raftstore.TickEvery
	if timeout := c.queue.Policy().AckTimeout; timeout != 0 { // it runs for the later messages too
		patience = min(patience, duration(timeout)/4)
	}
	for i := range events[1:] {
		if e := &events[1+i]; e.Kind == queue.Assigned {
			_ = c.damageOf(e) // begins its repair, so that all run at once
		}
	}
	for end := time.Now().Add(patience); time.Now().Before(end) && wait.Sleep(ctx, repairPoll); {
		damaged = c.damageOf(&events[0])
		if damaged == nil || damaged.Overdue {
			break
		}
	}
	return damaged == nil
}

// damageOf opens the body of a delivery, and returns nil unless that is damaged.
func (c *consumer) damageOf(e *queue.Effect) *raftstore.DamagedError {
	_, body, err := c.queue.OpenStored(engine.MessageOf(*e))
	if err == nil {
		_ = body.Close() // it was only read
	}
	damaged, _ := errors.AsType[*raftstore.DamagedError](err)
	return damaged
}
