package operations

import (
	"context"

	"weida/broker/control"
	"weida/raftstore"
)

// ReadState implements httpapi.Operations.
func (o *Node) ReadState(f func(*control.State)) { o.registry.Read(f) }

// Bind implements httpapi.Operations.
func (o *Node) Bind(ctx context.Context, c control.Bind, dry bool) (control.Result, error) {
	if err := c.Validate(); err != nil {
		return control.Result{Err: err}, nil
	}
	if !o.cluster.AwaitVersion(ctx, control.MaintenanceVersion) { // an older node could not read the entry
		if err := c.CheckVersion(o.cluster.Version()); err != nil {
			return control.Result{Err: err}, nil
		}
	}
	if dry {
		return o.registry.TryCommand(control.Command{Bind: &c}), nil
	}
	return o.commit(ctx, control.Command{Bind: &c})
}

// awaitOthers waits until the registry of every other node that answers has a version, or until ctx ends. A publish
// that follows a change of an exchange is then routed by that change, whichever node receives it.
func (o *Node) awaitOthers(ctx context.Context, version uint64) {
	askAll(o.others(), func(node *control.Node) none {
		if !o.reaches(node.Number()) {
			return none{}
		}
		if _, err := awaitApplied.on(ctx, o, node.Number(), version); err != nil {
			o.c.Log.Debug("a node has not confirmed a change of an exchange", "node", node.Metadata.Name, "err", err)
		}
		return none{}
	})
}

func (o *Node) reaches(node uint64) bool {
	return o.cluster.Peers != nil && o.cluster.Peers.Links().Reachable(raftstore.NodeID(node))
}

var awaitApplied = nodeFunc("applied", control.MaintenanceVersion,
	func(o *Node, ctx context.Context, index uint64) (none, error) {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		return none{}, o.registry.AwaitIndex(ctx, index)
	})
