package admin

import (
	"cmp"
	"context"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
)

// restoreRoutes serves the state of a cluster that replaces a lost one.
type restoreRoutes struct {
	*observer
	changes *changeLimits
}

func (s restoreRoutes) routes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(s.get, httpapi.Route{
			Method: "GET", Path: "/v1/cluster/restore", Needs: httpapi.ClusterViewer,
			Summary: "whether the cluster waits for the end of its restore",
		}),
		httpapi.JSON(s.finish, httpapi.Route{
			Method: "POST", Path: "/v1/cluster/restore/finish", Needs: httpapi.ClusterAdmin,
			Summary: "let a restored cluster serve applications",
			Params: []httpapi.Param{
				{Name: "amqpSince", Doc: "7 or 8, to keep the AMQP defaults of that cluster version"}, paramDryRun,
			},
		}),
	}
}

func (s restoreRoutes) get(*httpapi.Call) (r status.Restore, _ error) {
	s.node.ReadState(func(state *control.State) {
		r = status.Restore{Restoring: state.Restoring(), AMQPSince: state.AMQPSince()}
	})
	return r, nil
}

func (s restoreRoutes) finish(c *httpapi.Call) (r status.Restore, err error) {
	c.Note("verb", "finish-restore")
	since, sinceErr := c.Number("amqpSince", 0, 7, 8)
	dry, dryErr := c.Flag("dryRun")
	if err := cmp.Or(sinceErr, dryErr); err != nil {
		return r, err
	}
	if dry {
		return s.get(c)
	}
	if err := s.changes.begin(c); err != nil {
		return r, err
	}
	defer s.changes.end(c)
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	res, err := s.node.EndRestore(ctx, control.EndRestore{AMQPSince: uint32(since)})
	if err != nil {
		return r, notAnswered(err)
	}
	if res.Err != nil {
		return r, refusedBy(res.Err, nil)
	}
	c.Audit.Unchanged = !res.Changed
	return s.get(c)
}

// EndRestore implements Node.
func (o *Operations) EndRestore(ctx context.Context, c control.EndRestore) (control.Result, error) {
	if !o.cluster.ID().Restored() {
		return control.Result{}, nil
	}
	res, err := o.registry.Propose(ctx, control.Command{EndRestore: &c})
	if err == nil {
		o.cluster.CatchUp(ctx) // so that the caller reads its own write
	}
	return res, err
}
