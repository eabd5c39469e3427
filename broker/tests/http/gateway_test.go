//go:build full

package http_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/session/gateway"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/memory"
)

// newGateway returns a gateway to a node with the queue q. Every caller has the same key there.
func newGateway(t *testing.T) (g *gateway.Gateway, node *broker.Node, dials *atomic.Int64) {
	r := inprocess.Start(t, 1, inprocess.Seedless)
	r.MakeQueue("q", control.QueueSpec{})
	g, dials = gatewayTo(t, r.ClientOptions())
	return g, r.Nodes[0], dials
}

func gatewayTo(t *testing.T, o client.Options) (g *gateway.Gateway, dials *atomic.Int64) {
	o.Single = true
	dials = new(atomic.Int64)
	g = gateway.New(gateway.Options{
		Running: t.Context(),
		Dial: func(ctx context.Context, _ endpoint.Fingerprint) (*client.Client, error) {
			dials.Add(1)
			return client.Dial(ctx, o)
		},
	})
	t.Cleanup(g.Close)
	return g, dials
}

func TestRequestsReuseConnectionAndProducer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		g, node, dials := newGateway(t)
		publish := func(seq, offset uint64) {
			t.Helper()
			res := g.Publish(t.Context(), endpoint.Fingerprint{1}, &gateway.Request{
				Queue: "q", Want: wire.Stored(wire.Flushed), Producer: "p", Seq: seq,
				Messages: make([]gateway.Message, 1),
			})[0]
			if res.Outcome != client.OK || res.Offset != offset {
				t.Fatalf("sequence %d: %+v, %v", seq, res, res.Err)
			}
		}
		publish(9, 0)
		first := gateway.NewestProducer(g)
		for i, seq := range []uint64{3, 8, 1} {
			publish(seq, uint64(i+1))
			publish(9, 0)
		}
		if dials.Load() != 1 || gateway.NewestProducer(g) != first {
			t.Errorf("%d dials, or another producer", dials.Load())
		}
		if connections, producers := gateway.SweepAll(g); connections+producers > 0 {
			t.Errorf("%d connections and %d producers are left", connections, producers)
		}
		publish(3, 1)
		if live, _ := node.Live(node.Registry().Queues[0].Metadata.UID); dials.Load() != 2 || live.In != 4 {
			t.Errorf("%d dials, %+v", dials.Load(), live)
		}
	})
}

// A producer keeps a buffer for each message of a batch, so few such producers stay open.
func TestIdleProducersAreBoundedInMemory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		g, _, _ := newGateway(t)
		const batch, size = 1000, 4 << 10
		messages := make([]gateway.Message, batch)
		messages[0].Body = make([]byte, size) // any slot may have held it
		const most = memory.Default / memory.IdleProducersDivisor / (batch * size)
		for i := range most + 1 {
			res := g.Publish(t.Context(), endpoint.Fingerprint{1}, &gateway.Request{
				Queue: "q", Want: wire.Stored(wire.Written), Producer: fmt.Sprint("p", i), Seq: 1,
				Messages: messages,
			})[batch-1]
			if res.Outcome != client.OK {
				t.Fatalf("batch %d: %+v, %v", i, res, res.Err)
			}
		}
		if n := gateway.IdleProducers(g); n == 0 || n > most {
			t.Errorf("%d producers are kept, want 1 to %d", n, most)
		}
		if _, left := gateway.SweepAll(g); left != 0 {
			t.Errorf("%d producers or bytes are left", left)
		}
	})
}

// The pool's own rules need no node, so its dials never end here.
func TestConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	running, stop := context.WithCancel(t.Context())
	dialing := make(chan struct{})
	g := gateway.New(gateway.Options{
		Running: running,
		Dial: func(ctx context.Context, _ endpoint.Fingerprint) (*client.Client, error) {
			dialing <- struct{}{}
			<-ctx.Done()
			return nil, ctx.Err()
		},
	})
	defer g.Close()
	defer stop()
	ended := make(chan *wire.Error, gateway.ConnectionsMax+1)
	settle := func(ctx context.Context, caller int) {
		_, err := g.Settle(ctx, endpoint.Fingerprint{byte(caller), byte(caller >> 8)}, "q", nil)
		ended <- err
	}
	leaving, leave := context.WithCancel(t.Context())
	go settle(leaving, 0)
	<-dialing
	for caller := 1; caller < gateway.ConnectionsMax; caller++ {
		go settle(t.Context(), caller)
		<-dialing
	}
	settle(t.Context(), gateway.ConnectionsMax)
	if err := <-ended; err.Code != wire.Overloaded {
		t.Errorf("one caller too many: %v", err)
	}
	leave()
	if err := <-ended; err == nil {
		t.Error("a settle without a connection succeeded")
	}
	go settle(t.Context(), gateway.ConnectionsMax)
	select {
	case <-dialing: // it took the place of the unused connection
	case err := <-ended:
		t.Errorf("after a caller has left: %v", err)
	}
}
