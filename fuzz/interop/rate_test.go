package interop

import (
	"context"
	"errors"
	"testing"
	"time"

	"weida/broker/control"
)

// rateBesideBareClient logs a connector's rate and that of the bare client for the same messages. The queue is flushed
// and has one replica. Without WEIDA_LONG it does nothing, so call it from a test that checks something else, and not
// in parallel with others.
func rateBesideBareClient(t *testing.T, sys system, d direction) {
	if !long {
		return
	}
	r := newRig(t, 1)
	n := messageCount()
	list := numbered(0, n)
	rate := func(do func()) float64 {
		began := time.Now()
		do()
		return float64(n) / time.Since(began).Seconds()
	}

	name := uniqueName("bare")
	r.step("create "+name, func(ctx context.Context) error { return sys.Create(ctx, name) })
	bare := rate(func() {
		r.step("bare publish", func(ctx context.Context) error { return sys.Publish(ctx, name, list) })
	})
	if d == source {
		left := n
		bare = rate(func() {
			r.step("bare consume", func(ctx context.Context) error {
				err := sys.Consume(ctx, name, func(message) bool { left--; return left > 0 })
				if err == nil && left > 0 {
					err = errors.New("messages are missing")
				}
				return err
			})
		})
	}

	f := r.newFlow(sys, d)
	f.create(control.QueueSpec{})
	f.feed(list)
	connector := rate(func() {
		f.apply()
		// Each poll costs the node and this process about a millisecond.
		r.poll(50*time.Millisecond, "all messages have moved", f.hasMoved(n))
	})
	f.arrived(n)
	t.Logf("rate of the %s %s: %.0f messages/s; bare client: %.0f messages/s; ratio %.2f (%d messages of %d bytes)",
		f.spec.Protocol, d, connector, bare, connector/bare, n, bodySize)
}
