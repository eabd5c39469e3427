package broker

import (
	"context"
	"time"

	"weida/broker/engine"
	"weida/broker/queue"
	"weida/fsync"
	"weida/raftstore"
)

// shortagePause is the time between two attempts at a call that found no descriptor or no memory.
const shortagePause = 10 * time.Millisecond

// descriptorBudget divides the process's limit of open files. What it leaves over is for large bodies in transit,
// connectors and the HTTP side.
type descriptorBudget struct {
	openFiles  int // that the logs keep open; the store opens a sixteenth as many logs at a time
	jobWorkers int // each of which has up to three files open
}

func budgetFor(limit int) descriptorBudget {
	return descriptorBudget{openFiles: max(limit/3, 8), jobWorkers: min(max(limit/16, 2), 64)}
}

// openBody opens a body for a delivery. It waits while descriptors or memory are short, so that the message is neither
// held back nor overtaken.
func openBody(ctx context.Context, q *engine.Queue, r queue.Ref, large *queue.Large) (raftstore.BodyReader, error) {
	for {
		body, err := q.OpenBody(r, large)
		if !fsync.IsShortage(err) || ctx.Err() != nil {
			return body, err
		}
		linger(ctx, shortagePause)
	}
}
