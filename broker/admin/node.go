package admin

import (
	"context"
	"iter"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
)

// Node is what the handlers need of a broker node. All methods may be called from any goroutine; only those with a
// context wait. A queue is given by its uid, and an error is a *wire.Error.
type Node interface {
	httpapi.ReaderOperations

	// Mutate proposes a mutation and waits for its entry. A refusal is in the result; an error is a
	// *wire.Error: not done (stopping, read only, disk full), or indeterminate.
	Mutate(ctx context.Context, m control.Mutation) (control.Result, error)
	// Try is the result that a mutation would have as of now; nothing is proposed.
	Try(m control.Mutation) control.Result
	// Registry is the committed registry as of now.
	Registry() status.Registry
	// EmptyQueues returns those of some queues that are dormant and as described. It opens no replica.
	EmptyQueues(ctx context.Context, queues []status.EmptyQueue) []status.EmptyQueue
	// RegistryOfName suffices to show the queue or the exchange with a name. Its cost does not depend on the others.
	// The name "" selects none.
	RegistryOfName(name string) status.Registry
	// Changes returns the changes after a version, as control.State.Changes does.
	Changes(after uint64, most int) status.Changes
	// Moved is closed when the registry may have changed after the call.
	Moved() <-chan struct{}
	// Done is closed when the node takes no more work.
	Done() <-chan struct{}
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
	// Local is what this node knows of its groups. It reports most dormant replicas briefly.
	Local() status.Facts
	// LocalInFull is Local with all replicas in Groups.
	LocalInFull() status.Facts
	// Others asks the other nodes for their facts. For a node that does not answer before ctx ends, Facts.Why says so.
	Others(ctx context.Context) []status.Facts
	// Transfer moves a group's leadership to another node. If the leader is not on this node, the request is forwarded
	// unless stay is set. It returns the errors of raftstore.Group's Reconfigure, or a *wire.Error.
	Transfer(ctx context.Context, group, to uint64, stay bool) error

	// CatchUp waits until the node's registry has all that the control group's leader has. It returns false if that takes
	// too long.
	CatchUp(ctx context.Context) bool
	// Nodes returns the nodes of the registry. Unlike a copy of the registry, its cost does not depend on the queues.
	Nodes() []control.Node
	// GroupFacts returns the facts of this node and then of the others. Their Groups may be limited to that group.
	GroupFacts(ctx context.Context, group uint64) []status.Facts
	// QueueFacts is GroupFacts for one or more queues.
	QueueFacts(ctx context.Context, uids []uint64) []status.Facts
	// Connectors returns the connectors that the node runs, in order of uid.
	Connectors() []status.ConnectorActivity
	// HTTPS returns the https port of each of the members. With fresh, it asks those too that have answered before.
	HTTPS(ctx context.Context, members []control.Node, fresh bool) []status.HTTPSNode
	// AMQP asks every member for its AMQP connections or consumers.
	AMQP(ctx context.Context, q status.AMQPQuery) []status.AMQPAnswer
	// ClientUses asks every member what a client with limits uses of it. The name "" asks for all such clients.
	ClientUses(ctx context.Context, client string) status.ClientUseList
	// OwnClientUses returns what those clients use of this node.
	OwnClientUses() []status.ClientUse
	// Activity asks every member for the recent load of some queues, and adds that up.
	Activity(ctx context.Context, q status.ActivityQuery) status.Activity
	// JoinSettings describes the cluster to a new node.
	JoinSettings() status.JoinSettings

	// ReadState calls f with the node's registry, which f must not change or keep. The node applies no entry meanwhile.
	ReadState(f func(*control.State))
	// Bind commits the command, as Mutate does, or tries it in a dry run.
	Bind(ctx context.Context, c control.Bind, dry bool) (control.Result, error)
	// Recover commits the command, as Mutate does.
	Recover(ctx context.Context, c control.Recover) (control.Result, error)
	// AwaitNodes waits briefly until the registry has the nodes of a new cluster.
	AwaitNodes(ctx context.Context) error
	// EndRestore commits the command in a restored cluster, and does nothing in any other.
	EndRestore(ctx context.Context, c control.EndRestore) (control.Result, error)
	// SetPlacement commits the command, as Mutate does.
	SetPlacement(ctx context.Context, c control.SetPlacement) (control.Result, error)
	// KeepLeader records an operator's choice of the node that leads a queue already. It returns false if there is
	// nothing to record.
	KeepLeader(ctx context.Context, uid, node uint64) (bool, error)
	// AcknowledgeLoss acknowledges a queue's data-loss events up to a term. It returns the events as they were before,
	// or nil if there are none.
	AcknowledgeLoss(ctx context.Context, uid, term uint64, dry bool) (*status.DataLoss, error)
	// HoldMoves keeps a queue's dead letters in it for a time, or ends the hold with that id if the time is 0. It returns
	// how many messages have left the queue by a move.
	HoldMoves(ctx context.Context, uid, id uint64, d time.Duration) (moved uint64, _ error)
	// Redrive works for a few seconds at most, unless one message takes longer. After an error, the response says what
	// was done before it.
	Redrive(ctx context.Context, r status.Redrive) (status.RedriveResponse, error)
	// Backlog asks a queue's leader why it has messages, and who holds them.
	Backlog(ctx context.Context, uid uint64, q status.BacklogQuery) (status.Backlog, error)
	// MessageGroups asks a queue's leader for some of its message groups.
	MessageGroups(ctx context.Context, uid uint64, q status.MessageGroupsQuery) (status.MessageGroupList, error)

	// Pause pauses or resumes a queue.
	Pause(ctx context.Context, uid uint64, r status.PauseRequest) (status.PauseResponse, error)
	// CloseConsumer ends a consumer of a queue, and returns its messages without using an attempt.
	CloseConsumer(ctx context.Context, uid uint64, r status.CloseConsumerRequest, dry bool) (status.CloseResponse, error)
	// CloseConnection does the same for an AMQP connection.
	CloseConnection(ctx context.Context, c status.AMQPConnection, reason string, dry bool) (status.CloseResponse, error)
	// Search asks a queue's leader for one part of a search.
	Search(ctx context.Context, uid uint64, q status.SearchQuery) (status.SearchResult, error)
	// TakeSelection removes or moves messages. After an error, the response says what was done before it.
	TakeSelection(ctx context.Context, uid uint64, r status.SelectionRequest) (status.SelectionResponse, error)

	// Subscriptions and Producers list the users of a queue, whichever node leads it.
	Subscriptions(ctx context.Context, uid uint64, page status.UsersPage) (status.SubscriptionList, error)
	Producers(ctx context.Context, uid uint64, page status.UsersPage) (status.ProducerList, error)
	// End returns the ids that it has ended, in order. After wire.MutationIndeterminate, any of them may have ended.
	End(ctx context.Context, uid uint64, r status.EndRequest) ([]string, error)
}
