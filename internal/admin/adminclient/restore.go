package adminclient

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"weida/broker/control"
	"weida/internal/admin/status"
)

const restorePath = "/v1/cluster/restore"

// Restore returns whether the cluster waits for the end of its restore, and which AMQP defaults it keeps. A node of an
// earlier release lacks the route, and has the defaults of its cluster version.
func (c *Client) Restore(ctx context.Context) (*status.Restore, error) {
	r, err := get[status.Restore](ctx, c, restorePath)
	if refused, ok := errors.AsType[*Error](err); !ok || refused.Status != http.StatusNotFound {
		return r, err
	}
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	r = new(status.Restore)
	if v := cluster.ClusterVersion.Current; v >= control.MaintenanceVersion {
		r.AMQPSince = v
	}
	return r, nil
}

// FinishRestore lets a restored cluster serve applications. amqpSince is that of the lost cluster.
func (c *Client) FinishRestore(ctx context.Context, amqpSince uint32) (*status.Restore, error) {
	query := set(url.Values{}, "amqpSince", amqpSince)
	return call[status.Restore](ctx, c, Request{Method: http.MethodPost, Path: restorePath + "/finish", Query: query})
}
