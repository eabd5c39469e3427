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
	c, err := g.acquire(ctx, caller, forFrames)
	if err != nil {
		return client.Purged{}, g.explain(err)
	}
	defer g.release(c, forFrames)
	purged, err := c.client.Purge(ctx, queue)
	if refused, ok := errors.AsType[*wire.Error](err); err == nil || ok && !isLost(err) {
		return purged, refused
	}
	return purged, &wire.Error{Code: wire.MutationIndeterminate, Detail: "The queue's leader did not answer"}
}
