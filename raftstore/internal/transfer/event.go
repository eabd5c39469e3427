package transfer

import (
	"sync"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

// EventKind says what an Event reports.
type EventKind uint8

// The kinds of events, with the fields that each one sets.
const (
	FrameReceived    EventKind = iota // From, Payload
	BodyReceived                      // From, File: a finished large body
	BodyLost                          // From, Ref: the incoming stream of a large body failed
	BodyNotSent                       // Fetched: a requested large body could not be sent
	BodiesFetched                     // Fetched: a worker has read requested bodies
	SnapshotReceived                  // From, Snapshot
	SnapshotObsolete                  // From, Snapshot without content: the log has a newer one
	SnapshotSent                      // To, Err: an outgoing snapshot transfer ended
)

// Event is something that a peer or a worker has for a replica's shard.
type Event struct {
	Kind     EventKind
	From     base.NodeID
	To       base.ReplicaID
	Ref      segment.BodyRef
	Payload  codec.Payload
	File     *wal.BodyFile
	Snapshot *Snapshot
	Fetched  *Fetched
	Err      error
}

const (
	// queueEventsMax and queueBytesMax limit the events that peers can cause at will.
	queueEventsMax = 8192
	queueBytesMax  = 5 << 20
	// wakeEvents is how many such events wake the shard even though nothing waits for a body.
	wakeEvents = 64
)

// EventQueue holds the events of one replica until its next round. It is safe for concurrent use.
//
// Events that a peer can cause at will are dropped when the queue is full, like a loss in the network. The others are
// never dropped, because the work that produces them is limited.
type EventQueue struct {
	Budget *staging.Budget // the node's memory limit; nil for none

	mu sync.Mutex
	// guarded by mu
	closed    bool
	events    []Event
	limited   int   // events that count against queueEventsMax
	bytes     int64 // of those events
	expecting bool
}

// Put queues an event and reports whether the shard should be woken. If the event is not taken, the caller still owns
// its file.
//
// An inline body normally arrives just before its entry, which wakes the shard anyway. It therefore gets a round of its
// own only if something is waiting for a body.
func (q *EventQueue) Put(e Event) (taken, wake bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false, false
	}
	if e.Kind == FrameReceived || e.Kind == BodyLost || e.Kind == SnapshotObsolete {
		n := e.Payload.Size()
		if q.limited >= queueEventsMax || q.bytes > 0 && q.bytes+n > queueBytesMax || !q.Budget.Fits(q.bytes, n) {
			return false, false
		}
		q.Budget.Add(n)
		q.limited++
		q.bytes += n
	}
	q.events = append(q.events, e)
	inlineBody := e.Kind == FrameReceived && e.Payload.Kind == codec.BodyFrame
	return true, !inlineBody || q.expecting || q.limited >= wakeEvents
}

// Expect sets whether something is waiting for a body. It returns true if the body may already be queued.
func (q *EventQueue) Expect(expecting bool) (wake bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.expecting = expecting
	return expecting && len(q.events) > 0
}

// Take empties the queue. It reuses spare, an earlier result, for the next events.
func (q *EventQueue) Take(spare []Event) (events []Event) {
	clear(spare)
	q.mu.Lock()
	defer q.mu.Unlock()
	events, q.events = q.events, spare[:0]
	q.Budget.Add(-q.bytes)
	q.limited, q.bytes = 0, 0
	return events
}

// Close refuses further events and returns the queued ones.
func (q *EventQueue) Close() []Event {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	return q.Take(nil)
}
