package operations

import (
	"context"

	"weida/broker/control"
	"weida/internal/cluster/feature"
)

// EndRestore implements admin.Node. Only a build of feature.RestoredClusters can be a member of a restored
// cluster, so the command is proposed in no other.
func (o *Node) EndRestore(ctx context.Context, c control.EndRestore) (control.Result, error) {
	if !o.cluster.ID().Restored() {
		return control.Result{}, nil
	}
	o.cluster.AwaitVersion(ctx, feature.RestoredClusters) // the registry says why the wait has failed
	res, err := o.registry.Propose(ctx, control.Command{EndRestore: &c})
	if err == nil {
		o.cluster.CatchUp(ctx) // so that the caller reads its own write
	}
	return res, err
}
