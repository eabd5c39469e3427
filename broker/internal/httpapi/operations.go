package httpapi

import (
	"context"
	"time"

	"weida/broker/control"
	"weida/internal/admin/status"
)

// Operations is what the routes need of a node beyond admin.Node. That interface is released and cannot grow, so each
// new operation is added here. All methods may be called from any goroutine. A queue is given by its uid, and an error
// is a *wire.Error.
type Operations interface {
	ReaderOperations
	// CatchUp waits until the node's registry has all that the control group's leader has. It returns false if that takes
	// too long.
	CatchUp(ctx context.Context) bool
	// Nodes returns the nodes of the registry. Unlike a copy of the registry, its cost does not depend on the queues.
	Nodes() []control.Node
	// GroupFacts returns the facts of this node and then of the others. Their Groups may be limited to that group.
	GroupFacts(ctx context.Context, group uint64) []status.Facts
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
	// Features returns the value of status.MemberList.Features. It waits briefly for a new cluster to raise its version.
	Features(ctx context.Context) []string
	// JoinSettings describes the cluster to a new node.
	JoinSettings() status.JoinSettings

	// ReadState calls f with the node's registry, which f must not change or keep. The node applies no entry meanwhile.
	ReadState(f func(*control.State))
	// Bind commits the command, as admin.Node's Mutate does, or tries it in a dry run.
	Bind(ctx context.Context, c control.Bind, dry bool) (control.Result, error)
	// Recover commits the command, as admin.Node's Mutate does.
	Recover(ctx context.Context, c control.Recover) (control.Result, error)
	// AwaitNodes waits briefly until the registry has the nodes of a new cluster.
	AwaitNodes(ctx context.Context) error
	// EndRestore commits the command in a restored cluster, and does nothing in any other.
	EndRestore(ctx context.Context, c control.EndRestore) (control.Result, error)
	// SetPlacement commits the command, as admin.Node's Mutate does.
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

	// The methods of admin.QueueUsers.
	Subscriptions(ctx context.Context, uid uint64, page status.UsersPage) (status.SubscriptionList, error)
	Producers(ctx context.Context, uid uint64, page status.UsersPage) (status.ProducerList, error)
	End(ctx context.Context, uid uint64, r status.EndRequest) ([]string, error)
}
