package gateway

import (
	"context"
	"iter"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// Receive waits for messages on behalf of the holder of a key, and passes each to yield until that returns false. It
// stops waiting when ctx ends or the node begins to stop, and withdraws the messages that yield has not got.
func (g *Gateway) Receive(
	ctx context.Context, caller endpoint.Fingerprint, queue string, o client.ReceiveOptions,
	yield func(*client.Delivery) bool,
) *wire.Error {
	return g.read(ctx, caller, yield, func(ctx context.Context, c *client.Client) iter.Seq2[*client.Delivery, error] {
		return c.Receive(ctx, queue, o)
	})
}

// Peek is like Receive for messages that stay as they are.
func (g *Gateway) Peek(
	ctx context.Context, caller endpoint.Fingerprint, queue string, o client.PeekOptions,
	yield func(*client.Delivery) bool,
) *wire.Error {
	return g.read(ctx, caller, yield, func(ctx context.Context, c *client.Client) iter.Seq2[*client.Delivery, error] {
		return c.Peek(ctx, queue, o)
	})
}

func (g *Gateway) read(
	ctx context.Context, caller endpoint.Fingerprint, yield func(*client.Delivery) bool,
	list func(context.Context, *client.Client) iter.Seq2[*client.Delivery, error],
) *wire.Error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	disarm := g.OnStop(cancel)
	defer disarm()
	c, err := g.acquire(ctx, caller, forRead)
	if err != nil {
		return g.explain(err)
	}
	defer g.release(c, forRead)
	downloading := false
	defer func() {
		if downloading {
			g.countDownload(c, -1)
		}
	}()
	for d, err := range list(ctx, c.client) {
		if err != nil {
			return g.explain(err)
		}
		disarm() // a stopping node still passes on the messages that it has leased
		if d.Length > wire.InlineMax && !downloading {
			downloading = true
			g.countDownload(c, 1)
		}
		if !yield(d) {
			break
		}
	}
	return nil
}

func (g *Gateway) countDownload(c *connection, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c.downloads += n
}

// Settle settles or extends the leases of the holder of a key. It returns a code for each, or an error if nothing was
// changed. The code is wire.ConnectionLost if the effect is not known.
func (g *Gateway) Settle(
	ctx context.Context, caller endpoint.Fingerprint, queue string, list []client.Settlement,
) ([]wire.Code, *wire.Error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTime)
	defer cancel()
	defer context.AfterFunc(g.served, cancel)() // the caller must get to another node before the lease ends
	c, err := g.acquire(ctx, caller, forFrames)
	if err != nil {
		return nil, g.explain(err)
	}
	defer g.release(c, forFrames)
	codes, err := c.client.Settle(ctx, queue, list)
	if err != nil && codes == nil {
		return nil, g.explain(err)
	}
	return codes, nil
}
