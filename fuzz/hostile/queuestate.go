package main

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/fuzz/testbed"
)

// crowdProducers registers producers up to the limit, and keeps trying.
func crowdProducers(f *attacker) {
	f.crowdIDs("producers", queue.ProducersMax, func(id string) []wire.Frame {
		return []wire.Frame{
			&wire.OpenProducer{Queue: f.Queue, Producer: id, Want: asked},
			&wire.Publish{Seq: 1, Low: 1, Body: []byte("x")}, &wire.Publish{Seq: 1 << 60, Low: 1, Body: []byte("x")},
		}
	})
}

// crowdSubscriptions creates durable subscriptions up to the limit, and keeps trying.
func crowdSubscriptions(f *attacker) {
	f.crowdIDs("subscriptions", queue.RaisedSubscriptionsMax, func(id string) []wire.Frame {
		return []wire.Frame{&wire.OpenConsumer{Queue: f.Queue, Subscription: id, Credit: 10}}
	})
}

// crowdIDs opens streams that each name a new id of the greatest length. The queue may take at most limit of them.
func (f *attacker) crowdIDs(what string, limit int64, frames func(id string) []wire.Frame) {
	var taken, number atomic.Int64
	f.eachConn(16*f.Size, func(_ int, c *endpoint.Conn) error {
		for f.ctx.Err() == nil {
			id := fmt.Sprintf("%d-%s", number.Add(1), strings.Repeat("x", wire.IDMax))[:wire.IDMax]
			s, err := f.open(c, frames(id)...)
			if err != nil {
				return err
			}
			err = f.firstAnswer(s, func(x wire.Frame) {
				if _, ok := x.(*wire.Opened); ok && taken.Add(1) > limit {
					f.broken("%d %s of one queue, at most %d", taken.Load(), what, limit)
				}
			})
			if err != nil {
				return err
			}
			f.did(what, 1)
		}
		return nil
	})
}

// firstAnswer reads one frame and gives the stream up.
func (f *attacker) firstAnswer(s *quic.Stream, see func(wire.Frame)) error {
	defer drop(s)
	x, err := wire.NewReader(s).Next()
	if err != nil {
		return err
	}
	f.refusal(x)
	see(x)
	return nil
}

// neverRead attaches consumers that read nothing. Each supersedes the previous one.
func neverRead(f *attacker) {
	f.eachConn(f.Size, func(i int, c *endpoint.Conn) error {
		for range endpoint.StreamsMax {
			first := &wire.OpenConsumer{Queue: f.Queue, Subscription: fmt.Sprint(i), Credit: giant}
			if _, err := f.open(c, first); err != nil {
				return err
			}
			f.did("consumers", 1)
			testbed.Sleep(f.ctx, 20*time.Millisecond) // so that it is given something before the next one comes
		}
		select {
		case <-c.Context().Done():
		case <-time.After(2 * time.Second):
		case <-f.ctx.Done():
		}
		return nil
	})
}

// peeks peeks at as many messages as allowed, in a loop. Half of the peeks are not read.
func peeks(f *attacker) {
	f.eachConn(2*f.Size, func(i int, c *endpoint.Conn) error {
		if i%2 == 1 {
			for range endpoint.StreamsMax {
				if _, err := f.open(c, &wire.OpenPeek{Queue: f.Queue, Count: giant}); err != nil {
					return err
				}
				f.did("peeks not read", 1)
			}
			return f.hold(c)
		}
		for f.ctx.Err() == nil {
			s, err := f.open(c, &wire.OpenPeek{Queue: f.Queue, Count: giant})
			if err != nil {
				return err
			}
			messages := 0
			err = f.read(s, func(x wire.Frame) {
				if _, ok := x.(*wire.Deliver); ok {
					messages++
				}
			})
			drop(s)
			f.did("messages peeked at", messages)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// requests sends requests for things that do not exist or are not allowed, on all available streams.
func requests(f *attacker) {
	firsts := []wire.Frame{
		&wire.Unsubscribe{Queue: f.Queue, Subscription: "nobody"},
		&wire.Retire{Queue: f.Queue, Producer: "nobody"},
		&wire.Purge{Queue: f.Queue},
		&wire.OpenConsumer{Queue: "no such queue"},
		&wire.OpenProducer{Queue: goodQueue, Want: wire.Replicated(5, wire.Flushed)},
	}
	f.eachConn(8*f.Size, func(_ int, c *endpoint.Conn) error {
		for k := 0; f.ctx.Err() == nil; k++ {
			s, err := f.open(c, firsts[k%len(firsts)])
			if err != nil {
				return err
			}
			err = f.firstAnswer(s, func(wire.Frame) {})
			f.did("requests", 1)
			if err != nil {
				return err
			}
		}
		return nil
	})
}
