package status

import "time"

// QueueCounts is the little that a queue's leader reports to a poll of many queues.
type QueueCounts struct {
	UID  uint64 `json:"uid"`
	Term uint64 `json:"term"`

	// The kept messages of a stream count as ready, and its readers as consumers.
	Ready     uint64 `json:"ready"`
	Dead      uint64 `json:"dead,omitempty"`
	Unsettled uint64 `json:"unsettled"`
	Consumers uint64 `json:"consumers"`

	// These count from the queue's creation.
	In       uint64 `json:"in"`
	Accepted uint64 `json:"accepted"`
	Failed   uint64 `json:"failed"` // deliveries that were released, were rejected and removed, or timed out

	// The asking node sets these.
	Leader uint64    `json:"leader"` // the node's number
	At     time.Time `json:"-"`
}
