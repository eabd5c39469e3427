package cluster

import (
	"context"

	"weida/broker/access"
	"weida/broker/queue"
	"weida/broker/wire"
)

// copyID identifies the copies of a message by an idempotency key, by a sequence, or by both.
type copyID struct {
	Key      string `json:"key,omitempty"`
	Producer string `json:"producer,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`
}

// foundCopy is what a queue knows of a copyID.
type foundCopy struct {
	Known bool   `json:"known,omitempty"`
	Next  uint64 `json:"next,omitempty"` // the producer has used no sequence from this one on
}

// Only a node of release 0.8.0 makes this call, for some time after its cluster has reached version 12. Without an
// answer, it refuses the delayed message that it asks about.
var _ = DeclareOnLeader("findCopy", nil,
	func(l LedQueue, _ context.Context, id copyID) (found foundCopy, _ *wire.Error) {
		if id.Producer != "" {
			l.Queue.Read(func(s *queue.State) { found.Known, found.Next = s.KnowsSequence(id.Producer, id.Seq) })
		}
		if id.Key != "" && l.Queue.RemembersKey(access.ExchangeKey, id.Key) {
			found.Known = true
		}
		return found, nil
	})
