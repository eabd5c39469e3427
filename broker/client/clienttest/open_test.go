//go:build full

package clienttest_test

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// The first node redirects to a leader that has just died. Opening waits for the election, even for a stream that would
// not reconnect later, because nothing was published yet.
func TestFirstOpeningOutlivesALeader(t *testing.T) {
	for _, what := range []string{"producer", "consumer"} {
		virtual.Run(t, what, func(t *testing.T) {
			h := newMockCluster(t, 4)
			h.dial.Addrs = []string{h.nodes[0].addr, h.nodes[1].addr}
			dead := h.nodes[2].to(5)
			h.nodes[2].gone()
			h.nodes[0].says(dead, &wire.ErrorFrame{Code: wire.NoQuorum}, h.nodes[1].to(6))
			h.nodes[1].says(dead, hallOpened)
			var err error
			if what == "producer" {
				_, err = h.client().Producer(h.ctx, "demo", client.ProducerOptions{Want: written})
			} else {
				_, err = h.client().Consumer(h.ctx, "demo", client.ConsumerOptions{})
			}
			must(t, err)
			h.nodes[1].stream()
			h.end()
		})
	}
}

// If a node knows no leader, the client asks each other node once before it fails.
func TestFirstOpeningAsksTheOthers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for _, code := range []wire.Code{wire.NoQuorum, wire.NotReady} {
			h := newMockCluster(t, 4)
			h.dial.Addrs = []string{h.nodes[0].addr, h.nodes[1].addr, h.nodes[2].addr}
			no := &wire.ErrorFrame{Code: code}
			h.nodes[0].says(no)
			h.nodes[1].says(&wire.ErrorFrame{Code: wire.NotReady})
			h.nodes[2].says(no, hallOpened)
			c := h.client()
			_, err := c.Producer(h.ctx, "demo", client.ProducerOptions{Want: written})
			refusedWith(t, err, code) // the first that was asked has the word
			h.asked(1, 1, 1)
			if _, err = c.Producer(h.ctx, "demo", client.ProducerOptions{Want: written}); err != nil {
				t.Error(err)
			}
			h.nodes[2].stream()
			h.end()
		}
	})
}

// A caller limits the wait with its context, or disables it with a negative timeout.
func TestFirstOpeningEnds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 4)
		dead := h.nodes[2].to(5)
		h.nodes[2].gone()
		h.nodes[0].says(dead)
		c := h.client()
		if _, err := c.Producer(h.ctx, "demo", client.ProducerOptions{Want: written, Patience: -1}); err == nil {
			t.Error("opened")
		}
		h.asked(1)
		ctx, cancel := context.WithTimeout(h.ctx, 100*time.Millisecond)
		defer cancel()
		if _, err := c.Producer(ctx, "demo", client.ProducerOptions{Want: written}); err == nil || ctx.Err() == nil {
			t.Errorf("%v", err)
		}
		h.nodes[0].says(&wire.ErrorFrame{Code: wire.NoLevel})
		_, err := c.Producer(h.ctx, "demo", client.ProducerOptions{Want: written})
		refusedWith(t, err, wire.NoLevel)
	})
}

// outageDialer connects to the first node of a mock cluster, after a number of dials that time out.
type outageDialer struct {
	client.Resolver
	h        *mockCluster
	timeouts atomic.Int64
	last     *endpoint.Conn
}

func (d *outageDialer) Dial(ctx context.Context) (_ transport.Conn, err error) {
	if d.timeouts.Add(-1) >= 0 {
		time.Sleep(time.Millisecond)
		return nil, context.DeadlineExceeded
	}
	o := endpoint.DialOptions{Identity: d.h.dial.Identity, Trust: d.h.dial.Trust}
	if d.last, err = endpoint.Dial(ctx, d.h.nodes[0].addr, o); err != nil {
		return nil, err
	}
	return transport.QUIC(d.last), nil
}

// While no node answers, opening goes on dialing for its whole Patience.
func TestFirstOpeningOutlivesAnOutage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 2)
		h.nodes[0].says(hallOpened)
		d := &outageDialer{h: h}
		h.dial.Resolver = d
		c := h.client()
		d.last.Close()

		d.timeouts.Store(math.MaxInt64)
		_, err := c.Producer(h.ctx, "demo", client.ProducerOptions{Want: written, Patience: 50 * time.Millisecond})
		if _, ok := errors.AsType[*endpoint.UnreachableError](err); !ok {
			t.Fatalf("opening returned %v after its Patience, want an UnreachableError", err)
		}

		d.timeouts.Store(20)
		_, err = c.Producer(h.ctx, "demo", client.ProducerOptions{Want: written})
		must(t, err)
		h.nodes[0].stream()
		h.end()
	})
}
