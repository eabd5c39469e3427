package rig

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
)

// PublishOne publishes a message under a producer id, and returns its sequence.
func (r *Cluster) PublishOne(c *client.Client, queue, id string, body []byte) uint64 {
	r.T.Helper()
	p := r.Producer(c, queue, client.ProducerOptions{ID: id, Want: Flushed})
	res, err := p.Publish(r.Ctx, client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
	if err := errors.Join(err, p.Close(r.Ctx)); err != nil || res.Outcome != client.OK {
		r.T.Fatalf("%+v, %v", res, err)
	}
	return res.Seq
}

// PublishNumbered publishes n messages, of which the first is number from.
func (r *Cluster) PublishNumbered(p *client.Producer, from, n int) {
	r.T.Helper()
	for i := range n {
		r.Publish(p, client.Message{Bytes: fmt.Append(nil, "message ", from+i)})
	}
}

// KeepPublishing publishes messages from number from on, at least one, until stop is called. stop returns the number
// after the last one.
func (r *Cluster) KeepPublishing(p *client.Producer, from int, seen func(client.Result)) (stop func() int) {
	var load sync.WaitGroup
	var stopped atomic.Bool
	next := from
	load.Go(func() {
		for ; next == from || !stopped.Load(); next++ {
			res, err := p.Publish(r.Ctx, client.Message{Bytes: fmt.Append(nil, "message ", next)})
			if err != nil || res.Outcome != client.OK {
				r.T.Errorf("message %d: %+v, %v", next, res, err)
				return
			}
			seen(res)
			time.Sleep(tier.Size(r.T, 30*time.Millisecond, 0))
		}
	})
	r.T.Cleanup(load.Wait)
	return func() int {
		stopped.Store(true)
		load.Wait()
		return next
	}
}

// Consume takes what is in a queue, n messages, and accepts them.
func (r *Cluster) Consume(c *client.Client, queue string, n int) (bodies []string) {
	r.T.Helper()
	if n == 0 {
		return nil
	}
	k := r.Consumer(c, queue, client.ConsumerOptions{Subscription: "s"})
	defer k.Close()
	settled, seen := 0, map[uint64]bool{}
	for d := range r.Each(k.Deliveries(r.Ctx)) {
		b := r.Body(d)
		if !seen[d.Offset] {
			seen[d.Offset] = true
			bodies = append(bodies, string(b))
		}
		var refused *wire.Error
		err := d.Accept(r.Ctx)
		switch {
		case err == nil:
			settled++
		case errors.As(err, &refused) && (refused.Code == wire.NoQuorum || refused.Code == wire.LeaderChanged):
			// In the moment of a change of leaders: it comes again.
		default:
			r.T.Fatal(err)
		}
		if settled == n {
			break
		}
	}
	return bodies
}

// ConsumeNumbered consumes the messages with the numbers below n, which must come once and in order.
func (r *Cluster) ConsumeNumbered(c *client.Client, queue string, n int) {
	r.T.Helper()
	got := r.Consume(c, queue, n)
	if len(got) != n {
		r.T.Fatalf("%s: %d messages of %d", queue, len(got), n)
	}
	for i, body := range got {
		if body != fmt.Sprint("message ", i) {
			r.T.Fatalf("%s: message %d of %d is %q", queue, i, n, body)
		}
	}
}

func Keyed(key string, body []byte) client.Message {
	return client.Message{IdempotencyKey: key, Bytes: body}
}

// ExpectKeyed publishes a message, and checks its offset and whether it is a repeat.
func (r *Cluster) ExpectKeyed(c *client.Client, queue string, m client.Message, offset uint64, repeat bool) {
	r.T.Helper()
	res, err := c.PublishMessage(r.Ctx, queue, m)
	if err != nil || !res.Committed || res.Offset != offset || res.Repeat != repeat {
		r.T.Fatalf("key %q: %+v, %v; want offset %d and repeat %v", m.IdempotencyKey, res, err, offset, repeat)
	}
}

var Flushed = wire.Stored(wire.Flushed)

// Store publishes each message exactly once, whoever leads.
func (r *Cluster) Store(c *client.Client, name string, messages ...client.Message) {
	r.T.Helper()
	p := r.Producer(c, name, client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Flushed), Patience: inprocess.Timeout})
	for _, m := range messages {
		r.Publish(p, m)
	}
	r.Check(p.Close(r.Ctx))
}
