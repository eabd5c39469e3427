package admin

import (
	"context"
	"sync"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/placement"
)

// placementRoutes serves the settings and requests that move replicas.
type placementRoutes struct {
	*observer
	changes *changeLimits
}

func (s placementRoutes) routes() []httpapi.Route {
	const placement, rebalance = "/v1/cluster/placement", "/v1/cluster/rebalance"
	return []httpapi.Route{
		httpapi.JSON(s.get, httpapi.Route{
			Method: "GET", Path: placement, Needs: httpapi.ClusterViewer,
			Summary: "when replicas are repaired, and whether any are moving",
		}),
		httpapi.JSON(s.put, httpapi.Route{
			Method: "PUT", Path: placement, Needs: httpapi.ClusterAdmin, Body: status.PlacementRequest{},
			Summary: "set how long a node is unreachable before its replicas are replaced",
		}),
		httpapi.JSON(s.rebalance, httpapi.Route{
			Method: "POST", Path: rebalance, Needs: httpapi.ClusterAdmin, Params: []httpapi.Param{paramDryRun},
			Summary: "spread the replicas over the zones, and even out their counts",
		}),
		httpapi.JSON(s.stopRebalance, httpapi.Route{
			Method: "DELETE", Path: rebalance, Needs: httpapi.ClusterAdmin,
			Summary: "begin no further moves of a rebalance",
		}),
	}
}

func (s placementRoutes) get(*httpapi.Call) (status.Placement, error) {
	return status.PlacementOf(new(s.node.Registry())), nil
}

func (s placementRoutes) put(c *httpapi.Call) (p status.Placement, err error) {
	var r status.PlacementRequest
	if err := readJSON(c, &r); err != nil {
		return p, err
	}
	after, err := status.ParseRepairAfter(r.RepairAfter)
	if err != nil {
		return p, httpapi.WrongField("repairAfter", "%v", err)
	}
	c.Note("repairAfter", r.RepairAfter)
	if err := s.commit(c, control.SetPlacement{RepairAfter: &after}); err != nil {
		return p, err
	}
	return s.get(c)
}

func (s placementRoutes) rebalance(c *httpapi.Call) (p status.RebalancePlan, err error) {
	dry, err := c.Flag("dryRun")
	if err != nil {
		return p, err
	}
	k := s.cluster(c.Context())
	usage := k.Usage()
	s.node.ReadState(func(state *control.State) { p = status.RebalancePlanOf(state.PlanRebalance(usage, k.Suitable)) })
	p.Unused = k.UnusedNodes()
	if p.DryRun = dry; dry {
		return p, nil
	}
	return p, s.commit(c, control.SetPlacement{Rebalancing: new(true)})
}

func (s placementRoutes) stopRebalance(c *httpapi.Call) (p status.Placement, err error) {
	if err := s.commit(c, control.SetPlacement{Rebalancing: new(false)}); err != nil {
		return p, err
	}
	return s.get(c)
}

func (s placementRoutes) commit(c *httpapi.Call, command control.SetPlacement) error {
	if err := s.changes.begin(c); err != nil {
		return err
	}
	defer s.changes.end(c)
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	res, err := s.node.SetPlacement(ctx, command)
	if err != nil {
		return notAnswered(err)
	}
	if res.Err != nil {
		return refusedBy(res.Err, nil)
	}
	c.Audit.Unchanged = !res.Changed
	return nil
}

// SetPlacement implements Node.
func (o *Operations) SetPlacement(ctx context.Context, c control.SetPlacement) (control.Result, error) {
	if err := c.Check(o.cluster.Version()); err != nil {
		return control.Result{Err: err}, nil
	}
	res, err := o.registry.Propose(ctx, control.Command{SetPlacement: &c})
	if err == nil {
		o.cluster.CatchUp(ctx) // so that the caller reads its own write
	}
	return res, err
}

const (
	// usageLifetime is how long the nodes' usage serves for planning moves.
	usageLifetime = 3 * time.Second
	// usageTimeout limits the wait for the other nodes.
	usageTimeout = 5 * time.Second
)

// usageCache holds the nodes' usage for the control leader.
type usageCache struct {
	mu sync.Mutex
	// guarded by mu
	usage  *placement.Usage
	at     time.Time
	asking bool
}

// Usage implements control.Options.Usage.
func (o *Operations) Usage() *placement.Usage {
	c := &o.usages
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) < usageLifetime {
		return c.usage
	}
	if !c.asking {
		c.asking = true
		o.cluster.Go(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, usageTimeout)
			defer cancel()
			facts := append([]status.Facts{o.Local()}, o.Others(ctx)...)
			u := (&status.Cluster{Registry: o.Registry(), Facts: facts}).Usage()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.usage, c.at, c.asking = u, time.Now(), false
		})
	}
	return nil
}
