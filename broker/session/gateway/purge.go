package gateway

import (
	"context"
	"errors"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// Purge purges a queue on behalf of the holder of a key. The error has the code wire.MutationIndeterminate if no answer
// came.
func (g *Gateway) Purge(ctx context.Context, caller endpoint.Fingerprint, queue string) (client.Purged, *wire.Error) {
	return g.purge(ctx, caller, func(c *client.Client) (client.Purged, error) { return c.Purge(ctx, queue) })
}

// CutHistory is like Purge for the messages of the history below an offset.
func (g *Gateway) CutHistory(ctx context.Context, caller endpoint.Fingerprint, queue string, before uint64) (
	client.Purged, *wire.Error,
) {
	return g.purge(ctx, caller, func(c *client.Client) (client.Purged, error) {
		return c.CutHistory(ctx, queue, wire.Cursor{Offset: before})
	})
}

func (g *Gateway) purge(
	ctx context.Context, caller endpoint.Fingerprint, request func(*client.Client) (client.Purged, error),
) (client.Purged, *wire.Error) {
	c, err := g.acquire(ctx, caller, forFrames)
	if err != nil {
		return client.Purged{}, g.explain(err)
	}
	defer g.release(c, forFrames)
	purged, err := request(c.client)
	if refused, ok := errors.AsType[*wire.Error](err); err == nil || ok && !isLost(err) {
		return purged, refused
	}
	return purged, &wire.Error{Code: wire.MutationIndeterminate, Detail: "The queue's leader did not answer"}
}
