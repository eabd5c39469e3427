package gateway

import (
	"context"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// Read opens a reader on behalf of the holder of a key, and passes it to use. The context of use also ends when the
// node begins to stop.
func (g *Gateway) Read(
	ctx context.Context, caller endpoint.Fingerprint, queue string, o client.ReadOptions,
	use func(context.Context, *client.Reader) error,
) *wire.Error {
	o.Patience = RetryTime
	return g.withClient(ctx, caller, func(ctx context.Context, c *client.Client) error {
		r, err := c.Read(ctx, queue, o)
		if err != nil {
			return err
		}
		defer r.Close()
		return use(ctx, r)
	})
}

// History is client.Client.History on behalf of the holder of a key.
func (g *Gateway) History(ctx context.Context, caller endpoint.Fingerprint, queue, reader string) (
	h client.History, failure *wire.Error,
) {
	ctx, cancel := context.WithTimeout(ctx, RetryTime)
	defer cancel()
	failure = g.withClient(ctx, caller, func(ctx context.Context, c *client.Client) (err error) {
		h, err = c.History(ctx, queue, reader)
		return err
	})
	return h, failure
}

// ChangeReader is client.Client.ChangeReader on behalf of the holder of a key. After an error that may pass, the
// change may have been made.
func (g *Gateway) ChangeReader(ctx context.Context, caller endpoint.Fingerprint, change wire.ChangeReader) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, RetryTime)
	defer cancel()
	return g.withClient(ctx, caller, func(ctx context.Context, c *client.Client) error {
		return c.ChangeReader(ctx, change)
	})
}

func (g *Gateway) withClient(
	ctx context.Context, caller endpoint.Fingerprint, use func(context.Context, *client.Client) error,
) *wire.Error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer g.OnStop(cancel)()
	c, err := g.acquire(ctx, caller, forFrames)
	if err != nil {
		return g.explain(err)
	}
	defer g.release(c, forFrames)
	if err := use(ctx, c.client); err != nil {
		return g.explain(err)
	}
	return nil
}
