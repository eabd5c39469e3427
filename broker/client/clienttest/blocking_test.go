//go:build full

package clienttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Unread bodies do not use up the connection's flow-control window.
func TestUnreadBodiesDoNotBlock(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // of a hang
		defer cancel()
		h := newRealNode(t)
		c := h.Client()
		p, err := c.Producer(ctx, "demo", client.ProducerOptions{Want: written})
		h.Check(err)
		body := pattern(1 << 20)
		for i := range endpoint.BodyStreamsMax {
			res, err := p.Publish(ctx, client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
			if err != nil || res.Outcome != client.OK {
				t.Fatalf("beside %d bodies that are not read: %+v, %v", i, res, err)
			}
			k, err := c.Consumer(ctx, "demo", client.ConsumerOptions{Subscription: fmt.Sprint("s", i), Limit: 1})
			if err != nil {
				t.Fatalf("beside %d bodies that are not read: %v", i, err)
			}
			defer k.Close()
		}
		h.Check(p.Close(ctx))
	})
}

// A refused message may be resent at once, even before its done callback has returned.
func TestSentAgainWhileDoneRuns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		p, b := s.identified(client.ProducerOptions{Window: 2}, 0, 1)
		heard, goOn := make(chan struct{}), make(chan struct{})
		must(t, p.Send(s.ctx, numbered(1, "x"), func(client.Result) { close(heard); <-goOn }))
		b.publish(1)
		b.send(&wire.Refused{Seq: 1, Code: wire.DiskFull})
		<-heard
		ended, cancel := context.WithCancel(s.ctx)
		cancel()
		r := s.results()
		for range 32 { // a context that has ended may be seen before the window is
			if err := p.Send(ended, numbered(1, "x"), r.done); !errors.Is(err, context.Canceled) {
				t.Errorf("it does not wait for its place: %v", err)
			}
		}
		close(goOn)
		must(t, p.Send(s.ctx, numbered(1, "x"), r.done))
		b.publish(1)
		b.send(&wire.EvidenceFrame{First: 1, Count: 1, Evidence: written, Term: 1})
		r.next(1, client.OK)
		b.close()
	})
}
