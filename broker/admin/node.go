package admin

import (
	"context"
	"iter"

	"weida/broker/api/status"
	"weida/broker/control"
)

// Node is the state of a node that all routes share. Operations implements it, and tests of the routes replace it. What
// only one route needs does not belong here.
//
// Any goroutine may call the methods, and only those with a context wait. A queue is given by its uid.
type Node interface {
	Registry
	Reporter
}

// Registry reads and changes a node's copy of the registry. An error is a *wire.Error.
type Registry interface {
	// ReadState calls f with the node's registry, which f must not change or keep. The node applies no entry meanwhile.
	ReadState(f func(*control.State))
	// Registry is the committed registry as of now.
	Registry() status.Registry
	// RegistryOfName suffices to show the queue or the exchange with a name. Its cost does not depend on the others.
	// The name "" selects none.
	RegistryOfName(name string) status.Registry
	// Nodes returns the nodes of the registry. Unlike a copy of the registry, its cost does not depend on the queues.
	Nodes() []control.Node
	// Changes returns the changes after a version, as control.State.Changes does.
	Changes(after uint64, most int) status.Changes
	// Moved is closed when the registry may have changed after the call.
	Moved() <-chan struct{}
	// Done is closed when the node takes no more work.
	Done() <-chan struct{}
	// CatchUp waits until the node's registry has all that the control group's leader has. It returns false if that takes
	// too long.
	CatchUp(ctx context.Context) bool
	// AwaitNodes waits briefly until the registry has the nodes of a new cluster.
	AwaitNodes(ctx context.Context) error

	// Mutate proposes a mutation and waits for its entry. A refusal is in the result; an error is a
	// *wire.Error: not done (stopping, read only, disk full), or indeterminate.
	Mutate(ctx context.Context, m control.Mutation) (control.Result, error)
	// Try is the result that a mutation would have as of now; nothing is proposed.
	Try(m control.Mutation) control.Result
	// Commit is Mutate for any other command.
	Commit(ctx context.Context, c control.Command) (control.Result, error)
	// Bind commits the command, as Mutate does, or tries it in a dry run.
	Bind(ctx context.Context, c control.Bind, dry bool) (control.Result, error)
	// EndRestore commits the command in a restored cluster, and does nothing in any other.
	EndRestore(ctx context.Context, c control.EndRestore) (control.Result, error)
	// SetPlacement commits the command, as Mutate does.
	SetPlacement(ctx context.Context, c control.SetPlacement) (control.Result, error)
	// Transfer moves a group's leadership to another node. If the leader is not on this node, the request is forwarded
	// unless stay is set. It returns the errors of raftstore.Group's Reconfigure, or a *wire.Error.
	Transfer(ctx context.Context, group, to uint64, stay bool) error
}

// Reporter reports on a node and on its cluster.
type Reporter interface {
	// Live is what this node knows of a queue's run time, by uid; false if it does not serve it.
	Live(uid uint64) (status.Live, bool)
	// Served yields Live for each queue that the node serves, once and in no order. Live.Leader may be left out.
	Served() iter.Seq2[uint64, status.Live]
	// Flows returns what has passed through queues while this node served them, since its start.
	Flows() status.Flows
	// Health returns the problems that the node sees in itself.
	Health() status.Health
	// OwnHealth is Health without the problems of queues.
	OwnHealth() status.Health
	// Waiting returns facts with only the time, and the groups that have proposals waiting.
	Waiting() status.Facts
	// Counters are the node's counters since it started.
	Counters() status.Counters
	// Connectors returns the connectors that the node runs, in order of uid.
	Connectors() []status.ConnectorActivity
	// Local is what this node knows of its groups. It reports most dormant replicas briefly.
	Local() status.Facts
	// LocalInFull is Local with all replicas in Groups.
	LocalInFull() status.Facts
	// Others asks the other nodes for their facts. For a node that does not answer before ctx ends, Facts.Why says so.
	Others(ctx context.Context) []status.Facts
	// GroupFacts returns the facts of this node and then of the others. Their Groups may be limited to that group.
	GroupFacts(ctx context.Context, group uint64) []status.Facts
	// QueueFacts is GroupFacts for one or more queues.
	QueueFacts(ctx context.Context, uids []uint64) []status.Facts
}
