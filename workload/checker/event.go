package checker

import (
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/segment"
)

// Time is nanoseconds since 1970, as Now gives them.
type Time int64

// Line is one event of a history.
type Line struct {
	T      Time
	Client string // the client that recorded it
	Event  Event
	Source Source // zero unless it was read from a file
}

// Event is a pointer to one of the event types in this file. Events that start and end a call share a Ref, which is
// unique per client.
type Event interface{ name() string }

// Queue identifies a queue. The UID distinguishes queues that had the same name at different times.
type Queue struct {
	Name string `json:"queue"`
	UID  uint64 `json:"uid"`
}

// Message is identified by producer id and sequence. A message without a producer id is identified by its digest, so
// its body must be unique.
type Message struct {
	Producer string `json:"producer,omitempty"`
	Seq      uint64 `json:"seq,omitempty"` // 0 without a producer id
	Length   int64  `json:"length"`        // of the body, in bytes
	Digest   Digest `json:"digest"`
}

// Stored is a message at its position in a queue.
type Stored struct {
	Offset uint64 `json:"offset"`
	Term   uint64 `json:"term"` // of its log entry
	Message
}

// Publish starts a first or repeated send of a message.
type Publish struct {
	Ref uint64 `json:"ref"`
	Queue
	Message
	// Stream groups messages without a producer id that must be stored in the order they were sent.
	Stream string `json:"stream,omitempty"`
	// Gapless means that the stream uses one connection: if a message is stored, all earlier ones were stored too.
	Gapless bool `json:"gapless,omitempty"`
	// Key is the idempotency key of a message without a producer id, if it has one. No other message has the same.
	Key  string   `json:"key,omitempty"`
	Want Evidence `json:"want"`
	// Delay lets later messages be delivered before this one.
	Delay time.Duration `json:"delay,omitempty"`
}

// Answer ends a Publish.
type Answer struct {
	Ref      uint64         `json:"ref"`
	Outcome  client.Outcome `json:"outcome"`
	Evidence Evidence       `json:"evidence,omitzero"`
	// Offset and Term are valid if Committed.
	Committed bool      `json:"committed,omitempty"`
	Offset    uint64    `json:"offset"`
	Term      uint64    `json:"term"`
	Code      wire.Code `json:"code,omitempty"`   // set unless the outcome is ok
	Repeat    bool      `json:"repeat,omitempty"` // the queue has recognized the message's key
}

// Route starts a first or repeated send of a message to an exchange. A history has at most one such exchange.
type Route struct {
	Ref        uint64 `json:"ref"`
	Message           // as the queues show its copies
	RoutingKey string `json:"routingKey"`
	Priority   uint8  `json:"priority,omitempty"`
	// Key is the idempotency key, which a message without a producer id must have.
	Key  string   `json:"key,omitempty"`
	Want Evidence `json:"want"` // zero for the durability of each queue
	// OnDisk is the digest of its encoded headers and its body together. An Entry shows a copy with that digest.
	OnDisk Digest `json:"onDisk"`
}

// Routed ends a Route.
type Routed struct {
	Ref      uint64         `json:"ref"`
	Outcome  client.Outcome `json:"outcome"`
	Evidence Evidence       `json:"evidence,omitzero"`
	Code     wire.Code      `json:"code,omitempty"` // set unless the outcome is ok
	Copies   []Copy         `json:"copies,omitempty"`
}

// Copy is the result of a Route in one queue.
type Copy struct {
	Queue  string `json:"queue"`
	Result Answer `json:"result"` // without Ref
}

// Bind starts a change of bindings after which a routing key reaches a queue or, with Remove, no longer does. The queue
// must not be deleted, and the previous Bind of that key and queue must have ended.
type Bind struct {
	Ref uint64 `json:"ref"`
	Queue
	RoutingKey string `json:"routingKey"`
	Remove     bool   `json:"remove,omitempty"`
}

// Bound ends a Bind when every node has applied it. Until then, a node that is cut off routes by its older bindings.
type Bound struct {
	Ref uint64 `json:"ref"`
}

// Opened records the next sequence that a queue reported to a producer.
type Opened struct {
	Queue
	Producer string `json:"producer"`
	Next     uint64 `json:"next"`
}

// Deliver records that a consumer received a complete message.
type Deliver struct {
	Queue
	Subscription string `json:"subscription"`
	// Session is unique to one attachment of one consumer. If it is empty, rule DeliveryOrder is not checked.
	Session string `json:"session"`
	Stored
	Attempt  uint64 `json:"attempt"` // counts from 1
	Priority uint8  `json:"priority,omitempty"`
	// Sole means that the queue has one consumer, so deliveries are recorded in the order the queue made them.
	Sole bool `json:"sole,omitempty"`
	// Withdrawn is the latest time in this session at which another subscription may have withdrawn deliveries. A
	// withdrawn message has its first attempt again, possibly after later messages.
	Withdrawn Time `json:"withdrawn,omitempty"`
}

// Settle starts the settlement of a delivery.
type Settle struct {
	Ref uint64 `json:"ref"`
	Queue
	Offset  uint64 `json:"offset"`
	Term    uint64 `json:"term"`
	Attempt uint64 `json:"attempt"`
	Verb    Verb   `json:"verb"`
}

// Settled ends a Settle.
type Settled struct {
	Ref  uint64 `json:"ref"`
	Fate Fate   `json:"fate"`
	// Exclusive means that the consumer had the subscription to itself on one connection, so a refusal is an error.
	Exclusive bool `json:"exclusive,omitempty"`
}

// Purge starts the removal of all messages that are not being delivered.
type Purge struct {
	Ref uint64 `json:"ref"`
	Queue
}

// Purged ends a Purge. If it is done, Count messages were removed and Left remained.
type Purged struct {
	Ref   uint64 `json:"ref"`
	Fate  Fate   `json:"fate"`
	Count uint64 `json:"count"`
	Left  uint64 `json:"left,omitempty"`
}

// Failure records a client error that is not the result of a publish or a settle.
type Failure struct {
	Queue
	Doing string    `json:"doing"`
	Code  wire.Code `json:"code"` // wire.OK if it is not a broker error
	Text  string    `json:"text"`
	// Corrupt means that a delivered body did not match its digest.
	Corrupt bool `json:"corrupt,omitempty"`
}

// Change starts the creation, update or deletion of a queue.
type Change struct {
	Ref  uint64 `json:"ref"`
	Name string `json:"queue"`
	Do   Do     `json:"do"`
	// Replicas, Durability and Limits are the requested spec of a Create or an Apply.
	Replicas   int    `json:"replicas,omitempty"`
	Durability string `json:"durability,omitempty"`
	Limits     Limits `json:"limits,omitzero"`
	// Node, unless it is "", is the only node that ever has a replica. Faults of other nodes then permit no loss.
	Node string `json:"node,omitempty"`
	// Expected is the resource version that the change is conditional on, if any.
	Expected *uint64 `json:"expected,omitempty"`
}

// Changed ends a Change.
type Changed struct {
	Ref  uint64    `json:"ref"`
	Fate Fate      `json:"fate"`
	UID  uint64    `json:"uid,omitempty"`  // of the queue, if done
	Code wire.Code `json:"code,omitempty"` // if refused
	// Resource is the one in the response, if it was recorded. After a Delete it means that the queue is still draining.
	Resource *Resource `json:"resource,omitempty"`
}

// Lookup records what the registry returned for a name.
type Lookup struct {
	Name     string    `json:"queue"`
	Version  uint64    `json:"version,omitempty"`  // of the whole registry, if known
	Resource *Resource `json:"resource,omitempty"` // nil if there is no such queue
}

// Resource is a queue as the registry shows it.
type Resource struct {
	UID        uint64 `json:"uid"`
	Generation uint64 `json:"generation"`
	Version    uint64 `json:"version"`
	Observed   uint64 `json:"observed"` // the generation that is in effect
	Spec       Spec   `json:"spec"`
	Deleting   bool   `json:"deleting,omitempty"`
	DrainUntil int64  `json:"drainUntil,omitempty"`
	Destroying bool   `json:"destroying,omitempty"`
	Phase      string `json:"phase"`
}

// Spec is the part of a queue's spec that the rules use. Its JSON form is that of the admin API.
type Spec struct {
	Durability string `json:"durability"`
	Limits     Limits `json:"limits"`
}

// Limits are a queue's limits. Zero means unlimited.
type Limits struct {
	Messages     uint64 `json:"messages"`
	Bytes        uint64 `json:"bytes"`
	MessageBytes uint64 `json:"messageBytes"`
}

// Fault starts a fault on some nodes. It can affect messages that are sent before its FaultDone.
type Fault struct {
	Ref    uint64    `json:"ref"`
	Fault  FaultKind `json:"fault"`
	Nodes  []string  `json:"nodes,omitempty"`
	Detail string    `json:"detail,omitempty"`
}

// FaultDone ends a Fault.
type FaultDone struct {
	Ref uint64 `json:"ref"`
}

// Boot records that a node has started.
type Boot struct {
	Node        string `json:"node"`
	Incarnation uint64 `json:"incarnation"`
	BootID      string `json:"bootId,omitempty"`
}

// Lost records that users were told that the offsets in [From, To) are lost.
type Lost struct {
	Queue
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// DataLoss records a queue's data-loss event: what the queue confirmed before Term may be gone, messages from the
// offset From on. It must be recorded before the queue's next Audit, and may be recorded more than once.
type DataLoss struct {
	Queue
	From uint64 `json:"from"`
	Term uint64 `json:"term"`
}

// Recovered records that every replica has recovered from the power cuts that have ended. Power cuts count as
// simultaneous unless a Recovered lies between them.
type Recovered struct{}

// Audit lists all messages of a queue. It must be taken while no client uses the queue and no call is outstanding.
type Audit struct {
	Queue
	Messages []Stored `json:"messages"` // by ascending offset
	// Attempts is how often the queue says it has delivered each message, by offset. It is optional.
	Attempts map[uint64]uint64 `json:"attempts,omitempty"`
	Counters *Counters         `json:"books,omitempty"`
	// Final means that consumers drained the queue before the audit.
	Final bool `json:"final,omitempty"`
	// Since names a producer that began after the drain. A final audit may list its messages.
	Since string `json:"since,omitempty"`
}

// Counters are the counts that a queue reports about itself.
type Counters struct {
	In        uint64 `json:"in"` // messages ever stored, which is also the next offset
	Ready     uint64 `json:"ready"`
	Unsettled uint64 `json:"unsettled"`
	Accepted  uint64 `json:"accepted"`
	Rejected  uint64 `json:"rejected"`
	Purged    uint64 `json:"purged"`
	Released  uint64 `json:"released"`

	Delayed      uint64 `json:"delayed,omitempty"`
	Dead         uint64 `json:"dead,omitempty"`
	DeadLettered uint64 `json:"deadLettered,omitempty"`
	Redriven     uint64 `json:"redriven,omitempty"`
	Expired      uint64 `json:"expired,omitempty"`
	Exhausted    uint64 `json:"exhausted,omitempty"`
	TimedOut     uint64 `json:"timedOut,omitempty"`
}

// present counts the messages that are in the queue.
func (c *Counters) present() uint64 { return c.Ready + c.Unsettled + c.Delayed + c.Dead }

// removed counts the messages that have left the queue.
func (c *Counters) removed() uint64 {
	return c.Accepted + c.Rejected + c.Purged + c.DeadLettered + c.Redriven + c.Expired + c.Exhausted
}

// Dump starts the contents of one group on one node's disk and describes its snapshot. One Entry per log entry
// follows, in order, and then a DumpEnd.
type Dump struct {
	Node  string `json:"node"`
	Group uint64 `json:"group"` // the uid of its queue or its pool
	At    DumpAt `json:"at"`
	// Taken is when the node stopped: messages confirmed before then must be on disk. Zero means the time of the line.
	Taken Time   `json:"taken,omitempty"`
	Base  uint64 `json:"base"`           // index of the snapshot; 0 without one
	Next  uint64 `json:"next"`           // first offset after the snapshot
	Held  []Run  `json:"held,omitempty"` // messages that are in the queue at the snapshot
	// Idle means that the replicas had converged and nothing was in flight when the node stopped.
	Idle bool `json:"quiet,omitempty"`
}

// Run is Count consecutive offsets starting at Offset.
type Run struct {
	Offset uint64 `json:"offset"`
	Count  uint64 `json:"count"`
}

// Entry is one entry of a node's log.
type Entry struct {
	Node  string   `json:"node"`
	Group uint64   `json:"group"`
	Index uint64   `json:"index"`
	Term  uint64   `json:"term"`
	Sum   Digest   `json:"sum"` // of its type and data
	Adds  []Stored `json:"adds,omitempty"`
	// Missing are the offsets in Adds that have neither an intact body nor a tombstone.
	Missing []uint64 `json:"missing,omitempty"`
}

// DumpEnd ends a Dump.
type DumpEnd struct {
	Node     string `json:"node"`
	Group    uint64 `json:"group"`
	Last     uint64 `json:"last"` // index of the last entry
	LastTerm uint64 `json:"lastTerm"`
	Commit   uint64 `json:"commit"`         // stored commit index; later entries may be committed too
	Next     uint64 `json:"next"`           // next offset after applying all entries
	State    Digest `json:"state,omitzero"` // of the queue's state after applying all entries; zero if unknown
	// Compressed has the forms of the compressed bodies in the snapshot and the entries.
	Compressed BodyForms `json:"compressed,omitempty"`
	// Members has the uids of a pool's queues. Each of them has a dump of its own.
	Members []uint64 `json:"members,omitempty"`
}

// Healed records that all faults have ended and every node is running. Rule Liveness applies from here on.
type Healed struct{}

// Health lists the problems that the cluster reports. Only the last one is checked.
type Health struct {
	Wrong []string `json:"wrong,omitempty"`
}

// Digest is the hash of a body or of other bytes that are compared.
type Digest segment.Digest

// Evidence is requested or granted evidence. In JSON it is text, such as "replicated:2:flushed".
type Evidence struct{ wire.Evidence }

func (*Publish) name() string   { return "publish" }
func (*Answer) name() string    { return "answer" }
func (*Route) name() string     { return "route" }
func (*Routed) name() string    { return "routed" }
func (*Bind) name() string      { return "bind" }
func (*Bound) name() string     { return "bound" }
func (*Opened) name() string    { return "opened" }
func (*Deliver) name() string   { return "deliver" }
func (*Settle) name() string    { return "settle" }
func (*Settled) name() string   { return "settled" }
func (*Purge) name() string     { return "purge" }
func (*Purged) name() string    { return "purged" }
func (*Failure) name() string   { return "failure" }
func (*Change) name() string    { return "change" }
func (*Changed) name() string   { return "changed" }
func (*Lookup) name() string    { return "lookup" }
func (*Fault) name() string     { return "fault" }
func (*FaultDone) name() string { return "fault.done" }
func (*Boot) name() string      { return "boot" }
func (*Lost) name() string      { return "lost" }
func (*DataLoss) name() string  { return "dataloss" }
func (*Recovered) name() string { return "recovered" }
func (*Audit) name() string     { return "audit" }
func (*Dump) name() string      { return "dump" }
func (*Entry) name() string     { return "entry" }
func (*DumpEnd) name() string   { return "dump.end" }
func (*Healed) name() string    { return "healed" }
func (*Health) name() string    { return "health" }
