// Package admintest helps to test the HTTP API and the console without a broker.
package admintest

import (
	"context"
	"iter"
	"maps"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
)

// IdleNode is an admin.Node that has nothing to report, and refuses every change. A fake node embeds it, and replaces
// the methods that its test needs.
type IdleNode struct{}

var errIdle = &wire.Error{Code: wire.NotAllowed, Detail: "This node is a fake"}

func (IdleNode) Mutate(context.Context, control.Mutation) (control.Result, error) {
	return control.Result{}, errIdle
}

func (IdleNode) Try(control.Mutation) control.Result { return control.Result{} }

func (IdleNode) Registry() status.Registry { return status.Registry{} }

func (IdleNode) EmptyQueues(context.Context, []status.EmptyQueue) []status.EmptyQueue { return nil }

func (IdleNode) RegistryOfName(string) status.Registry { return status.Registry{} }

func (IdleNode) Changes(uint64, int) status.Changes { return status.Changes{} }

func (IdleNode) Moved() <-chan struct{} { return nil }

func (IdleNode) Done() <-chan struct{} { return nil }

func (IdleNode) Live(uint64) (status.Live, bool) { return status.Live{}, false }

func (IdleNode) Health() status.Health { return status.Health{} }

func (IdleNode) OwnHealth() status.Health { return status.Health{} }

func (IdleNode) Served() iter.Seq2[uint64, status.Live] { return maps.All(map[uint64]status.Live{}) }

func (IdleNode) Flows() status.Flows { return status.Flows{} }

func (IdleNode) Waiting() status.Facts { return status.Facts{} }

func (IdleNode) LocalInFull() status.Facts { return status.Facts{} }

func (IdleNode) Counters() status.Counters { return status.Counters{} }

func (IdleNode) Local() status.Facts { return status.Facts{} }

func (IdleNode) Others(context.Context) []status.Facts { return nil }

func (IdleNode) Transfer(context.Context, uint64, uint64, bool) error { return errIdle }

func (IdleNode) CatchUp(context.Context) bool { return true }

func (IdleNode) Nodes() []control.Node { return nil }

func (IdleNode) GroupFacts(context.Context, uint64) []status.Facts { return nil }

func (IdleNode) QueueFacts(context.Context, []uint64) []status.Facts { return nil }

func (IdleNode) Connectors() []status.ConnectorActivity { return nil }

func (IdleNode) HTTPS(_ context.Context, members []control.Node, _ bool) []status.HTTPSNode {
	list := make([]status.HTTPSNode, len(members))
	for i := range members {
		list[i].Name = members[i].Metadata.Name
	}
	return list
}

func (IdleNode) AMQP(context.Context, status.AMQPQuery) []status.AMQPAnswer { return nil }

func (IdleNode) ClientUses(context.Context, string) status.ClientUseList {
	return status.ClientUseList{}
}

func (IdleNode) OwnClientUses() []status.ClientUse { return nil }

func (IdleNode) Activity(context.Context, status.ActivityQuery) status.Activity {
	return status.Activity{Points: []status.ActivityPoint{}, Incomplete: []string{}}
}

func (IdleNode) JoinSettings() status.JoinSettings {
	return status.JoinSettings{Trust: []status.TrustedKey{}}
}

func (IdleNode) ReadState(f func(*control.State)) { f(control.NewState()) }

func (IdleNode) Bind(context.Context, control.Bind, bool) (control.Result, error) {
	return control.Result{}, errIdle
}

func (IdleNode) Recover(context.Context, control.Recover) (control.Result, error) {
	return control.Result{}, errIdle
}

func (IdleNode) AwaitNodes(context.Context) error { return nil }

func (IdleNode) EndRestore(context.Context, control.EndRestore) (control.Result, error) {
	return control.Result{}, nil
}

func (IdleNode) SetPlacement(context.Context, control.SetPlacement) (control.Result, error) {
	return control.Result{}, errIdle
}

func (IdleNode) KeepLeader(context.Context, uint64, uint64) (bool, error) { return false, nil }

func (IdleNode) AcknowledgeLoss(context.Context, uint64, uint64, bool) (*status.DataLoss, error) {
	return nil, errIdle
}

func (IdleNode) HoldMoves(context.Context, uint64, uint64, time.Duration) (uint64, error) {
	return 0, errIdle
}

func (IdleNode) Redrive(context.Context, status.Redrive) (status.RedriveResponse, error) {
	return status.RedriveResponse{}, errIdle
}

func (IdleNode) Backlog(context.Context, uint64, status.BacklogQuery) (status.Backlog, error) {
	return status.Backlog{Reasons: []string{}, Holders: []status.Holder{}}, nil
}

func (IdleNode) MessageGroups(context.Context, uint64, status.MessageGroupsQuery) (status.MessageGroupList, error) {
	return status.MessageGroupList{}, errIdle
}

func (IdleNode) Pause(context.Context, uint64, status.PauseRequest) (status.PauseResponse, error) {
	return status.PauseResponse{}, errIdle
}

func (IdleNode) CloseConsumer(
	context.Context, uint64, status.CloseConsumerRequest, bool,
) (status.CloseResponse, error) {
	return status.CloseResponse{}, errIdle
}

func (IdleNode) CloseConnection(context.Context, status.AMQPConnection, string, bool) (status.CloseResponse, error) {
	return status.CloseResponse{}, errIdle
}

func (IdleNode) Search(context.Context, uint64, status.SearchQuery) (status.SearchResult, error) {
	return status.SearchResult{}, errIdle
}

func (IdleNode) TakeSelection(context.Context, uint64, status.SelectionRequest) (status.SelectionResponse, error) {
	return status.SelectionResponse{}, errIdle
}

func (IdleNode) Subscriptions(context.Context, uint64, status.UsersPage) (status.SubscriptionList, error) {
	return status.SubscriptionList{}, errIdle
}

func (IdleNode) Producers(context.Context, uint64, status.UsersPage) (status.ProducerList, error) {
	return status.ProducerList{}, errIdle
}

func (IdleNode) End(context.Context, uint64, status.EndRequest) ([]string, error) {
	return nil, errIdle
}

func (IdleNode) LocalReaders(uint64) []status.Reader { return nil }

func (IdleNode) Readers(context.Context, uint64, status.ReadersQuery) (status.ReaderDetails, error) {
	return status.ReaderDetails{}, errIdle
}

func (IdleNode) CloseReader(context.Context, uint64, string, bool) (status.CloseResponse, error) {
	return status.CloseResponse{}, errIdle
}

func (IdleNode) LeaseReader(context.Context, uint64, status.ReaderLeaseCall) (status.ReaderLease, error) {
	return status.ReaderLease{}, errIdle
}

func (IdleNode) HistoryOrigins(context.Context, uint64) (status.HistoryOrigins, error) {
	return status.HistoryOrigins{}, errIdle
}

func (IdleNode) SetHistoryOrigin(context.Context, uint64, status.HistoryOrigin, bool) error {
	return errIdle
}
