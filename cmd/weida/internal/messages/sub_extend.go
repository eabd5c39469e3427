package messages

import (
	"context"
	"maps"
	"slices"
	"sync"

	"weida/broker/client"
	"weida/internal/host/wait"
)

// inPipe holds the deliveries whose output no reader has taken yet. They cannot be called back, so one that timed out
// would be handled twice.
type inPipe struct {
	mu         sync.Mutex
	deliveries map[*client.Delivery]struct{}
}

func (p *inPipe) add(d *client.Delivery) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deliveries[d] = struct{}{}
}

func (p *inPipe) remove(d *client.Delivery) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.deliveries, d)
}

// keepOpen extends the deliveries after each third of the queue's ack timeout, until ctx ends. It also extends those
// that wait for room in the pipe, which would otherwise lose an attempt and their order.
func (p *inPipe) keepOpen(ctx context.Context, k *client.Consumer) {
	for {
		timeout := k.AwaitAckTimeout(ctx)
		if timeout == 0 || !wait.Sleep(ctx, timeout/3) {
			return
		}
		p.mu.Lock()
		open := slices.Collect(maps.Keys(p.deliveries))
		p.mu.Unlock()
		var extensions sync.WaitGroup
		extensions.Go(func() { k.ExtendFetched(ctx, timeout) })
		for _, d := range open {
			extensions.Go(func() { _ = d.Extend(ctx, timeout) }) // the settle reports a delivery that has ended
		}
		extensions.Wait()
	}
}
