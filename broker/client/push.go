package client

import "context"

// pusher replaces Deliveries for a node's own consumer, so that an idle one has no goroutine that waits.
type pusher struct {
	ctx     context.Context
	deliver func(*Delivery)
	end     func(error)
	resting bool // guarded by Consumer.mu; pushReady does not run, and has not called end
}

// gated implements ownconsumer.Consumer.
type gated struct{ *Consumer }

func (k gated) Push(ctx context.Context, cancel func(), deliver func(*Delivery), end func(error)) (stop func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pusher = pusher{ctx: ctx, deliver: deliver, end: end, resting: true}
	k.wakeLocked()
	return func() {
		cancel()
		k.wakeAll()
	}
}

// wakeLocked follows each change that may give pollLocked a result.
func (k *Consumer) wakeLocked() {
	k.changed.Broadcast()
	p := &k.pusher
	if !p.resting {
		return
	}
	p.resting = false
	if p.ctx.Err() != nil { // thousands of consumers may stop at once, so this starts no goroutine
		p.end(nil)
	} else {
		go k.pushReady()
	}
}

// pushReady passes on the deliveries that have arrived.
func (k *Consumer) pushReady() {
	p := &k.pusher
	for {
		k.mu.Lock()
		k.discardLocked()
		d, over, err := k.pollLocked(p.ctx)
		p.resting = d == nil && !over
		k.mu.Unlock()
		if over {
			p.end(err)
		}
		if d == nil {
			return
		}
		p.deliver(d)
	}
}
