package control

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/internal/varint"
)

// State is the registry. It depends only on the entries of the control log. The zero value is empty. It is not safe
// for concurrent use.
//
// It is made of parts. A part owns its fields, and gets the other parts that it needs as arguments. State itself
// dispatches the commands, and keeps the rules that span most parts: a resource's life, setters and dead-letter routes.
//
// The registry is the state machine of group 1, which the same code creates, recovers and inspects as a queue's group.
// Its first entry is empty, so that no resource gets the id 1. A resource's id and version are indexes of entries. A
// node therefore proposes one change at a time, and the next after that one is flushed.
type State struct {
	version        uint64 // index of the last entry applied
	clusterVersion uint32 // of the highest Raise; 0 before the first
	fromVersion7   bool   // see deliverycount.go
	upgradedTo9    bool   // see upgraded.go
	version11At    uint64 // see upgraded.go
	delayQueuesAt  uint64 // likewise
	restoreEnded   bool   // see restore.go

	lostEntries lostEntries

	cluster    Cluster
	nodes      nodeTable
	clients    ClientTable
	queues     queueTable
	connectors connectorTable
	exchanges  exchangeTable
	placements placementTable
	defaults   defaultsTable
	quotas     quotaTable
	issuers    issuerTable
	notes      []noteRow // sorted
	revoked    revocationTable

	definitions definitionTable

	declared map[uint64]QueueSpec // by uid, of the queues that have a policy; see policystate.go

	otherSetters map[uint64][]string // by the uid of a queue or a connector; see othersetters.go

	// These are derived, and not in snapshots.
	names       map[uint64]named // every queue, connector and node by uid
	ordered     []*Queue         // all queues, in order of uid
	index       index
	usage       quotaUsage
	deadLetters deadLetterIndex
	policies    policySet
	history     history

	isTrial bool // see try.go
}

type named struct {
	kind Kind
	name string
}

// NewState returns an empty registry.
func NewState() *State { return new(State) }

// Version is the index of the last entry applied, 0 before the first.
func (s *State) Version() uint64 { return s.version }

// Queue returns a copy of the queue of that name. That of a pooled queue has the placement of its pool. The record of a
// pool is not found by name.
func (s *State) Queue(name string) (Queue, bool) {
	q := s.queues[name]
	if q == nil || q.Spec.IsPool {
		return Queue{}, false
	}
	return s.located(q), true
}

// Connector returns a copy of the connector of that name.
func (s *State) Connector(name string) (Connector, bool) {
	c := s.connectors[name]
	if c == nil {
		return Connector{}, false
	}
	return c.clone(), true
}

// Unmade reports whether a queue has a replica with that id that is not marked Made. It copies nothing.
func (s *State) Unmade(uid, replica uint64) bool {
	q := s.objectOf(uid).queue
	return q != nil && slices.ContainsFunc(q.Status.Placement, func(p Replica) bool {
		return p.Replica == replica && !p.Made
	})
}

// QueueOf is Queue by uid. It also finds the record of a pool.
func (s *State) QueueOf(uid uint64) (Queue, bool) {
	if q := s.findUID(KindQueue, uid).queue; q != nil {
		return s.located(q), true
	}
	return Queue{}, false
}

// QueueVersion returns the resource version of the queue with a uid, or 0 if there is none.
func (s *State) QueueVersion(uid uint64) uint64 {
	if q := s.objectOf(uid).queue; q != nil {
		return q.Metadata.ResourceVersion
	}
	return 0
}

// QueueName returns the name of the queue with a uid, or "" if there is none.
func (s *State) QueueName(uid uint64) string {
	if n := s.names[uid]; n.kind == KindQueue {
		return n.name
	}
	return ""
}

// Queues is AllQueues without those of delayed exchanges, and without the records of pools.
func (s *State) Queues() []Queue {
	return s.QueuesWhere(func(q *Queue) bool { return !q.Spec.Delays && !q.Spec.IsPool })
}

// AllQueues returns copies of all queues in order of name.
func (s *State) AllQueues() []Queue { return s.QueuesWhere(func(*Queue) bool { return true }) }

// QueuesWhere returns copies of the queues that match, in order of name. matches must not change or keep a queue.
func (s *State) QueuesWhere(matches func(*Queue) bool) []Queue {
	var found []*Queue
	for _, q := range s.ordered {
		if matches(q) {
			found = append(found, q)
		}
	}
	return copiesByName(found)
}

func copiesByName(found []*Queue) []Queue {
	sortByName(found)
	list := make([]Queue, len(found))
	for i, q := range found {
		list[i] = q.clone()
	}
	return list
}

// Connectors returns copies of all connectors in order of name.
func (s *State) Connectors() []Connector {
	list := make([]Connector, 0, len(s.connectors))
	for _, c := range s.connectors {
		list = append(list, c.clone())
	}
	slices.SortFunc(list, func(a, b Connector) int { return strings.Compare(a.Metadata.Name, b.Metadata.Name) })
	return list
}

// Apply applies the command of the log entry at index, which must be above Version. A refusal is in the result, and
// still advances the version. Apply does not retain c.
func (s *State) Apply(index uint64, c Command) Result {
	c.one()
	if index <= s.version {
		panic(fmt.Sprintf("bug: control: entry %d applied after %d", index, s.version))
	}
	s.version, s.history.index = index, index
	nodes, replicas := s.sizes(c)
	res := s.apply(c)
	s.growQueues(c, nodes, replicas, &res)
	s.endEntry()
	return res
}

func (s *State) apply(c Command) Result {
	nodes, h := &s.nodes, &s.history
	if res, ok := s.cluster.apply(c, nodes, h); ok {
		return res
	}
	switch {
	case c.Mutation != nil:
		return s.mutate(c.Mutation, c.rules())
	case c.Observe != nil:
		return s.observe(c.Observe, c.rules())
	case c.EndRestore != nil:
		return s.endRestore(c.EndRestore)
	case c.CopyNote != nil:
		return s.note(c.CopyNote)
	case c.Owners != nil:
		return s.setOwners(c.Owners)
	case c.Found != nil:
		return s.found(c.Found)
	case c.Register != nil:
		return s.register(c.Register)
	case c.Place != nil:
		return s.placements.place(c.Place, s.findUID(c.Place.Kind, c.Place.UID), nodes, h, s.placesOnJoining())
	case c.Reached != nil:
		return s.placements.reached(c.Reached, s.findUID(c.Reached.Kind, c.Reached.UID), nodes, h)
	case c.Stuck != nil:
		return s.stuck(c.Stuck)
	case c.Gone != nil:
		return s.gone(c.Gone)
	case c.Lost != nil:
		return s.placements.lost(c.Lost, s.findUID(KindQueue, c.Lost.UID), nodes, h)
	case c.Recover != nil:
		return s.placements.recover(c.Recover, s.findUID(KindQueue, c.Recover.UID), nodes, h)
	case c.Bind != nil:
		if err := cmp.Or(c.Bind.Validate(), c.Bind.CheckVersion(s.ClusterVersion())); err != nil {
			return Result{Err: err}
		}
		if err := s.admitBindingsToQuotas(c.Bind); err != nil {
			return Result{Err: err}
		}
		bind, replaced := s.withReplacedBindings(c.Bind)
		res := s.exchanges.bind(bind, s.limits().Bindings, s.queues, &s.clients, h)
		if res.Changed && replaced != nil {
			res.Exchange = s.exchanges.bind(replaced, s.limits().Bindings, s.queues, &s.clients, h).Exchange
		}
		if res.Changed && !c.Bind.Remove {
			s.reviewDefaultRoutes(s.behind(c.Bind.Bindings), &res)
		}
		return res
	case c.SetPlacement != nil:
		return s.placements.setPolicy(c.SetPlacement, s.ClusterVersion())
	case c.Raise != nil:
		return s.raise(c.Raise)
	default:
		return s.remove(c.Remove, c.rules())
	}
}

// object points into a resource of any kind. The zero value means none. status is nil for a node.
type object struct {
	meta      *Metadata
	status    *Status
	queue     *Queue
	connector *Connector
	node      *Node
}

func (o object) kind() Kind {
	switch {
	case o.queue != nil:
		return KindQueue
	case o.connector != nil:
		return KindConnector
	}
	return KindNode
}

func (q *Queue) object() object {
	if q == nil {
		return object{}
	}
	return object{meta: &q.Metadata, status: &q.Status, queue: q}
}

func (c *Connector) object() object {
	if c == nil {
		return object{}
	}
	return object{meta: &c.Metadata, status: &c.Status, connector: c}
}

func (n *Node) object() object {
	if n == nil {
		return object{}
	}
	return object{meta: &n.Metadata, node: n}
}

// put adds a resource to the registry.
func (s *State) put(o object) {
	insert(&s.names, o.meta.UID, named{o.kind(), o.meta.Name})
	switch {
	case o.queue != nil:
		insert(&s.queues, o.meta.Name, o.queue)
		s.ordered = append(s.ordered, o.queue) // a new queue has the highest uid, and a decoder sorts the list
		s.deadLetters.add(o.queue)
	case o.connector != nil:
		insert(&s.connectors, o.meta.Name, o.connector)
	default:
		s.nodes.put(o.node)
	}
}

// inOrder returns shallow copies of a table's resources in order of name.
func inOrder[R any](table map[string]*R) []R {
	list := make([]R, 0, len(table))
	for _, name := range slices.Sorted(maps.Keys(table)) {
		list = append(list, *table[name])
	}
	return list
}

// insert sets a key in a map that may be nil.
func insert[M ~map[K]V, K comparable, V any](m *M, key K, value V) {
	if *m == nil {
		*m = make(M)
	}
	(*m)[key] = value
}

// find returns the resource of that name; its meta is nil if there is none.
func (s *State) find(k Kind, name string) object {
	switch k {
	case KindQueue:
		return s.queues[name].object()
	case KindConnector:
		return s.connectors[name].object()
	case KindNode:
		return s.nodes.byName[name].object()
	default:
		return object{}
	}
}

// objectOf returns the resource with that uid, of any kind; its meta is nil if there is none.
func (s *State) objectOf(uid uint64) object {
	n, ok := s.names[uid]
	if !ok {
		return object{}
	}
	return s.find(n.kind, n.name)
}

func (s *State) findUID(k Kind, uid uint64) object {
	if n, ok := s.names[uid]; ok && n.kind == k {
		return s.find(k, n.name)
	}
	return object{}
}

// result returns the Result of a command on o, with a copy of the resource.
func (o object) result(changed bool, err *Error) Result {
	r := Result{Changed: changed, Err: err}
	if o.queue != nil {
		q := o.queue.clone()
		r.Queue = &q
	}
	if o.connector != nil {
		c := o.connector.clone()
		r.Connector = &c
	}
	if o.node != nil {
		n := o.node.clone()
		r.Node = &n
	}
	return r
}

func sameQueueSpec(a, b *QueueSpec) bool {
	return bytes.Equal(a.Delivery.append(appendQueueSpec(nil, a)), b.Delivery.append(appendQueueSpec(nil, b))) &&
		queueFields.same(a, b)
}

func sameConnectorSpec(a, b *ConnectorSpec) bool {
	return bytes.Equal(appendConnectorSpec(nil, a), appendConnectorSpec(nil, b)) && connectorFields.same(a, b)
}

func sameStatus(a, b *Status) bool {
	return string(appendStatus(nil, a)) == string(appendStatus(nil, b))
}

// sameFindings compares what an Observe would write.
func sameFindings(a, b *Status) bool {
	return string(appendFindings(nil, a)) == string(appendFindings(nil, b))
}

func (s Status) clone() Status {
	s.Placement, s.Conditions = cloneList(s.Placement), cloneList(s.Conditions)
	s.Founders, s.Defaults = cloneList(s.Founders), s.Defaults.clone()
	return s
}

func (q *Queue) clone() Queue {
	c := *q
	c.Spec.Placement.Nodes = cloneList(q.Spec.Placement.Nodes)
	c.Status = q.Status.clone()
	return c
}

func (c *Connector) clone() Connector {
	d := *c
	d.Spec.Policy = maps.Clone(c.Spec.Policy)
	d.Status = c.Status.clone()
	return d
}

// queueTable holds the queues by name.
type queueTable map[string]*Queue

func compareUIDs(a, b *Queue) int { return cmp.Compare(a.Metadata.UID, b.Metadata.UID) }

func sortByName(list []*Queue) {
	slices.SortFunc(list, func(a, b *Queue) int { return strings.Compare(a.Metadata.Name, b.Metadata.Name) })
}

// queueSpecs yields each queue's encoded uid and its spec, in order of uid. The next queue overwrites the bytes.
func (s *State) queueSpecs(yield func([]byte, *QueueSpec) bool) {
	var key []byte
	for _, q := range s.ordered {
		key = varint.Append(key[:0], q.Metadata.UID)
		if !yield(key, &q.Spec) {
			return
		}
	}
}

// connectorTable holds the connectors by name.
type connectorTable map[string]*Connector

// specs yields each connector's encoded uid and its spec, in order of name.
func (t connectorTable) specs(yield func([]byte, *ConnectorSpec) bool) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if !yield(varint.Append(nil, t[name].Metadata.UID), &t[name].Spec) {
			return
		}
	}
}
