package operations

import (
	"context"

	"weida/broker/control"
)

// EndRestore implements admin.Node.
func (o *Node) EndRestore(ctx context.Context, c control.EndRestore) (control.Result, error) {
	if !o.cluster.ID().Restored() {
		return control.Result{}, nil
	}
	res, err := o.registry.Propose(ctx, control.Command{EndRestore: &c})
	if err == nil {
		o.cluster.CatchUp(ctx) // so that the caller reads its own write
	}
	return res, err
}
