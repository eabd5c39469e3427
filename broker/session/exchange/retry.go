package exchange

import (
	"fmt"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
)

// Below feature.DelayQueues, a delayed message goes straight to its queues, and those remember its key or its sequence.
// The exchange's own queue would take a retry after the upgrade for a new message. So the node first asks the queues.
// If one knows the message, the retry takes the way of the first attempt.

// sequenceRetryTime is how long after the upgrade a node asks for sequences. It asks for keys during a queue's window.
const sequenceRetryTime = 24 * time.Hour

// CopyID identifies the copies of a message by an idempotency key, by a sequence, or by both.
type CopyID struct {
	Key      string `json:"key,omitempty"`
	Producer string `json:"producer,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`
}

// FoundCopy is what a queue knows of a CopyID.
type FoundCopy struct {
	Known bool   `json:"known,omitempty"`
	Next  uint64 `json:"next,omitempty"` // the producer has used no sequence from this one on
}

// routeRetry routes a held message again, if it repeats one from before the upgrade. It refuses the message if only a
// queue that does not answer could tell.
func (p *Publisher) routeRetry(m *Message) *wire.Error {
	var upgraded time.Time
	for _, q := range m.queues {
		if q.upgraded.After(upgraded) {
			upgraded = q.upgraded
		}
	}
	if upgraded.IsZero() {
		return nil
	}
	age := p.router.o.Now().Sub(upgraded)
	if m.message.IdempotencyKey == "" && (m.producer == "" || age >= sequenceRetryTime) {
		return nil
	}
	first := &Message{router: m.router, exchange: m.exchange, keys: m.keys, message: m.message, passesDelays: true}
	first.route(func(s *control.State) { first.queues, _ = p.finder.route(s, first) }) // a refusal leaves no queues
	var refusal *wire.Error
	for _, q := range first.queues {
		known, err := p.hasCopy(q, m, age)
		if err != nil {
			refusal = &wire.Error{Code: wire.NoQuorum, Detail: fmt.Sprintf("The queue %q may have this delayed message from "+
				"before the upgrade, and does not answer", q.name)}
		}
		if known {
			m.queues = first.queues
			m.passesDelays = true
			m.mayBeHeld = false
			return nil
		}
	}
	return refusal
}

// hasCopy reports whether a queue has got a message before the upgrade, which was age ago.
func (p *Publisher) hasCopy(q *destination, m *Message, age time.Duration) (bool, error) {
	var id CopyID
	if age < q.keyWindow {
		id.Key = m.message.IdempotencyKey
	}
	key := targetKey{uid: q.uid, producer: m.producer}
	next, asked := p.nextSequences[key]
	if m.producer != "" && age < sequenceRetryTime && (!asked || m.message.Seq < next) {
		id.Producer = m.producer
		id.Seq = m.message.Seq
	}
	if !q.delayed || !q.predatesDelayQueues || id == (CopyID{}) {
		return false, nil
	}
	found, err := p.router.o.FindCopy(p.router.ctx, q.uid, id)
	if err == nil && id.Producer != "" {
		p.nextSequences[key] = found.Next
	}
	return found.Known, err
}
