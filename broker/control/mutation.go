package control

import (
	"fmt"

	"weida/broker/control/feature"
	"weida/internal/lists"
)

// Verb is what a mutation does.
type Verb string

// The verbs for queues, exchanges, connectors and clients.
const (
	// Apply creates the resource or changes its spec. The same spec again changes nothing.
	Apply Verb = "apply"
	// Create is refused where the name is taken.
	Create Verb = "create"
	// Delete requests the deletion. A repeated request can only shorten the drain.
	Delete Verb = "delete"
)

// The verbs for nodes. Each is idempotent.
const (
	// NodeAdd allows the node with a key to join, under the mutation's name.
	NodeAdd Verb = "add"
	// NodeDrain moves everything off a node, which stays a member. NodeUndrain ends that.
	NodeDrain   Verb = "drain"
	NodeUndrain Verb = "undrain"
	// NodeRemove drains a node and then takes it out of the cluster. It cannot be taken back.
	NodeRemove Verb = "remove"
	// NodeReplace gives a node a new key and gives up its replicas. It needs OperationsVersion.
	NodeReplace Verb = "replace"
)

// Mutation is one change that a user asks for: one entry of the control log.
type Mutation struct {
	Verb      Verb           `json:"verb"`
	Kind      Kind           `json:"kind"`
	Name      string         `json:"name"`
	Queue     *QueueSpec     `json:"queue,omitempty"`     // of apply and create
	Connector *ConnectorSpec `json:"connector,omitempty"` // of apply and create
	Node      *NodeSpec      `json:"node,omitempty"`      // of add and replace
	Client    *ClientSpec    `json:"client,omitempty"`    // of apply and create
	Exchange  *ExchangeSpec  `json:"exchange,omitempty"`  // of apply and create
	// Want is the initial placement of a new queue, set by the control leader with Prepare. If it is no longer valid when
	// the entry is applied, it is ignored and a Place follows.
	Want []Spot `json:"want,omitempty"`
	// Expected is the resource version that the user has seen. nil skips the check; 0 means that the resource must not
	// exist.
	Expected *uint64 `json:"expected,omitempty"`
	// Drain is how long a deletion lets consumers drain; nil takes the spec's.
	Drain *Duration `json:"drain,omitempty"`
	// At is when it was asked for, in milliseconds since 1970; set by the node that proposes it.
	At int64 `json:"at"`
	// By is the name of the Client that asks for a queue or connector; see Status.SetBy. It needs MaintenanceVersion.
	By string `json:"by,omitempty"`
	// CutHistory allows a spec that keeps less history than the queue does. It needs cluster version 9.
	CutHistory bool `json:"cutHistory,omitzero"`
	// QueueDefaults is the spec of an apply or a create of that kind.
	QueueDefaults *QueueDefaultsSpec `json:"queueDefaults,omitempty"`
	// Defaults lets a queue take its defaults. With nil, its spec is exact.
	Defaults *TakeDefaults `json:"defaults,omitempty"`
	// Issuer is the spec of an apply or a create of that kind.
	Issuer *IssuerSpec `json:"issuer,omitempty"`
	// Quota is the spec of an apply or a create of that kind.
	Quota *QuotaSpec `json:"quota,omitempty"`
	// IgnoreQuotas creates a queue or an exchange also beyond its quotas, as a restore does. It also allows a delayed
	// exchange with a name above DelayedNameMax. It needs cluster version 10.
	IgnoreQuotas bool `json:"ignoreQuotas,omitzero"`
	// AbsentNodes names the nodes whose exclusive queues do not count against the quotas of a new queue. It needs cluster
	// version 11.
	AbsentNodes []string `json:"absentNodes,omitempty"`
	// Definition is the spec of an apply or a create of that kind.
	Definition *DefinitionSpec `json:"definition,omitempty"`
	// Revoked goes with the verb Remember. It needs cluster version 12.
	Revoked []Revocation `json:"revoked,omitempty"`
	// WantedReplicas is how many replicas a queue is meant to have; see ResolveReplicas and StateReplicas. With 0, an
	// existing queue wants as many as before. It needs cluster version 13.
	WantedReplicas int `json:"wantedReplicas,omitempty"`
	// Pool is the spec of an apply or a create of that kind.
	Pool *PoolSpec `json:"pool,omitempty"`
}

// kindRules has the rules for the mutations of a kind other than Queue, Connector and Node.
type kindRules struct {
	kind     Kind
	requires requirement
	hasSpec  func(*Mutation) bool
	// wrongSpec refuses a mutation of another kind that has this kind's spec.
	wrongSpec string
	// noDrain refuses a drain deadline. wrongShape refuses a change without this kind's spec alone, and a deletion with
	// any spec.
	noDrain, wrongShape string
	// validate checks the spec of an apply or a create, after the checks that all kinds share.
	validate func(*Mutation, refuseField) *Error
	// mutate applies a valid mutation that the cluster version allows. It is nil for a pool, whose record is a queue.
	mutate func(*State, *Mutation) Result
}

// refuseField returns the error for an invalid field of a mutation.
type refuseField = func(field, format string, args ...any) *Error

// check is the part of Mutation.validate that depends on the kind.
func (k *kindRules) check(m *Mutation, refuse refuseField) *Error {
	switch {
	case m.Drain != nil:
		return refuse("drain", "%s", k.noDrain)
	case m.Queue != nil || m.Connector != nil || m.Node != nil || k.hasSpec(m) == (m.Verb == Delete):
		return refuse("spec", "%s", k.wrongShape)
	case m.Verb == Delete:
		return nil
	}
	return k.validate(m, refuse)
}

var unplacedKinds = []kindRules{
	{
		kind: KindClient, requires: requirement{"clients need", OperationsVersion},
		hasSpec:    func(m *Mutation) bool { return m.Client != nil },
		wrongSpec:  "only a client has a client's spec",
		noDrain:    "a client is deleted at once, so it takes no drain deadline",
		wrongShape: "a change of a client carries a client's spec, and its deletion carries none",
		validate:   func(m *Mutation, _ refuseField) *Error { return ValidateClient(m.Name, *m.Client) },
		mutate:     (*State).mutateClient,
	},
	{
		kind: KindExchange, requires: requirement{"exchanges need", MaintenanceVersion},
		hasSpec:    func(m *Mutation) bool { return m.Exchange != nil },
		wrongSpec:  "only an exchange has an exchange's spec",
		noDrain:    "an exchange is deleted at once, so it takes no drain deadline",
		wrongShape: "a change of an exchange carries an exchange's spec, and its deletion carries none",
		validate:   func(m *Mutation, _ refuseField) *Error { return ValidateExchange(m.Name, *m.Exchange) },
		mutate:     (*State).mutateExchange,
	},
	{
		kind: KindQueueDefaults, requires: requirement{"defaults for queues need", feature.QueueDefaults},
		hasSpec:    func(m *Mutation) bool { return m.QueueDefaults != nil },
		wrongSpec:  "only a QueueDefaults has the spec of one",
		noDrain:    "defaults hold no messages and are deleted at once, so they take no drain deadline",
		wrongShape: "a change of defaults carries their spec, and their deletion carries none",
		validate:   func(m *Mutation, refuse refuseField) *Error { return m.QueueDefaults.validate(refuse) },
		mutate:     func(s *State, m *Mutation) Result { return s.defaults.mutate(m, &s.history) },
	},
	{
		kind: KindQuota, requires: requirement{"quotas need", feature.Quotas},
		hasSpec:    func(m *Mutation) bool { return m.Quota != nil },
		wrongSpec:  "only a quota has a quota's spec",
		noDrain:    "a quota holds no messages and is deleted at once, so it takes no drain deadline",
		wrongShape: "a change of a quota carries its spec, and its deletion carries none",
		validate:   func(m *Mutation, refuse refuseField) *Error { return m.Quota.validate(refuse) },
		mutate:     func(s *State, m *Mutation) Result { return s.quotas.mutate(m, &s.history) },
	},
	{
		kind: KindIssuer, requires: requirement{"issuers need", feature.Issuers},
		hasSpec:    func(m *Mutation) bool { return m.Issuer != nil },
		wrongSpec:  "only an issuer has an issuer's spec",
		noDrain:    "an issuer holds no messages and is deleted at once, so it takes no drain deadline",
		wrongShape: "a change of an issuer carries its spec, and its deletion carries none",
		validate:   (*Mutation).validateIssuer,
		mutate:     (*State).mutateIssuer,
	},
	{
		kind: KindDefinition, requires: requirement{"definitions need", feature.Definitions},
		hasSpec:    func(m *Mutation) bool { return m.Definition != nil },
		wrongSpec:  "only a definition has a definition's spec",
		noDrain:    "a definition holds no messages and is deleted at once, so it takes no drain deadline",
		wrongShape: "a change of a definition carries its spec, and its deletion carries none",
		validate:   func(m *Mutation, refuse refuseField) *Error { return m.Definition.validate(refuse) },
		mutate:     (*State).mutateDefinition,
	},
	{
		kind: KindPool, requires: requirement{"pools need", feature.Pools},
		hasSpec:    func(m *Mutation) bool { return m.Pool != nil },
		wrongSpec:  "only a pool has a pool's spec",
		noDrain:    "only a pool without queues is deleted, so it takes no drain deadline",
		wrongShape: "a change of a pool carries its spec, and its deletion carries none",
		validate:   (*Mutation).validatePool,
	},
}

// kindChoices names the kinds for a mutation that has none of them.
const kindChoices = "Client, Definition, Issuer, Pool, QueueDefaults, Quota, Queue, Exchange or Connector"

// unplacedRules returns the row of a kind in unplacedKinds, or nil.
func unplacedRules(kind Kind) *kindRules {
	return lists.Find(unplacedKinds, func(k *kindRules) bool { return k.kind == kind })
}

// Result is what a committed command did. The resources are copies; the caller owns them.
type Result struct {
	Queue     *Queue     // after the command, even if refused, or just before its removal; nil if there is none
	Connector *Connector // likewise
	Node      *Node      // likewise
	Client    *Client    // likewise; a removed one has the version of the entry that removed it
	Exchange  *Exchange  `json:",omitempty"` // as Client; of a Bind, its source
	Bindings  int        `json:",omitempty"` // that a Bind has added, removed or given another creator
	Changed   bool       // false if there was nothing to do
	Removed   bool       // this entry deleted the record
	Err       *Error     // refused; then nothing changed

	QueueDefaults *QueueDefaults `json:",omitempty"` // as Client
	Quota         *Quota         `json:",omitempty"` // as Client
	Issuer        *Issuer        `json:",omitempty"` // as Client
	Definition    *Definition    `json:",omitempty"` // as Client
	Pool          *Pool          `json:",omitempty"` // of the mutation of a pool; Queue then has its record

	// otherQueues is nil, or has the uids of the queues whose specs a change of routes has changed. It is a pointer, so
	// that a Result stays comparable.
	otherQueues *[]uint64
}

// Change is the creation, modification or deletion of one resource by a log entry. It holds the resource as it was
// after the entry, or just before its deletion. The resource is shared and must not be modified.
type Change struct {
	Version   uint64
	Event     Event
	Kind      Kind
	Name      string
	UID       uint64
	Queue     *Queue
	Connector *Connector
	Node      *Node
	Client    *Client
	Exchange  *Exchange
	// More says that the next change belongs to the same entry. A watch may resume from this version only after both.
	More bool

	QueueDefaults *QueueDefaults
	Quota         *Quota
	Issuer        *Issuer
	Definition    *Definition
	Pool          *Pool
}

// Reason is why a mutation was refused.
type Reason string

// The reasons.
const (
	Conflict Reason = "conflict"  // the expected version is stale
	Exists   Reason = "exists"    // create of a name that is taken
	NotFound Reason = "not_found" // no such resource
	Invalid  Reason = "invalid"   // the spec is invalid; Field says where
	Removing Reason = "deleting"  // the resource is being deleted and cannot change
	TooMany  Reason = "too_many"  // the registry is full
	Unsafe   Reason = "unsafe"    // the change would endanger availability or data
)

// Error is a refused mutation.
type Error struct {
	Reason  Reason
	Kind    Kind
	Name    string
	Field   string // of Invalid: the path of the field, as spec.replicas
	Message string
	Now     uint64 // of Conflict: the current version
	// Expected is, of Conflict, the version that the mutation expected.
	Expected uint64
}

func (e *Error) Error() string { return fmt.Sprintf("%s %q: %s", e.Kind, e.Name, e.Message) }

// meta returns the metadata of the result's resource, or nil.
func (r *Result) meta() *Metadata {
	switch {
	case r.Queue != nil:
		return &r.Queue.Metadata
	case r.Connector != nil:
		return &r.Connector.Metadata
	case r.Node != nil:
		return &r.Node.Metadata
	}
	return nil
}
