package broker

import (
	"context"
	"time"

	"weida/fsync"
	"weida/raftstore"
	"weida/segment"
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
func (q *nodeQueue) openBody(ctx context.Context, c segment.Commit) (raftstore.BodyReader, error) {
	for {
		body, err := q.group.OpenBody(c)
		if !fsync.IsShortage(err) || ctx.Err() != nil {
			return body, err
		}
		linger(ctx, shortagePause)
	}
}

// haltedByShortage reports whether the replica stopped because a read met a shortage for too long. Its files are
// sound, and opening it again is all it needs.
func (q *nodeQueue) haltedByShortage() bool { return fsync.IsShortage(q.why()) }
