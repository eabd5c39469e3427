package status

import (
	"fmt"
	"slices"
)

// Live is the run-time state of a queue. In = Present() + Removed().
type Live struct {
	Leader string `json:"leader"` // name of the node
	Term   uint64 `json:"term"`

	In        uint64 `json:"in"`
	Ready     uint64 `json:"ready"`
	Unsettled uint64 `json:"unsettled"`
	Accepted  uint64 `json:"accepted"`
	Rejected  uint64 `json:"rejected"`
	Purged    uint64 `json:"purged"`
	Released  uint64 `json:"released"`  // settles by release
	Bytes     uint64 `json:"bytes"`     // of the present messages
	DiskBytes uint64 `json:"diskBytes"` // of the queue's directory

	Subscriptions int    `json:"subscriptions"`
	Consumers     int    `json:"consumers"`
	Producers     int    `json:"producers"`
	Trouble       string `json:"trouble"` // why it takes no messages, "" if it does

	Delayed       uint64 `json:"delayed,omitempty"`       // present, and not due yet
	Dead          uint64 `json:"dead,omitempty"`          // present, and waiting for the move to the dead-letter queue
	DeadLettered  uint64 `json:"deadLettered,omitempty"`  // moved to the dead-letter queue
	Redriven      uint64 `json:"redriven,omitempty"`      // moved from this queue by a redrive or a move
	Expired       uint64 `json:"expired,omitempty"`       // removed at their ttl, without a dead-letter queue
	Exhausted     uint64 `json:"exhausted,omitempty"`     // removed after maxAttempts, without a dead-letter queue
	Dropped       uint64 `json:"dropped,omitempty"`       // removed beyond maxLength, without a dead-letter route
	TimedOut      uint64 `json:"timedOut,omitempty"`      // deliveries that reached their ack timeout
	Blocked       uint64 `json:"blocked,omitempty"`       // of Ready: those that wait for earlier messages of their group
	MessageGroups int    `json:"messageGroups,omitempty"` // that have messages
	// OldestAgeSeconds is the age of the oldest present message. It is 0 if there is none, or if its age is not known.
	OldestAgeSeconds float64 `json:"oldestAgeSeconds,omitempty"`
	// OldestReadyAgeSeconds is the same for the ready messages.
	OldestReadyAgeSeconds float64 `json:"oldestReadyAgeSeconds,omitempty"`
	// RaisedTTL says that the queue has messages that were published under a lower ttl than it has now.
	RaisedTTL bool `json:"raisedTtl,omitempty"`
	// DeadLetterTrouble says why dead messages cannot be moved; "" if they can.
	DeadLetterTrouble string `json:"deadLetterTrouble,omitempty"`
	Keys              uint64 `json:"keys,omitempty"`    // idempotency keys that the queue remembers
	Repeats           uint64 `json:"repeats,omitempty"` // publishes with a key that were answered with an earlier message
	// KeyWindowSeconds is 0 unless the number of keys shortens the spec's window. It is then the age of the oldest key.
	KeyWindowSeconds float64 `json:"keyWindowSeconds,omitempty"`
	// DataLoss is nil unless the queue has had a data-loss event.
	DataLoss *DataLoss `json:"dataLoss,omitempty"`
	// StalledSeconds is for how long consumers have held messages and settled none. It is 0 below a minute.
	StalledSeconds float64 `json:"stalledSeconds,omitempty"`
	// Streamed counts the messages that were never in the backlog, as in a stream.
	Streamed uint64 `json:"streamed,omitempty"`
	// History is nil unless the queue keeps one.
	History *History `json:"history,omitempty"`
	// Pause is nil unless the queue is paused.
	Pause *Pause `json:"pause,omitempty"`
	// Refused counts the publishes that a limit has refused while this node led, since the node started.
	Refused uint64 `json:"refused,omitempty"`
	// Dormant says that the queue is closed until it is used.
	Dormant bool `json:"dormant,omitempty"`
	// Notices is nil unless the queue needs attention. It is a pointer, so that Live stays comparable.
	Notices *[]Notice `json:"notices,omitempty"`
}

// Present returns the number of messages that the queue holds.
func (l Live) Present() uint64 { return l.Ready + l.Unsettled + l.Delayed + l.Dead }

// Removed returns the number of messages that have left the queue.
func (l Live) Removed() uint64 {
	return l.Accepted + l.Rejected + l.Purged + l.DeadLettered + l.Redriven + l.Expired + l.Exhausted + l.Dropped +
		l.Streamed
}

// DataLoss lists the power cuts and forced recoveries after which a queue may have lacked confirmed messages.
type DataLoss struct {
	Count  uint64      `json:"count"`  // of all events since the queue was created
	Events []LossEvent `json:"events"` // the last 16, oldest first
	// Acknowledged is how many of the oldest events an operator has acknowledged.
	Acknowledged uint64 `json:"acknowledged,omitempty"`
}

// LossEvent says that messages which were confirmed before Term, at FromOffset or above, may be gone.
type LossEvent struct {
	FromOffset uint64 `json:"fromOffset"` // later messages use the offsets from here on again
	Term       uint64 `json:"term"`       // the first term after the event
}

// Summary describes the latest event.
func (d *DataLoss) Summary() string {
	if len(d.Events) == 0 {
		return "confirmed messages may be gone after a power cut, a lost redo file or `quorum recover`"
	}
	e := d.Events[len(d.Events)-1]
	text := fmt.Sprintf("after a power cut, a lost redo file or `quorum recover`, messages that were confirmed "+
		"from offset %d on, before term %d, may be gone", e.FromOffset, e.Term)
	if d.Count > 1 {
		text += fmt.Sprintf(" (the latest of %d events)", d.Count)
	}
	return text
}

// unacknowledged returns the number of events that no operator has acknowledged. d may be nil.
func (d *DataLoss) unacknowledged() uint64 {
	if d == nil {
		return 0
	}
	return d.Count - d.Acknowledged
}

// AcknowledgedLosses is the answer to an acknowledgement.
type AcknowledgedLosses struct {
	Queue     string      `json:"queue"`
	Events    []LossEvent `json:"events"`    // that this request acknowledged, as far as the queue remembers them
	Remaining uint64      `json:"remaining"` // later events, which are not acknowledged
	DryRun    bool        `json:"dryRun"`
}

// LossesUpTo returns the unacknowledged events up to a term, and how many stay unacknowledged. d may be nil.
func LossesUpTo(d *DataLoss, term uint64) (events []LossEvent, remaining uint64) {
	n := d.unacknowledged()
	if n == 0 {
		return []LossEvent{}, 0
	}
	open := d.Events[len(d.Events)-int(min(n, uint64(len(d.Events)))):]
	switch later := slices.IndexFunc(open, func(e LossEvent) bool { return e.Term > term }); later {
	case -1:
		return open, 0
	case 0:
		return []LossEvent{}, n
	default:
		return open[:later], uint64(len(open) - later)
	}
}
