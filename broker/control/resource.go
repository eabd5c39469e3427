package control

import (
	"errors"
	"strings"
	"time"
	"unicode/utf8"

	"weida/internal/text/duration"
)

// Kind is a kind of resource. Names are unique within one.
type Kind string

// The kinds.
const (
	KindQueue     Kind = "Queue"
	KindConnector Kind = "Connector"
	KindClient    Kind = "Client"
	KindExchange  Kind = "Exchange"
	// KindNode is a member of the cluster. It has its own verbs.
	KindNode Kind = "Node"
	// KindCluster is not a resource. Commands use it to refer to the control group.
	KindCluster Kind = "Cluster"
)

// Metadata is what every resource has.
type Metadata struct {
	Name string `json:"name"`
	// UID is the control-log index of the entry that created the resource. It is never reused, and it is a queue's group
	// id.
	UID uint64 `json:"uid,omitempty"`
	// Generation counts changes of the spec, from 1.
	Generation uint64 `json:"generation,omitempty"`
	// ResourceVersion is the control-log index of the last change of spec, deletion or status.
	ResourceVersion uint64 `json:"resourceVersion,omitempty"`
	// CreationTimestamp and DeletionTimestamp are in milliseconds since 1970, from the command that
	// made the resource or asked for its deletion; 0 is never.
	CreationTimestamp int64 `json:"creationTimestamp,omitempty"`
	DeletionTimestamp int64 `json:"deletionTimestamp,omitempty"`
	// DrainUntil is when draining ends at the latest, in milliseconds since 1970. It is set whenever DeletionTimestamp is.
	DrainUntil int64 `json:"drainUntil,omitempty"`
}

// Durability says whether a replica must flush a message, or only write it, before it counts.
type Durability string

// The durabilities.
const (
	Flushed Durability = "flushed"
	Written Durability = "written"
)

// QueueSpec is what a user wants of a queue. The zero values of Limits and Placement are the defaults.
type QueueSpec struct {
	Replicas   int           `json:"replicas"`
	Durability Durability    `json:"durability"`
	Limits     QueueLimits   `json:"limits"`
	Placement  PlacementSpec `json:"placement"`
	// DrainDeadline is how long a deletion lets consumers drain the queue, unless the deletion says otherwise.
	DrainDeadline Duration `json:"drainDeadline"`
	// Delivery says what happens to messages that consumers do not accept.
	Delivery DeliveryPolicy `json:"delivery,omitzero"`
	// Compression is the codec for the bodies of new messages. The stored messages keep theirs.
	Compression Compression `json:"compression,omitzero"`
	// Deduplication bounds the idempotency keys that the queue remembers.
	Deduplication Deduplication `json:"deduplication,omitzero"`
	// Lifetime says when the queue is deleted without a request.
	Lifetime Lifetime `json:"lifetime,omitzero"`
	// VirtualHost is the AMQP virtual host in which the queue was declared; "/" is the default one. Where a dead letter's
	// routing key is the queue's name, it leaves out the host. It needs cluster version 8.
	VirtualHost string `json:"virtualHost,omitzero"`
	// OmitDeliveryCount leaves the header x-delivery-count out of redeliveries over AMQP, as RabbitMQ's classic queues
	// do. As in those, no priority displaces a single active consumer. It needs cluster version 8.
	OmitDeliveryCount bool `json:"omitDeliveryCount,omitzero"`
	// DeleteOnCancel deletes a queue with Lifetime.AutoDelete as soon as an AMQP client has cancelled or closed its last
	// consumer, with no message unsettled. It needs cluster version 9.
	DeleteOnCancel bool `json:"deleteOnCancel,omitzero"`
	// IgnoredArguments lists the arguments of the queue's AMQP declare that have no effect. It needs cluster version 8.
	IgnoredArguments string `json:"ignoredArguments,omitzero"`
	// AcceptedArguments lists arguments that an AMQP declare may state although the queue has other values, as in
	// "x-max-length=100, x-overflow=drop-head". It needs cluster version 9.
	AcceptedArguments string `json:"acceptedArguments,omitzero"`
	// PriorityLevels is how many priorities the queue tells apart; 0 is all. A new message with a higher priority counts
	// as one with the highest, so with 1 the queue keeps the order of publishing. It needs cluster version 9.
	PriorityLevels uint64 `json:"priorityLevels,omitzero"`
	// History makes the queue keep its messages for readers, also after workers have settled them.
	History HistoryLimits `json:"history,omitzero"`
	// Stream makes a queue with history and without workers. It cannot be changed, and needs cluster version 9.
	Stream bool `json:"stream,omitzero"`
	// Restoring makes new readers and producers wait. A restore sets it until the queue has its messages and the
	// positions of its readers. It needs cluster version 10.
	Restoring bool `json:"restoring,omitzero"`
	// Delays marks the queue in which a delayed exchange keeps its messages. The cluster creates it. It needs cluster
	// version 12.
	Delays bool `json:"delays,omitzero"`
	// IsPool marks the record of a pool, whose group holds other queues. It needs cluster version 13.
	IsPool bool `json:"-"`
	// Pool names the pool whose group holds this queue. It cannot be changed, and needs cluster version 13.
	Pool string `json:"pool,omitzero"`
	// DeclaredArguments is the JSON of the flags and arguments that RabbitMQ's management API reads back. An apply without
	// it keeps it. It needs cluster version 11.
	DeclaredArguments string `json:"declaredArguments,omitzero"`
	// Policies is the JSON of a PolicyRecord. It needs cluster version 11.
	Policies string `json:"policies,omitzero"`
}

// QueueLimits bound what is in a queue; 0 is the default, which the profile of limits names.
type QueueLimits struct {
	Messages     uint64 `json:"messages"`     // messages in the queue
	Bytes        uint64 `json:"bytes"`        // of their bodies, with 256 bytes more for each
	MessageBytes uint64 `json:"messageBytes"` // of one body
	// GroupMessages bounds the messages of one message group. It needs cluster version 8.
	GroupMessages uint64 `json:"groupMessages,omitzero"`
}

// PlacementSpec pins replicas to nodes, by fingerprint or by name of a member.
type PlacementSpec struct {
	Nodes           []string `json:"nodes,omitempty"`
	PreferredLeader string   `json:"preferredLeader,omitempty"`
}

// ConnectorSpec is what a user wants of a connector. Evidence and loss are mandatory.
type ConnectorSpec struct {
	Protocol  string            `json:"protocol"`
	Direction string            `json:"direction"` // source or sink
	Address   string            `json:"address"`
	Policy    map[string]string `json:"policy,omitempty"`
	Queue     string            `json:"queue,omitempty"` // empty only with Exchange
	Evidence  string            `json:"evidence"`
	Loss      string            `json:"loss"`
	// Exchange is where a source publishes, instead of Queue. It needs MaintenanceVersion.
	Exchange string `json:"exchange,omitempty"`
	// RoutingKey is the key of every message to Exchange. If it is empty, each message is routed by its own key.
	RoutingKey string `json:"routingKey,omitempty"`
}

// Phase summarizes the state of a resource.
type Phase string

// The phases.
const (
	Pending  Phase = "Pending"
	Ready    Phase = "Ready"
	Degraded Phase = "Degraded"
	Deleting Phase = "Deleting"
)

// Status is what the reconcilers report about a resource.
type Status struct {
	// ObservedGeneration is the generation whose work is done.
	ObservedGeneration uint64 `json:"observedGeneration"`
	Phase              Phase  `json:"phase"`
	// Destroying says that draining is over and the data is being deleted. It is never cleared, and the queue is never
	// opened again, even after a restart.
	//
	// A node that crashed during the deletion would otherwise open the remains, or report them as damage.
	Destroying bool `json:"destroying,omitempty"`
	// Epoch counts the placement decisions and their steps. Each names the previous epoch, so one of two concurrent
	// decisions is refused.
	Epoch     uint64    `json:"epoch,omitempty"`
	Step      Step      `json:"step,omitempty"` // of the change of Placement that is under way
	Placement []Replica `json:"placement,omitempty"`
	// Founders are the initial members of the queue's group. Every replica uses the same list, even one that is created
	// late.
	Founders   []Founder   `json:"founders,omitempty"`
	Conditions []Condition `json:"conditions,omitempty"`
	// SetBy names the Client that set a connector, or a queue's dead-letter queue. That works only while the client has
	// the permission. SetBy is empty if a key of the trust list, the loopback port or an earlier release set it.
	SetBy string `json:"setBy,omitempty"`
	// Defaults says which values of a queue's spec came from a QueueDefaults. It may be nil.
	Defaults *TakenDefaults `json:"defaults,omitempty"`
}

// Condition is a reason why a resource is not as its spec wants it, or a warning.
type Condition struct {
	Type    string `json:"type"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// Types of conditions: what they are about.
const (
	CondPlacement  = "Placement"  // where the resource is or should be
	CondGroup      = "Group"      // the queue's group and its storage
	CondAttachment = "Attachment" // a connector and its queue
	CondRemoval    = "Removal"    // how far the deletion is
	CondMembership = "Membership" // a node and the cluster
)

// The conditions that State.Apply writes. Their texts are part of the replicated state, so every release must write
// the same bytes.
var (
	notPlaced = Condition{CondPlacement, "NotPlaced", "it is registered; no node has taken it up yet"}
	stopping  = Condition{CondRemoval, "Stopping", "it is being stopped"}
	draining  = Condition{
		CondRemoval, "Draining", "it takes no new messages; what is there goes to consumers until drainUntil",
	}
	nodeAdded      = Condition{CondMembership, "NotCome", "it is known and may come; it has not registered yet"}
	nodeRegistered = Condition{CondMembership, "Learning", "it has come, and learns the control log"}
	nodeDraining   = Condition{CondRemoval, "Draining", "what is on it moves to other nodes"}
	nodeRemoving   = Condition{CondRemoval, "Draining", "what is on it moves to other nodes; then it leaves the cluster"}
)

// Queue is one queue as the registry knows it.
type Queue struct {
	Kind     Kind      `json:"kind"`
	Metadata Metadata  `json:"metadata"`
	Spec     QueueSpec `json:"spec"`
	Status   Status    `json:"status"`
}

// Connector is one connector as the registry knows it.
type Connector struct {
	Kind     Kind          `json:"kind"`
	Metadata Metadata      `json:"metadata"`
	Spec     ConnectorSpec `json:"spec"`
	Status   Status        `json:"status"`
}

// Duration is a time.Duration whose text form is Go's ("30s", "5m"). It also reads days ("7d").
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := duration.Parse(string(b))
	*d = Duration(v)
	return err
}

// with returns a copy of the status with another phase and other conditions.
func (s *Status) with(p Phase, conds ...Condition) *Status {
	to := s.clone()
	to.Phase, to.Conditions = p, cloneList(conds)
	return &to
}

// condition converts a runtime error to a condition.
func condition(err error) Condition {
	reason := "Error"
	if t, ok := errors.AsType[*Trouble](err); ok && t.Reason != "" {
		reason = t.Reason
	}
	return Condition{CondGroup, clip(reason, wordMax), clip(err.Error(), messageMax)}
}

// clip makes a string fit a status: valid UTF-8, one line, and at most that many bytes.
func clip(s string, most int) string {
	s = strings.ReplaceAll(strings.ToValidUTF8(s, "?"), "\n", "; ")
	if len(s) <= most {
		return s
	}
	const dots = "..."
	cut := most - len(dots)
	for !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + dots
}
