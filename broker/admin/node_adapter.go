package admin

import (
	"context"
	"net/http"
	"time"

	"weida/broker/control"
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/status"
)

// fullNode is a Node with all the operations that the routes need.
type fullNode interface {
	Node
	httpapi.Operations
}

// complete returns n if it has all operations, as the broker's node does. Otherwise it returns an adapter.
func complete(n Node, stalls *status.Stalls) fullNode {
	if full, ok := n.(fullNode); ok {
		return full
	}
	return partialNode{n, stalls}
}

// partialNode adapts a Node of another module, which may have any of the operations. It replaces or refuses the others.
// A later operation needs no type assertion, because no released Node has it.
type partialNode struct {
	Node
	stalls *status.Stalls
}

func (p partialNode) CatchUp(ctx context.Context) bool {
	n, ok := p.Node.(interface{ CatchUp(context.Context) bool })
	return !ok || n.CatchUp(ctx)
}

func (partialNode) AwaitNodes(context.Context) error { return nil }

func (partialNode) Features(context.Context) []string { return nil }

func (partialNode) AMQP(context.Context, status.AMQPQuery) []status.AMQPAnswer { return nil }

func (p partialNode) Nodes() []control.Node { return p.Registry().Nodes }

func (p partialNode) GroupFacts(ctx context.Context, group uint64) []Facts {
	if n, ok := p.Node.(interface {
		GroupFacts(context.Context, uint64) []Facts
	}); ok {
		return n.GroupFacts(ctx, group)
	}
	local := p.Local()
	p.stalls.Note(&local)
	return append([]Facts{local}, p.Others(ctx)...)
}

func (p partialNode) Connectors() []ConnectorActivity {
	if n, ok := p.Node.(interface{ Connectors() []ConnectorActivity }); ok {
		return n.Connectors()
	}
	return nil
}

func (partialNode) HTTPS(_ context.Context, members []control.Node, _ bool) []status.HTTPSNode {
	list := make([]status.HTTPSNode, len(members))
	for i := range members {
		list[i].Name = members[i].Metadata.Name
	}
	return list
}

func (p partialNode) JoinSettings() JoinSettings {
	if n, ok := p.Node.(Joinable); ok {
		return n.JoinSettings()
	}
	return JoinSettings{Trust: []TrustedKey{}}
}

func (partialNode) ReadState(f func(*control.State)) { f(control.NewState()) }

func (partialNode) Bind(context.Context, control.Bind, bool) (control.Result, error) {
	return control.Result{}, notImplemented(wire.BadRequest, "has no exchanges")
}

func (partialNode) EndRestore(context.Context, control.EndRestore) (control.Result, error) {
	return control.Result{}, nil
}

func (partialNode) SetPlacement(context.Context, control.SetPlacement) (control.Result, error) {
	return control.Result{}, notImplemented(wire.BadRequest, "cannot move replicas")
}

func (partialNode) KeepLeader(context.Context, uint64, uint64) (bool, error) { return false, nil }

func (p partialNode) Recover(ctx context.Context, c control.Recover) (control.Result, error) {
	if n, ok := p.Node.(Recoverer); ok {
		return n.Recover(ctx, c)
	}
	return control.Result{}, httpapi.Bad("this node cannot recover queues")
}

func (partialNode) HoldMoves(context.Context, uint64, uint64, time.Duration) (uint64, error) {
	return 0, notImplemented(wire.BadRequest, "cannot hold dead letters")
}

func (p partialNode) AcknowledgeLoss(ctx context.Context, uid, term uint64, dry bool) (*DataLoss, error) {
	if n, ok := p.Node.(interface {
		AcknowledgeLoss(context.Context, uint64, uint64, bool) (*DataLoss, error)
	}); ok {
		return n.AcknowledgeLoss(ctx, uid, term, dry)
	}
	return nil, notImplemented(wire.BadRequest, "cannot acknowledge data-loss events")
}

func (p partialNode) Redrive(ctx context.Context, r Redrive) (RedriveResponse, error) {
	if n, ok := p.Node.(interface {
		Redrive(context.Context, Redrive) (RedriveResponse, error)
	}); ok {
		return n.Redrive(ctx, r)
	}
	return RedriveResponse{}, notImplemented(wire.BadRequest, "cannot redrive")
}

func (p partialNode) Subscriptions(ctx context.Context, uid uint64, page UsersPage) (SubscriptionList, error) {
	if n, ok := p.Node.(QueueUsers); ok {
		return n.Subscriptions(ctx, uid, page)
	}
	return SubscriptionList{}, noQueueUsers()
}

func (p partialNode) Producers(ctx context.Context, uid uint64, page UsersPage) (ProducerList, error) {
	if n, ok := p.Node.(QueueUsers); ok {
		return n.Producers(ctx, uid, page)
	}
	return ProducerList{}, noQueueUsers()
}

func (p partialNode) End(ctx context.Context, uid uint64, r EndRequest) ([]string, error) {
	if n, ok := p.Node.(QueueUsers); ok {
		return n.End(ctx, uid, r)
	}
	return nil, noQueueUsers()
}

func (partialNode) Backlog(context.Context, uint64, status.BacklogQuery) (status.Backlog, error) {
	return status.Backlog{Reasons: []string{}, Holders: []status.Holder{}}, nil
}

func (partialNode) MessageGroups(context.Context, uint64, status.MessageGroupsQuery) (status.MessageGroupList, error) {
	return status.MessageGroupList{}, noQueueUsers()
}

func (partialNode) Pause(context.Context, uint64, status.PauseRequest) (status.PauseResponse, error) {
	return status.PauseResponse{}, notImplemented(wire.BadRequest, "cannot pause a queue")
}

func (partialNode) CloseConsumer(context.Context, uint64, status.CloseConsumerRequest, bool) (
	status.CloseResponse, error,
) {
	return status.CloseResponse{}, noQueueUsers()
}

func (partialNode) CloseConnection(context.Context, status.AMQPConnection, string, bool) (status.CloseResponse, error) {
	return status.CloseResponse{}, noQueueUsers()
}

func (partialNode) Search(context.Context, uint64, status.SearchQuery) (status.SearchResult, error) {
	return status.SearchResult{}, notImplemented(wire.BadRequest, "cannot search messages")
}

func (partialNode) TakeSelection(context.Context, uint64, status.SelectionRequest) (status.SelectionResponse, error) {
	return status.SelectionResponse{}, notImplemented(wire.BadRequest, "cannot remove or move messages")
}

func noQueueUsers() error {
	return notImplemented(wire.NotOffered, "does not know the users of queues")
}

func notImplemented(code wire.Code, what string) error {
	return httpapi.Refuse(http.StatusNotImplemented, code, "this node %s", what)
}

func (partialNode) LocalReaders(uint64) []status.Reader { return nil }

func (partialNode) Readers(context.Context, uint64, status.ReadersQuery) (status.ReaderDetails, error) {
	return status.ReaderDetails{}, noQueueUsers()
}

func (partialNode) CloseReader(context.Context, uint64, string, bool) (status.CloseResponse, error) {
	return status.CloseResponse{}, noQueueUsers()
}

func (partialNode) LeaseReader(context.Context, uint64, status.ReaderLeaseCall) (status.ReaderLease, error) {
	return status.ReaderLease{}, noQueueUsers()
}

func (partialNode) HistoryOrigins(context.Context, uint64) (status.HistoryOrigins, error) {
	return status.HistoryOrigins{}, noQueueUsers()
}

func (partialNode) SetHistoryOrigin(context.Context, uint64, status.HistoryOrigin, bool) error {
	return noQueueUsers()
}
