package engine

import (
	"errors"
	"fmt"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// IsNotLeader reports whether err refuses something that only the leader may do.
func IsNotLeader(err error) bool {
	var notLeader *raftstore.NotLeaderError
	return errors.As(err, &notLeader)
}

// LedElsewhere reports whether err concerns only this replica, so that the queue continues under another leader.
// That is so if this replica does not lead, or if it has peers and its own log has failed.
func (q *Queue) LedElsewhere(err error) bool {
	return IsNotLeader(err) || q.Replicated() && errors.Is(err, raftstore.ErrReadOnly)
}

// Refusal converts an error after which the group has stored nothing into the error for a client.
func Refusal(err error) *wire.Error {
	code := wire.StoreRefused
	var refusal *wire.Error
	switch {
	case errors.As(err, &refusal):
		return refusal
	case IsNotLeader(err):
		code = wire.LedElsewhere
	case errors.Is(err, raftstore.ErrDiskFull):
		code = wire.DiskFull
	case errors.Is(err, raftstore.ErrReadOnly):
		code = wire.ReadOnly
	case errors.Is(err, raftstore.ErrStopped):
		code = wire.Stopping
	case errors.Is(err, raftstore.ErrTooLarge):
		code = wire.TooLarge
	case errors.Is(err, raftstore.ErrFull):
		code = wire.Overloaded
	}
	return clipped(code, err.Error())
}

// indeterminate converts an error after which an entry may or may not be committed into the error for a client.
func indeterminate(err error) *wire.Error {
	var notLeader *raftstore.NotLeaderError
	switch {
	case errors.Is(err, raftstore.ErrUncommitted):
		return clipped(wire.Uncommitted, fmt.Sprintf("%v passed: %v", raftstore.OverdueTicks*raftstore.TickEvery, err))
	case !errors.As(err, &notLeader):
		return storeFailed(err)
	case notLeader.Leader.Node == 0:
		return &wire.Error{Code: wire.LeaderChanged, Detail: "This node does not know the new leader yet"}
	}
	return &wire.Error{
		Code:   wire.LeaderChanged,
		Detail: fmt.Sprintf("Node %d leads it in term %d", uint64(notLeader.Leader.Node), uint64(notLeader.Term)),
	}
}

func storeFailed(err error) *wire.Error { return clipped(wire.StoreFailed, err.Error()) }

// clipped cuts a detail to the length that a frame can carry.
func clipped(code wire.Code, detail string) *wire.Error {
	return &wire.Error{Code: code, Detail: detail[:min(len(detail), wire.DetailMax)]}
}

// refusalCodes maps the state machine's refusals to wire codes.
var refusalCodes = map[queue.Reason]wire.Code{
	queue.SeqRetired:      wire.SequenceRetired,
	queue.SeqTooFar:       wire.SequenceTooFar,
	queue.UnknownProducer: wire.UnknownProducer,
	queue.Fenced:          wire.ProducerFenced,
	queue.SeqConflict:     wire.SequenceConflict,
	queue.KeyConflict:     wire.KeyConflict,
	queue.Full:            wire.QueueFull,
	queue.TooLong:         wire.QueueFull,
	queue.Closed:          wire.QueueClosing,
}

// refusalDetails explain the codes that older clients do not know. Those clients show only the detail.
var refusalDetails = map[wire.Code]string{
	wire.ProducerFenced:   "A newer producer uses the id",
	wire.SequenceConflict: "This sequence was stored with another digest",
}

// idError is an error about a producer id. The id is cut to a readable length.
func idError(code wire.Code, id string) *wire.Error {
	if code == wire.ProducerFenced {
		return &wire.Error{Code: code, Detail: fmt.Sprintf("%s %.80q", refusalDetails[code], id)}
	}
	return &wire.Error{Code: code, Detail: fmt.Sprintf("The id was %.80q", id)}
}

// refusalError returns the error for a message that the state machine refused.
func (m *Message) refusalError(q *Queue) *wire.Error {
	if err := q.groupRefusal(m.refusal); err != nil {
		return err
	}
	code := refusalCodes[m.refusal]
	if m.refusal == queue.TooLong {
		return &wire.Error{Code: code, Detail: "Its ready messages would exceed its maximum length"}
	}
	if code == wire.QueueFull {
		if err := q.checkFitsEmpty(m.stored); err != nil { // Admit lets a possible duplicate pass
			return err
		}
	}
	if m.next != 0 {
		return &wire.Error{Code: code, Detail: fmt.Sprintf(
			"The producer id was deleted or retired after it had reached this sequence; its next sequence is %d", m.next)}
	}
	return &wire.Error{Code: code, Detail: refusalDetails[code]}
}
