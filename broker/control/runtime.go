package control

// Runtime is what a Reconciler works on. The node implements it.
type Runtime interface {
	NodeRuntime
	LeaderRuntime
}

// NodeRuntime operates the replicas on this node.
//
// No method blocks. Slow work is started and then polled: done means that it is complete and flushed. Every method is
// idempotent, even across a crash at any moment. After an error the same call is repeated with a backoff. An error that
// wraps a *Trouble provides the reason that users see.
//
// The runtime calls Reconciler.Wake when work finishes, an error begins or ends, the leader changes, or a member comes
// or goes. The reconciler polls only while work is outstanding. Methods may call Wake and Applied on the calling
// reconciler, but not Step.
type NodeRuntime interface {
	// Ensure opens this node's replica of the queue, which is the row of Status.Placement with this node and disk.
	//
	//   - If the row is an Owner, the log runs without Raft. A Raft log whose only voter is this replica is converted
	//     (3→1): the owner's epoch starts above the last term, and learners are dropped.
	//   - Otherwise the log runs with Raft. An owner's log is stopped and converted (1→3): the group starts from a
	//     flushed snapshot at the last index, with the owner's epoch as its term and this replica as its only voter.
	//   - A new replica that is in Status.Founders starts with Genesis{1, 1, Founders}. Any other new replica starts
	//     with no members and catches up from the leader.
	//
	// The group's id is always Metadata.UID. A replica may be created only if its row is not Made and the queue is not
	// being deleted. Otherwise a missing replica is damage, and an error. If it can never serve again, the error wraps a
	// *Trouble with Lost.
	//
	// On the owner or leader, Ensure is done only once the spec's limits are in the log. Admission and delivery begin
	// when Ensure is called with an ObservedGeneration above 0, because the registry then knows where the messages are.
	// Admission stays closed while the queue is being deleted.
	Ensure(q Queue) (done bool, err error)
	// Group returns the state of the group as this node's open replica sees it. It is not called for an owner.
	Group(q Queue) (Group, error)
	// Reconfigure starts a joint consensus change to exactly these members in the group that this replica leads. Group
	// shows when it is done. It fails unless every new voter is a learner that has caught up. The members come from this
	// node's committed copy of the registry, and only if the configuration does not show that copy to be stale.
	Reconfigure(q Queue, members []Replica) error
	// Transfer starts a leadership transfer in the group that this replica leads.
	Transfer(q Queue, to Replica) error
	// SetAside closes a Lost replica and moves its files aside unchanged, so that a new replica can be created on this
	// node. If that was done before, even before a restart, the files in place belong to the new replica and must stay.
	SetAside(q Queue, r Replica) (done bool, err error)
	// StopAdmission makes the queue refuse messages with an error code, while delivery continues. It is called before
	// Ensure for a queue that is being deleted, so the group need not be open.
	StopAdmission(q Queue) (done bool, err error)
	// Drained returns the progress of draining. The group is open, and this node serves it.
	Drained(q Queue) (Drain, error)
	// Disconnect stops admission, ends every stream of the queue with an error code, and requeues unsettled messages. It
	// is done at once if the group is not open.
	Disconnect(q Queue) (done bool, left Drain, err error)
	// Destroy closes this node's replica and deletes its files; those of a Lost replica are set aside instead. It waits
	// for a running Ensure. It is done at once if the replica is not here. It is called only for a retired replica, or
	// after the queue's Status.Destroying is committed.
	Destroy(group uint64, r Replica) (done bool, err error)
	// Propose sends a command to the control leader. If it returns nil, exactly one of Reconciler.Applied and
	// Reconciler.Dropped follows. An error means that there will be no entry.
	Propose(c Command) error
}

// Group is what a replica knows of its group at one moment.
type Group struct {
	// Serves says that this replica leads and has applied the first entry of its term. The other fields are valid only
	// then.
	Serves bool
	// Members are those of the committed configuration, in any order. Changing says that a change is under way.
	Members  []Member
	Changing bool
}

// Member is one replica in a group's configuration.
type Member struct {
	Replica  uint64
	Number   uint64 // its node's
	Learner  bool
	CaughtUp bool // it responds, and was recently at the end of the log
	Held     bool // it is known to hold a part of the log
	Lags     bool // it has yet to catch up after an absence, or is behind; a transfer to it would hold up publishes
	Ails     bool // its disk is worse than the leader's, or just as slow
}

// LeaderRuntime gives the control leader access to the control group and the nodes. The rules of NodeRuntime apply.
type LeaderRuntime interface {
	// Reachable says whether a node can be reached; this one always can.
	Reachable(number uint64) bool
	// Sound reports whether a node's disk has free space and flushes in time, as far as this node knows.
	Sound(number uint64) bool
	// ControlGroup returns the state of the control group. A control log with an owner appears as a group of one.
	ControlGroup() (Group, error)
	// ReconfigureControl is Reconfigure for the control group. A control log with an owner becomes a group of one first.
	ReconfigureControl(members []Replica) error
}

// PoolRuntime operates the queues in this node's replicas of pools. The rules of NodeRuntime apply. Its Ensure,
// Group, StopAdmission, Drained and Disconnect also get such a queue, once it has joined a pool that this node leads.
// The runtime calls Reconciler.WakeAll when this node begins to lead a pool.
type PoolRuntime interface {
	// Leads reports whether this node's open replica of a pool is its leader or its owner.
	Leads(pool uint64) bool
	// IsClosed reports whether a queue has joined the pool, and this node does not need it now. Wake is called when it
	// does.
	IsClosed(pool, queue uint64) bool
	// Follow gives a queue its spec, if it is open in a pool that this node does not lead. It must not keep q.
	Follow(q *Queue)
	// Join makes a queue a member of the pool. version is that of the registry which q is from.
	Join(pool uint64, q Queue, version uint64) (done bool, err error)
	// Leave removes a queue from the pool for good, with its messages. It is called only after the queue's
	// Status.Destroying is committed.
	Leave(pool uint64, q Queue) (done bool, err error)
	// LeaveAll is Leave for the members that a registry with a version has deleted.
	LeaveAll(pool uint64, deleted func(uid uint64) bool, version uint64) (done bool, err error)
}

// ConnectorRuntime runs connectors on this node. The rules of NodeRuntime apply. Connectors store their own progress;
// it is never in the control log.
type ConnectorRuntime interface {
	// Start runs the connector, replacing one that runs under the same uid with another spec.
	Start(c Connector) (running bool, err error)
	// Stop stops the connector. It is done at once if the connector does not run.
	Stop(uid uint64) (done bool, err error)
}

// Drain is the progress of draining a queue, in messages.
type Drain struct {
	Settled   uint64 // removed, except by a purge, since admission stopped or the node started
	Unsettled uint64 // with a consumer now
	Requeued  uint64 // put back by Disconnect
	Left      uint64 // in the queue, Unsettled included; 0 is empty
	Paused    bool   // an operator has stopped the deliveries
}

// Trouble is a Runtime error with the one-word reason for a condition, such as DiskFull.
type Trouble struct {
	Reason  string
	Message string // what happened, what it means for the data, what to do
	// Lost says that this replica can never be opened again. In a replicated queue another one replaces it.
	Lost bool
}

func (t *Trouble) Error() string { return t.Message }
