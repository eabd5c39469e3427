//go:build full

package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// One client has far more producers and consumers than one connection has streams. They all go on after a restart of
// the node.
func TestManyProducersAndConsumers(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		producers, consumers := 1000, 200
		if tier.IsLong() {
			producers, consumers = 5000, 1000
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		h := newRealNode(t)
		c := h.Client()
		each := func(n int, f func(i int) error) {
			t.Helper()
			errs := make([]error, n)
			var all sync.WaitGroup
			for i := range n {
				all.Go(func() { errs[i] = f(i) })
			}
			all.Wait()
			for i, err := range errs {
				if err != nil {
					t.Fatalf("number %d of %d: %v", i+1, n, err)
				}
			}
		}
		ps, ks := make([]*client.Producer, producers), make([]*client.Consumer, consumers)
		publish := func(i int) error {
			r, err := ps[i].Publish(ctx, client.Message{Bytes: []byte("body")})
			if err == nil && r.Outcome != client.OK {
				err = fmt.Errorf("result %+v", r)
			}
			return err
		}
		each(producers, func(i int) (err error) {
			o := client.ProducerOptions{Want: written, ID: fmt.Sprint("p", i), Window: 1, Patience: testTimeout}
			ps[i], err = c.Producer(ctx, "demo", o)
			return err
		})
		each(producers, publish)
		h.Restart(0)
		each(producers, publish)
		each(consumers, func(i int) (err error) {
			ks[i], err = c.Consumer(ctx, "demo", client.ConsumerOptions{Limit: 1, Patience: testTimeout})
			return err
		})
		each(consumers, func(i int) error {
			for d, err := range ks[i].Deliveries(ctx) {
				if err == nil {
					_, err = io.Copy(io.Discard, d.Body())
				}
				return err
			}
			return ctx.Err()
		})
		h.Check(c.Unsubscribe(ctx, "demo", "none"))
		each(consumers, func(i int) error { ks[i].Close(); return nil })
		each(producers, func(i int) error { return ps[i].Close(ctx) })
	})
}

// A node that keeps the connection alive and answers nothing cannot delay an open beyond its timeout.
func TestOpenTimesOut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		errs := make(chan error)
		go func() {
			_, err := s.c.Producer(ctx, "demo", client.ProducerOptions{Want: written, Patience: time.Second})
			errs <- err
		}()
		go func() {
			_, err := s.c.Consumer(ctx, "demo", client.ConsumerOptions{Patience: time.Second})
			errs <- err
		}()
		for range 2 {
			err := <-errs
			if _, ok := errors.AsType[*endpoint.UnreachableError](err); !ok || ctx.Err() != nil {
				t.Errorf("got %v, want an UnreachableError before the context ends", err)
			}
		}
	})
}

// Close returns although the node never ends the producer's stream.
func TestCloseDoesNotWaitForASilentNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		p, _ := s.producer(client.ProducerOptions{Want: written}, 100, 1<<20)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := errors.Join(p.Close(ctx), ctx.Err()); err != nil {
			t.Error(err)
		}
	})
}
