package credit

import "time"

// ID names a consumer within its Flow. It is never 0, and is not used again.
type ID uint64

// Conditions describe the channel's surroundings at an event.
type Conditions struct {
	Now         time.Time
	WindowBytes int64  // the memory for the messages that one consumer fetches ahead; at most WindowBytesMax
	Writable    bool   // the socket takes a delivery now
	Writes      uint64 // the completed writes to the socket
}

// Event is one of the types below.
type Event interface{ isEvent() }

type event struct{}

func (event) isEvent() {}

// Change is an event of one consumer.
type Change struct {
	event
	Consumer ID
	Kind     ChangeKind
	Cost     int64 // of Arrived and Resumed: the memory that the message takes, in bytes; above 0
	Urgent   bool  // of Arrived, Delayed and PolicyChanged: such a message may be dropped unless credit waits for it
	Kept     bool  // of Arrived: the message was assigned before an Allow with Keeps lowered the credit
}

// ChangeKind says what has happened to a consumer.
type ChangeKind uint8

// The kinds of Change.
const (
	Started       ChangeKind = iota // the client has got basic.consume-ok
	Stopped                         // it takes no more deliveries; this may be repeated
	Closed                          // it has no delivery left, and the Flow forgets it
	Arrived                         // a delivery has arrived; the next one may follow its Admit or Refuse
	Returned                        // the refused delivery has been withdrawn
	Delayed                         // an admitted delivery waits for the socket
	Committing                      // a running commit will end one of its deliveries
	Starved                         // a message found no memory and has returned, and the queue has no credit left
	Stalled                         // the client does not read, so the messages that were fetched ahead must return
	Resumed                         // memory is reserved for the next message; this ends one Starved or Stalled
	PolicyChanged                   // its queue has another value of Options.Urgent
)

// Ended says that the settles of admitted deliveries have been sent. It must not precede them, because a later message
// would overtake one that is requeued.
type Ended struct {
	event
	Deliveries []ID // the consumer of each
}

// Qos is a basic.qos.
type Qos struct {
	event
	Count      uint64 // 0 is no limit
	Global     bool
	EndsGlobal bool // a count without Global removes the global one
}

// QosAnswered says how long the client has waited for basic.qos-ok. It could send no basic.consume meanwhile.
type QosAnswered struct {
	event
	Waited time.Duration
}

type (
	// Declared is a declare or a bind, which may prepare a basic.consume.
	Declared struct{ event }
	// CountTaken is any basic.consume, also of a consumer that needs no credit. Started implies it.
	CountTaken struct{ event }
	// Idle answers AwaitIdle.
	Idle struct{ event }
	// Tick says that Flow.Deadline has passed. An early one does nothing.
	Tick struct{ event }
)

// Action is what the caller of a Flow must do.
type Action struct {
	Kind     ActionKind
	Consumer ID
	Total    uint64 // of Allow
	Keeps    bool   // of Allow: lower credit must not return the assigned messages if their queue may drop them
	ByClient bool   // of Allow: the client has made this room, so its later publishes must not overtake the credit
	ForSmall bool   // of Allow: the credit assumes small messages, so a first one above FirstCostMax must return
}

// ActionKind is the kind of an Action.
type ActionKind uint8

// The kinds of Action.
const (
	Allow     ActionKind = iota // set the consumer's credit to Total, which may be lower than before
	Revoke                      // take it back, and return the messages that have not arrived
	Admit                       // send the delivery that has arrived
	Refuse                      // withdraw the delivery that has arrived
	Sync                        // send the queue the small rises of credit that were saved for later
	Unreserve                   // release the memory of Resumed, unless a delivery has used it
	AwaitIdle                   // pass Idle once the connection serves no method
)
