package adminclient

import (
	"context"
	"net/http"

	"weida/broker/api/status"
)

type (
	// Placement says when replicas are repaired, and whether any are moving.
	Placement struct {
		status.Placement
		Raw
	}
	// RebalancePlan is the moves of a rebalance.
	RebalancePlan struct {
		status.RebalancePlan
		Raw
	}
)

const placementPath, rebalancePath = "/v1/cluster/placement", "/v1/cluster/rebalance"

// Placement returns the cluster's placement settings.
func (c *Client) Placement(ctx context.Context) (*Placement, error) {
	return get[Placement](ctx, c, placementPath)
}

// SetRepairAfter sets how long a node is unreachable before its replicas are replaced: a duration, or "off".
func (c *Client) SetRepairAfter(ctx context.Context, after string) (*Placement, error) {
	body := encode(status.PlacementRequest{RepairAfter: after})
	return call[Placement](ctx, c, Request{Method: http.MethodPut, Path: placementPath, Body: body})
}

// Rebalance begins a rebalance, and returns its plan.
func (c *Client) Rebalance(ctx context.Context, dry bool) (*RebalancePlan, error) {
	return call[RebalancePlan](ctx, c, Request{Method: http.MethodPost, Path: rebalancePath, Query: dryQuery(dry)})
}

// StopRebalance lets the moves that have begun end, and begins no others.
func (c *Client) StopRebalance(ctx context.Context) (*Placement, error) {
	return call[Placement](ctx, c, Request{Method: http.MethodDelete, Path: rebalancePath})
}

// AwaitRebalance waits until no rebalance runs. A request that fails is repeated.
func (c *Client) AwaitRebalance(ctx context.Context) error {
	return Poll(ctx, func() (bool, error) {
		p, err := c.Placement(ctx)
		return err == nil && !p.Rebalancing, nil
	})
}
