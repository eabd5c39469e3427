package admin

import (
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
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
