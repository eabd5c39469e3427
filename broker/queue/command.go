package queue

// Kind identifies a command in the log. Numbers are never reused.
type Kind uint8

// The commands. Only the three publishes and StoreIndex carry a body. Limit (a Grant without the session check)
// and DetachAll are still read but no longer written. Claim and PublishClaimed need cluster version 2.
const (
	Publish Kind = iota + 1
	Attach
	Detach
	DetachAll
	Limit
	Settle
	Unsubscribe
	Register
	Retire
	PublishFrom
	Configure
	Purge
	Grant
	DetachBelow
	Claim          // Register that fences the previous holder of the producer id
	PublishClaimed // PublishFrom with the epoch of a Claim
	withOptions    // no command: the prefix of an older kind that has newer fields

	// The commands below need cluster version 5; see Command.Extended.

	Tick             // moves the queue time to Time, and fires up to FireMax deadlines
	SetPolicy        // replaces the delivery policy with Policy
	Lease            // Attach for one poll: Subscription, Session, Identity, Limit, and the ack timeout as Delay
	SettleLease      // Settle of a leased delivery, with Identity in place of Subscription
	BeginMove        // starts the move that Move describes, unless one is under way; its sequences are at least Seq
	EndMove          // removes the first Limit messages, or with 0 all, of the move whose first sequence is Seq
	AbortMove        // takes back the messages of the move whose first sequence is Seq
	EndSubscriptions // an admin ends Subscription, or with "" those that have been idle for Idle
	EndProducers     // an admin ends Producer, or with "" those that have been idle for Idle
	Suspend          // stops assigning to Session of Subscription, or to all sessions below it; see resume.go

	// The commands below need cluster version 7; see Command.ClusterVersion.

	WithdrawCredit  // takes back the credit that Session has not used on Subscription
	WithdrawPoll    // ends Identity's poll with Token, and withdraws its leases except for those in Seen
	AcknowledgeLoss // marks the data-loss events up to Term as acknowledged
	Keep            // counts as a use of the queue; its effect is Refused if the queue has ended
	EndUnused       // ends the queue if it has been unused for as long as its policy allows; see lifetime.go
	HoldMoves       // makes the hold with Token last for Delay, or ends it with 0; see hold.go

	// The commands below need cluster version 8; see copies.go.

	EndDead      // removes the dead messages at Move.Offsets, whose targets all have their copies
	ForgetTarget // forgets which copies Move.Target has, because that queue was deleted

	// The commands below need cluster version 9.

	ParkMove     // sets the move whose first sequence is Seq aside; see move_parked.go
	StoreIndex   // its body is the index of the block of history that begins at Offset
	CutHistory   // removes the messages below Offset from the history
	ChangeReader // changes the named reader that Reader describes

	Pause         // stops assigning for Delay, or with 0 until a Resume; see pause.go
	Resume        // ends the pause
	CloseConsumer // ends Session of Subscription, or the leases in Selection, without using attempts; see close.go
	Remove        // removes the messages of Selection; see selection.go

	// The command below needs cluster version 11.

	DetachSparing // Detach whose open deliveries return as those of a CloseConsumer

	// The commands below need cluster version 12.

	Owe          // fixes CopiedTo as the remaining targets of the dead messages at Move.Offsets; see owed.go
	ForgetRouted // says that the messages at Move.Offsets are not to be routed again; see backlog_routed.go
)

// Verb is how a delivery is settled.
type Verb uint8

// Accept removes the message, and Reject makes it dead. Release requeues it at its original offset. Extend leaves the
// delivery open and sets its deadline. Withdraw requeues a message that no handler has seen, and undoes its attempt.
const (
	Accept Verb = iota + 1
	Release
	Reject
	Extend
	Withdraw
)

const (
	// SubscriptionMax bounds a subscription id in bytes.
	SubscriptionMax = textMax
	// ProducerMax bounds a producer id in bytes.
	ProducerMax = textMax
)

// Command is one entry of a queue's log. Times and durations are in milliseconds.
type Command struct {
	Kind   Kind
	Verb   Verb // of Settle, SettleLease
	Closed bool // of Configure: refuse all new messages
	// Tombstone, of Retire, makes the queue refuse the sequences that the id has used.
	Tombstone bool
	// TrustedOrigin, of a publish, says that an admin wrote the headers that name the message's origin.
	TrustedOrigin bool
	// Routed, of a publish, says that a node wrote the headers with the message's exchange; see backlog_routed.go.
	Routed bool
	// LeasedAgain, of a SettleLease, says that its poll has lost an earlier lease of the message by a close.
	LeasedAgain bool
	// Redeliver, of a Settle that withdraws, marks the later deliveries of the message as redeliveries.
	Redeliver bool
	// RaisesLimits, of an Attach or a Lease, gives the queue the limits of cluster version 8 for good.
	RaisesLimits bool
	// Exclusive, of an Attach, makes the subscription the only consumer; see subscriptions_exclusive.go.
	Exclusive bool
	// Cancels, of a WithdrawCredit, says that the consumer will ask for no more messages.
	Cancels bool
	// HandsOver, with Cancels, lets the next single active consumer begin while this one has open deliveries.
	HandsOver bool
	// AtOnce, of an EndUnused, ends an abandoned queue before its time; see State.Abandoned.
	AtOnce bool
	// IfEmpty and IfUnused, of an EndUnused, end any queue at once if it has no message, or no consumer.
	IfEmpty, IfUnused bool
	// TTLByPublish, of a SetPolicy, lets messages keep the time to live of their publish for good; see spared.
	TTLByPublish bool
	// Spares, with TTLByPublish, applies the policy as if it had SparesPresent.
	Spares bool
	// Declares, of a Keep, says that a consumer may follow. A queue that has none is not abandoned until one has come.
	Declares bool
	// KeepsActive, of an Attach, does not let its priority displace the single active consumer.
	KeepsActive bool
	// OrdersDeaths, of a Tick, makes the queue keep the order of deaths for good; see deathorder.go.
	OrdersDeaths bool
	// Compared, of a Tick, says that the wall clocks of several nodes agree on Assumed.
	Compared bool
	// InOrder, of a publish, refuses a new message if a publish with InOrder was refused since the last Tick. The Tick
	// must be in the same entry, because no snapshot has that refusal.
	InOrder bool
	// Immediate, of a publish, gives it a time to live of 0 in place of TTL.
	Immediate bool
	// Scheduled, of a publish, lets the message join the queue only after Delay or at DueWall; see schedule.go.
	Scheduled bool
	// Unroutable, of EndDead, says that no binding matches the messages. It removes only those for which View.MayDrop
	// holds, and counts them as dropped.
	Unroutable bool
	// Dead, of a publish, restores a message that was dead after Attempt deliveries. It has no Delay and no TTL.
	Dead DeadReason
	// Codec, of a publish, is not 0 if what follows the headers is stored compressed. Length and Digest then describe
	// the headers and the original bytes, and are encoded in the command.
	Codec Codec
	// Priority, of a publish, is at most 31 below cluster version 8. Ready messages of a higher one are assigned first.
	Priority uint8
	// ConsumerPriority, of an Attach, ranks the subscription; see subscriptions_priority.go.
	ConsumerPriority int32
	// HeaderBytes, of a publish, is the length of the encoded headers at the start of the body.
	HeaderBytes uint32

	// Group, of a publish, is the hash of the name of its message group, or 0. It has no effect without
	// Policy.GroupConcurrency.
	Group uint64

	Subscription string
	// Session is the subscription's holder for Attach, Detach and Grant, and the requester for Settle, Register, Claim,
	// Retire, Purge, SettleLease, the moves and an admin's commands. For DetachBelow it is the lowest session that stays
	// attached.
	Session uint64
	Limit   uint64 // of Attach, Grant, Limit: absolute number of deliveries allowed; see also EndMove
	Offset  uint64 // of Settle, with Attempt and Term
	Attempt uint64
	Term    uint64

	// Error, of a settle that releases or rejects, is what the handler has reported. It has at most 256 bytes.
	Error string

	// Owner, of an Attach, names what the consumer cannot outlive; see subscriptions_owner.go. It has at most 255 bytes.
	Owner string

	Producer string   // of Register, Claim, Retire: 1 to ProducerMax bytes
	Identity [32]byte // of Register, Claim, Retire: the owner of the producer id; of Attach and leases: the client
	Slot     uint64   // of PublishFrom, from Registered
	Seq      uint64   // of PublishFrom: 1 is the lowest
	Low      uint64   // of PublishFrom: the producer's lowest sequence without an answer; never falls

	Instance uint64 // of Claim: the client's producer instance; 0 if the client names none
	Resume   uint64 // of Claim: 0 takes the id over; otherwise above every sequence that the instance has used
	Epoch    uint64 // of PublishClaimed, from Registered; that command also has the fields of PublishFrom

	MaxMessages uint64 // of Configure: 0 means no limit
	MaxBytes    uint64 // of Configure, in bytes, MessageCost per message included: 0 means no limit

	Body   Ref    // of Publish, PublishFrom, from the commit record
	Length int64  // of the body in bytes, from the commit record
	Large  *Large // if the body is large

	CompressedLength int64 // with a Codec: of the body as it is stored, from the commit record

	Digest [16]byte // of the body, from the commit record; zero if unknown

	PayloadDigest [16]byte // of a publish of a large body with headers: the digest of what follows them

	// Key, of a publish, is the hash of its idempotency key and its client; zero if it has no key.
	Key [16]byte
	// UntracedDigest, of a publish with trace headers, is the start of the Digest that it would have without them.
	UntracedDigest [8]byte

	// Delay counts from the queue time. A publish is not delivered before it ends. For Release it replaces the backoff.
	// For Extend and Lease it is the time until the deadline. 0 leaves the choice to the policy.
	Delay uint64
	TTL   uint64 // of a publish: its time to live; 0 means none of its own
	Age   uint64 // of a publish that restores a message: the time since its first publish
	// DueWall, with Scheduled, is the time of day at which the message is due, since 1970. 0 leaves that to Delay.
	// Without Scheduled, that time has just passed.
	DueWall uint64
	// SourceDue, of a mover's publish, is the queue time at which the message is or was due in its source, or 0.
	SourceDue uint64
	// Idle, of EndSubscriptions and EndProducers, spares those that were active less than this long ago. It also applies
	// to a single id.
	Idle uint64

	Time uint64 // of Tick: the new queue time; an earlier one leaves the time as it is
	Wall int64  // of Tick: the leader's wall clock at Time, since 1970
	// Assumed, of Tick, is the queue time up to which only a wall clock says that time has passed, or 0.
	Assumed uint64

	Policy *Policy      // of SetPolicy; nil is the zero policy
	Move   *MoveRequest // of BeginMove, EndDead, ForgetTarget, Owe and ForgetRouted

	// Token is a number that the client drew at random, or 0. With it, an Attach resumes the subscription that an Attach
	// with the same token and identity began. Of Lease, WithdrawPoll and SettleLease, it names the poll.
	Token uint64
	Seen  *Offsets // of WithdrawPoll: the leases that stay; nil if there are none

	CopiedTo *Offsets // of a publish with Dead: the uids of the targets that have the message; nil if there are none

	Restored *RestoredPlace // of a publish that restores a message of a history
	Reader   *ReaderChange  // of ChangeReader
	Origin   *HistoryOrigin // of the CutHistory that ends a restore, or nil

	Selection *Selection // of Remove and CloseConsumer, and of a BeginMove in place of Move.Offsets
}

// Offsets is a list of messages in rising order. A Command points to it, so that commands stay comparable.
type Offsets []uint64

// Extended reports whether the command needs cluster version 5 or later: it is of a kind from Tick on, a publish with
// HeaderBytes, Delay or TTL, an Attach with an Identity, a Settle that extends or releases with a Delay, a Retire with
// Tombstone, or it has an extension field.
func (c *Command) Extended() bool { return c.ClusterVersion() >= deliveryVersion }

func (c *Command) policy() Policy {
	if c.Policy == nil {
		return Policy{}
	}
	return *c.Policy
}
