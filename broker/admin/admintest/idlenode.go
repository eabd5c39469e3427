// Package admintest helps to test the HTTP API and the console without a broker.
package admintest

import (
	"context"
	"iter"
	"maps"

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

func (IdleNode) ReadState(f func(*control.State)) { f(control.NewState()) }

func (IdleNode) Bind(context.Context, control.Bind, bool) (control.Result, error) {
	return control.Result{}, errIdle
}

func (IdleNode) Commit(context.Context, control.Command) (control.Result, error) {
	return control.Result{}, errIdle
}

func (IdleNode) AwaitNodes(context.Context) error { return nil }

func (IdleNode) EndRestore(context.Context, control.EndRestore) (control.Result, error) {
	return control.Result{}, nil
}

func (IdleNode) SetPlacement(context.Context, control.SetPlacement) (control.Result, error) {
	return control.Result{}, errIdle
}
