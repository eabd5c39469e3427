package status

import (
	"strings"
	"time"
)

// QueueCounts is the little that a queue's leader reports to a poll of many queues.
type QueueCounts struct {
	UID  uint64 `json:"uid"`
	Term uint64 `json:"term"`

	// The kept messages of a stream count as ready, and its readers as consumers.
	Ready     uint64 `json:"ready"`
	Dead      uint64 `json:"dead,omitempty"`
	Delayed   uint64 `json:"delayed,omitempty"`
	Unsettled uint64 `json:"unsettled"`
	Consumers uint64 `json:"consumers"`

	// These count from the queue's creation.
	In       uint64 `json:"in"`
	Accepted uint64 `json:"accepted"`
	Failed   uint64 `json:"failed"` // deliveries that were released, were rejected and removed, or timed out

	Delivered uint64          `json:"delivered,omitempty"` // may be lower on a replica that has started from a snapshot
	Refused   uint64          `json:"refused,omitempty"`   // publishes in this term
	Earlier   *QueueCounts    `json:"earlier,omitempty"`   // the counts of WindowMS ago
	WindowMS  int64           `json:"windowMs,omitempty"`
	Active    *ActiveConsumer `json:"active,omitempty"`
	Dormant   bool            `json:"dormant,omitempty"` // the queue is closed, so all its rates are 0

	// The asking node sets these.
	Leader uint64    `json:"leader"` // the node's number
	At     time.Time `json:"-"`
}

// ActiveConsumer is the AMQP consumer that is a queue's single active one.
type ActiveConsumer struct {
	Node       string `json:"node"`
	Connection uint64 `json:"connection"`
	Tag        string `json:"tag"`
	TagIsCut   bool   `json:"tagIsCut"` // the queue may know only the start of a long tag
}

// Is reports whether a consumer of the queue is the active one.
func (a ActiveConsumer) Is(k *AMQPConsumer) bool {
	sameTag := k.Tag == a.Tag || (a.TagIsCut && strings.HasPrefix(k.Tag, a.Tag))
	return k.Node == a.Node && k.Connection == a.Connection && sameTag
}
