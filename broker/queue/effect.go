package queue

// EffectKind says what a command did.
type EffectKind uint8

// The effects, with the fields they set.
const (
	Published         EffectKind = iota + 1 // Offset, Term
	Attached                                // Session, Delivered, Limit
	Superseded                              // Session lost its subscription to another
	Assigned                                // Session is to deliver: Offset, Attempt, Ref, Large, Length, Producer, Seq
	Settled                                 // Session's settle of Offset, Attempt took effect
	Stale                                   // Session's settle of Offset, Attempt changed nothing
	Freed                                   // Count bodies, from Ref on in rising Seq, are no longer needed
	SubscriptionsFull                       // Session's subscription was not created: the queue is at its limit
	Duplicate                               // the message is already stored at Offset, Term; the new body is freed
	Refused                                 // a publish or Claim changed nothing: Reason, Low; a body is freed
	Registered                              // Session's producer has Slot; Next, Low, Epoch
	Owned                                   // Session's producer id belongs to another identity; nothing changed
	ProducersFull                           // Session's producer was not registered: there are ProducersMax
	RetiredProducer                         // Session's producer is retired; Slot is 0 if it was unknown
	Purged                                  // Session's purge removed Count messages; Left are unsettled or moving
	Ended                                   // Session's subscription was deleted; with Reason Closed, the queue has ended
	TimedOut                                // Session's delivery of Offset, Attempt passed its deadline
	MoveBegun                               // Session's move of Count messages starts at sequence Seq; 0: no change
	MoveEnded                               // Session's EndMove or AbortMove applied to Count messages
	AdminEnded                              // Session's command ended Count subscriptions or producers
	ProducerEnded                           // an admin ended Producer, which had Slot; Next is its lowest unused sequence
	Resumed                                 // like Attached, but the subscription has kept its open deliveries
	Repeated                                // Session's settle of Offset, Attempt had taken effect before
	Withdrawn                               // Session has no credit left, or its WithdrawPoll withdrew Count leases
	ResumedElsewhere                        // another session of Session's consumer has resumed the subscription
	MovesHeld                               // a HoldMoves took effect; moves have removed Count messages so far
	Excluded                                // Session's subscription was not attached: it or another consumer is exclusive
	ReaderChanged                           // a named reader is at Offset, in the epoch Term; Seen: a repeated claim
	PauseChanged                            // a Pause or a Resume took effect; Seen: the queue was paused before
)

// Reason says why a publish or a Claim was refused.
type Reason uint8

// The reasons. Nothing was recorded, so the same sequence may come again. Policy.RejectPublishDLX is the exception.
const (
	Full            Reason = iota + 1 // the queue's limit of messages or bytes is reached
	Closed                            // the queue takes no messages any more
	UnknownProducer                   // the slot is not registered, or is retired
	SeqRetired                        // the sequence is lower than the lowest unresolved one that the producer named
	SeqTooFar                         // the sequence is SequencesMax or more above the producer's low
	Fenced                            // another instance has claimed the producer id
	SeqConflict                       // the sequence already stored a message with another digest
	KeyConflict                       // the idempotency key already stored a message with another digest
	GroupFull                         // the message group has Policy.GroupMessages messages
	TooManyGroups                     // the message group is new, and the queue has MessageGroupsMax
	AfterRefusal                      // see Command.InOrder
	TooLong                           // the ready messages are at a maximum length; see maxlength_reject.go
)

// The reasons why an operator's command changed nothing. Effect.Offset names the message.
const (
	Gone          Reason = iota + 64 // the message or the consumer is not present
	UnderDelivery                    // a consumer holds the message
	InMove                           // the message belongs to the move under way
	Reused                           // a data-loss event may have given the offset to another message
)

// ByAdmin is the Reason of the effect Ended for a consumer that an operator has closed.
const ByAdmin Reason = 128

// lacksRoom reports whether a publish that was refused for this reason can succeed when messages have left the queue.
func (r Reason) lacksRoom() bool { return r == Full || r == GroupFull || r == TooManyGroups }

// Effect is one consequence of a command. Effects are returned in order. The first effect of a publish is its result:
// Published, Duplicate or Refused. So is the first effect of a settle, a lease, a move and an admin's command.
//
// An effect does not alias the state, except for Large and Scattered, which are immutable.
type Effect struct {
	Kind   EffectKind
	Reason Reason
	Codec  Codec // of Assigned
	Seen   bool  // of Assigned: a Settle with Redeliver has undone the first attempt
	// HeaderBytes, of Assigned, is the length of the encoded headers at the start of the body. Length includes it.
	HeaderBytes uint32

	// Scattered, of Freed, is not nil if the queue had priorities or message groups when it was purged. Count is then 0,
	// and all bodies of this view are no longer needed. They may lie in millions of ranges, which would otherwise need
	// an effect each.
	Scattered *View

	Session   uint64 // the session to notify, or 0
	Offset    uint64
	Attempt   uint64 // 1 is the first
	Term      uint64 // of the message's entry
	Ref       Ref
	Count     uint64
	Left      uint64
	Large     *Large // nil: the body is inline
	Length    uint64 // of the body in bytes, before any compression
	Producer  string // "" without one
	Seq       uint64 // of the producer, 0 without one
	Slot      uint64 // of the producer
	Next      uint64 // the sequence that the producer has not used yet; of SeqRetired only below a tombstone
	Low       uint64 // the lowest sequence that is remembered or may still come
	Epoch     uint64 // of the producer; 0 if it was never claimed
	Delivered uint64 // deliveries to the subscription so far
	Limit     uint64 // deliveries allowed
}

// MessageCost is the overhead that each message adds to its body's size for the byte limit.
const MessageCost = 256

// Counts says where every message is or went: In = Present() + Removed().
type Counts struct {
	In, Ready, Unsettled       uint64
	Accepted, Rejected, Purged uint64 // removed, by reason; a reject with a dead-letter queue counts as DeadLettered
	Released                   uint64 // settles by release
	Bytes                      uint64 // of the present messages: their original bodies, plus MessageCost for each

	Delayed                uint64 // present, and waiting for the end of a delay or backoff
	Dead                   uint64 // present, and waiting to be moved; includes all messages of the move under way
	DeadLettered, Redriven uint64 // removed by a move
	Expired, Exhausted     uint64 // removed without a dead-letter queue: at their time to live, after the last attempt
	TimedOut               uint64 // deliveries that passed their deadline
	Dropped                uint64 // removed because the queue was too long, and no dead letter had a route
	Blocked                uint64 // of Ready: those that wait for earlier messages of their group
	Streamed               uint64 // never in the backlog: those of a stream, and offsets that only a restore has used
}

// Present counts the messages that are in the queue.
func (c Counts) Present() uint64 { return c.Ready + c.Unsettled + c.Delayed + c.Dead }

// Removed counts the messages that have left the queue.
func (c Counts) Removed() uint64 {
	return c.Accepted + c.Rejected + c.Purged + c.DeadLettered + c.Redriven + c.Expired + c.Exhausted + c.Dropped +
		c.Streamed
}
