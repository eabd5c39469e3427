package queue

import (
	"strconv"
	"strings"
)

const (
	// FireMax limits the deadlines that one Tick fires. NextDeadline reports that another Tick is needed.
	FireMax = 1024
	// MoveMax limits the messages of one move.
	MoveMax = 256
	// LeaseTimeout is the ack timeout of a lease, in milliseconds, if neither the poll nor the policy has one.
	LeaseTimeout = 30_000
	// TombstonesMax limits the ended producer ids that a queue remembers.
	TombstonesMax = 1_000_000
)

// DeadReason says why a message is dead.
type DeadReason uint8

// The reasons.
const (
	DeadRejected DeadReason = iota + 1
	DeadMaxAttempts
	DeadExpired
)

// String returns the reason as a dead letter's header has it, or "" for a message that is not dead.
func (r DeadReason) String() string {
	return [...]string{"", "rejected", "max-attempts", "expired"}[r&3]
}

// MoveRequest says what BeginMove moves.
type MoveRequest struct {
	Target  uint64   // the uid of the queue that gets the messages
	Offsets []uint64 // the ready messages to redrive; none selects dead messages
}

// Move is the move under way.
type Move struct {
	Target   uint64
	Seq      uint64 // the first sequence; it names the move in EndMove and AbortMove
	Redrive  bool
	Messages []MovedMessage
}

// MovedMessage is a message of a move.
type MovedMessage struct {
	Message
	TargetSeq uint64 // the sequence with which it is published to the target
}

// Move returns the move under way.
func (s *State) Move() (m Move, ok bool) { return Move{}, false }

// Moving returns the first sequence of the move under way, or 0.
func (s *State) Moving() uint64 { return 0 }

// CanMove reports whether a BeginMove without offsets would start a move.
func (s *State) CanMove() bool { return false }

// MoverID returns the producer id with which the messages of the queue with a uid are moved.
func MoverID(source uint64) string { return "~move-" + strconv.FormatUint(source, 10) }

// IsMover reports whether a producer id is reserved for moves.
func IsMover(id string) bool { return strings.HasPrefix(id, "~move-") }

// NextDeadline returns the queue time at which the next Tick has work.
func (s *State) NextDeadline() (ms uint64, ok bool) { return 0, false }

// Timed reports whether the result of any command may depend on the queue time.
func (s *State) Timed() bool { return false }

// Oldest returns the queue time at which the oldest present message was published.
func (s *State) Oldest() (ms uint64, ok bool) { return 0, false }

// SubscriptionInfo describes a subscription.
type SubscriptionInfo struct {
	ID           string
	Identity     [32]byte
	Session      uint64
	Active       bool
	Stalled      bool
	Poll, Leases bool
	LastActivity uint64
	Unsettled    uint64
}

// ProducerInfo describes a registered producer.
type ProducerInfo struct {
	ID           string
	Identity     [32]byte
	Slot         uint64
	LastActivity uint64
	NextSeq      uint64
	Messages     uint64
}

// ListSubscriptions returns the subscriptions.
func (s *State) ListSubscriptions() []SubscriptionInfo { return nil }

// ListProducers returns the registered producers.
func (s *State) ListProducers() []ProducerInfo { return nil }
