package adminclient

import (
	"context"
	"net/http"
	"net/url"

	"weida/broker/api/status"
)

const restorePath = "/v1/cluster/restore"

// Restore returns whether the cluster waits for the end of its restore, and which AMQP defaults it keeps.
func (c *Client) Restore(ctx context.Context) (*status.Restore, error) {
	return get[status.Restore](ctx, c, restorePath)
}

// FinishRestore lets a restored cluster serve applications. amqpSince is that of the lost cluster.
func (c *Client) FinishRestore(ctx context.Context, amqpSince uint32) (*status.Restore, error) {
	query := set(url.Values{}, "amqpSince", amqpSince)
	return call[status.Restore](ctx, c, Request{Method: http.MethodPost, Path: restorePath + "/finish", Query: query})
}
