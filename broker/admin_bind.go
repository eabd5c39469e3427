package broker

import (
	"context"
	"sync"

	"weida/broker/control"
	"weida/raftstore"
)

// ReadState implements httpapi.Operations.
func (v *adminView) ReadState(f func(*control.State)) { v.registry.Read(f) }

// Bind implements httpapi.Operations.
func (v *adminView) Bind(ctx context.Context, c control.Bind, dry bool) (control.Result, error) {
	if err := c.Validate(); err != nil {
		return control.Result{Err: err}, nil
	}
	if !v.cluster.AwaitVersion(ctx, control.MaintenanceVersion) { // an older node could not read the entry
		if err := c.CheckVersion(v.cluster.Version()); err != nil {
			return control.Result{Err: err}, nil
		}
	}
	if dry {
		return v.registry.TryCommand(control.Command{Bind: &c}), nil
	}
	return v.commit(ctx, control.Command{Bind: &c})
}

// Bind adds or removes bindings, as the admin API does for a caller with all permissions. See Mutate.
func (n *Node) Bind(ctx context.Context, c control.Bind) (control.Result, error) {
	return n.view.Bind(ctx, c, false)
}

// awaitOthers waits until the registry of every other node that answers has a version, or until ctx ends. A publish
// that follows a change of an exchange is then routed by that change, whichever node receives it.
func (v *adminView) awaitOthers(ctx context.Context, version uint64) {
	me := v.c.Identity.Fingerprint().String()
	var all sync.WaitGroup
	for _, node := range v.Nodes() {
		if node.Spec.Fingerprint == me || !v.reaches(node.Number()) {
			continue
		}
		all.Go(func() {
			if _, err := v.ask(ctx, node.Number(), nodeRequest{Op: "applied", Version: version}); err != nil {
				v.c.Log.Debug("a node has not confirmed a change of an exchange", "node", node.Metadata.Name, "err", err)
			}
		})
	}
	all.Wait()
}

func (v *adminView) reaches(node uint64) bool {
	return v.cluster.Peers != nil && v.cluster.Peers.Links().Reachable(raftstore.NodeID(node))
}

// serveApplied answers another node's awaitOthers.
func (v *adminView) serveApplied(ctx context.Context, version uint64) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return v.registry.AwaitVersion(ctx, version)
}
