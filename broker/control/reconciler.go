package control

import "weida/broker/control/placement"

// Options configure a reconciler. Node and Disk are required.
type Options struct {
	Node        string // the node's fingerprint
	Name        string // the name under which the first node of a cluster registers; optional
	Disk        string // id of the data directory's disk
	Zone        string // see NodeStatus.Zone
	Incarnation uint64 // counts the starts of the node on that disk; none if 0
	Nonce       string // drawn for that start; none if empty
	// Follows reports whether this start descends from the start of the same disk with that incarnation and nonce. nil
	// means always.
	Follows func(incarnation uint64, nonce string) bool
	// Founded says that the first nodes of the registry come from a Found entry. Otherwise this node registers itself as
	// the first node of an empty registry.
	Founded bool
	Address string // host:port of the messaging port, as others reach it; none if empty
	Admin   string // host:port of the admin port; none if empty
	// AddressFor is used if Address is empty. It returns the address to register in place of the registered one, or ""
	// to keep that. It must not block, and may be nil.
	AddressFor func(registered string) string

	Connectors ConnectorRuntime // runs connectors; none if nil: they stay pending
	Pools      PoolRuntime      // runs the queues of pools; none if nil: they stay pending
	// NoConnectorDir says that the node has no directory for connectors. File connectors then stay pending.
	NoConnectorDir bool
	// LeaderStays is called on the control leader when a drained node keeps leading a queue because all of the queue's
	// nodes are drained. It is called once per node, and must not block. It may be nil.
	LeaderStays func(queue, node string)
	// Expired is called on the control leader when it has deleted an exclusive queue. It must not block, and may be nil.
	Expired func(queue, why string)
	// Repairs is called on the control leader when a node's replicas become due for a repair, and with 0 when it has none
	// left. It must not block, and may be nil.
	Repairs func(node string, replicas int)
	// DrainClients is called on the control leader for a reachable node that is being removed, once its replicas and
	// connectors have moved. The node keeps its membership and its exclusive queues until a call returns true. It must
	// not block, and may be nil.
	DrainClients func(node uint64) (done bool)
	// Postponed reports whether the node keeps its replica of a queue closed until it is needed. The reconciler then
	// leaves the queue alone until Wake is called. wanted says that a change waits for the replica. It must not block,
	// and may be nil.
	Postponed func(uid uint64, wanted bool) bool
	// Usage is called on the control leader before it plans moves. It returns a recent report of the nodes, or nil while
	// they are being asked. It must not block. If it is nil, every queue counts as empty.
	Usage func() *placement.Usage
	// AgreedTime returns a time of day that has passed even if one node's clock is wrong, in milliseconds since 1970.
	// peers is the number of other clocks that it rests on; without any, it is not used. If AgreedTime is nil, the time of
	// Step tells how much is left of a drain that began before Load.
	AgreedTime func() (ms int64, peers int)

	BackoffMin int64 // milliseconds before the first retry; 100 if 0
	BackoffMax int64 // longest wait between retries, in milliseconds; 30,000 if 0
	Poll       int64 // milliseconds between checks of work in progress, unless Wake is called; 1,000 if 0
	Patience   int64 // milliseconds that a replica may be absent before its queue is degraded; 10,000 if 0
	StepMax    int   // resources worked on in one step; 256 if 0
}

// Reconciler brings the cluster in line with the registry and reports the resulting status. It combines a
// NodeReconciler with a LeaderReconciler, which exists only while this node leads the control group. One goroutine at a
// time may use it and its State.
//
// Call Load once, Applied after every entry of the control log, and Dropped for each proposal that got no entry. Call
// Lead and Follow when this node gains and loses the control leadership. Call Step after any of these or Wake, and when
// the wait that Step returned is over. The State passed to Step must be committed and flushed on this node, so that a
// change on disk cannot outlive the entry that caused it.
//
// A runtime error becomes a condition, and is retried with a bounded backoff. Three cases are left to an operator, who
// resolves them with Recover or a Refounding: an owner whose disk is gone, a group without a majority of its disks, and
// a group that has lost its only incoming voter during the joint configuration.
type Reconciler struct {
	rt     Runtime
	o      Options
	node   *NodeReconciler
	leader *LeaderReconciler // nil while another node leads
}

// NewReconciler returns a reconciler with no tasks. Call Load next.
func NewReconciler(rt Runtime, o Options) *Reconciler {
	node := NewNodeReconciler(rt, o)
	node.reachable = rt.Reachable
	return &Reconciler{rt: rt, o: o, node: node}
}

// Load schedules every resource. Call it after the log is replayed, and after a snapshot replaces the state.
func (r *Reconciler) Load(s *State) {
	r.node.Load(s)
	if r.leader != nil {
		r.leader.Load(s)
	}
}

// Lead reports that this node has become the control leader. Call Dropped first for its earlier proposals that got no
// entry.
func (r *Reconciler) Lead(s *State) {
	if r.leader == nil {
		r.leader = NewLeaderReconciler(r.rt, r.o)
		r.leader.drains = r.node.drains
		r.leader.Load(s)
	}
}

// Follow says that this node does not lead the control group.
func (r *Reconciler) Follow() { r.leader = nil }

// Prepare calls State.Prepare if this node leads the control group, and otherwise clears m.Want.
func (r *Reconciler) Prepare(m *Mutation, s *State, coming [][]Spot) {
	if m.Want = nil; r.leader != nil {
		s.Prepare(m, r.leader.suitable, coming)
	}
}

// Applied must be called with every applied command and its result, whoever proposed it.
func (r *Reconciler) Applied(c Command, res Result) {
	r.node.Applied(c, res)
	if r.leader != nil {
		r.leader.Applied(c, res)
	}
}

// Dropped reports that a proposal will not be applied. It is repeated after a backoff if it is still needed.
func (r *Reconciler) Dropped(c Command) {
	r.node.Dropped(c)
	if r.leader != nil {
		r.leader.Dropped(c)
	}
}

// Wake reports that a resource needs attention: work on it has finished, an error has begun or ended, or its leader has
// changed. Unknown uids are harmless.
func (r *Reconciler) Wake(uid uint64) {
	r.node.Wake(uid)
	if r.leader != nil {
		r.leader.Wake(uid)
	}
}

// WakeAll wakes every resource that may depend on a node. Call it when a node becomes reachable or unreachable. It
// leaves out the queues that are placed as they should be and have no open replica here.
func (r *Reconciler) WakeAll() {
	r.node.WakeAll()
	if r.leader != nil {
		r.leader.WakeAll()
	}
}

// Step works on the tasks that are ready at the time now, in milliseconds since 1970. That time must not follow the
// steps of a wall clock. Step returns the milliseconds until it should be called again: 0 if more is ready, or Idle if
// nothing is outstanding.
func (r *Reconciler) Step(now int64, s *State) (wait int64) {
	wait = r.node.Step(now, s)
	if r.leader == nil {
		return wait
	}
	lead := r.leader.Step(now, s)
	if wait == Idle || lead != Idle && lead < wait {
		return lead
	}
	return wait
}
