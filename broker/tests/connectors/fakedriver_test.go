//go:build full

package connectors_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// fakeBroker is another broker in memory, and its driver. A source reads one partition, and a sink adds to a set.
type fakeBroker struct {
	headers wire.Headers // of each message that it offers

	mu       sync.Mutex
	offered  uint64          // the last position of the partition
	acked    uint64          // the last position that was acknowledged
	received map[string]bool // bodies from sinks
	names    map[string]bool // driver.Options.Name of every connection
	failing  bool            // every connection is refused, with alternating reasons
	opens    int
}

const fakeBasis = "the fake broker writes without a flush"

func newFakeBroker() *fakeBroker {
	return &fakeBroker{received: make(map[string]bool), names: make(map[string]bool)}
}

// with calls f with the lock held.
func (b *fakeBroker) with(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (*fakeBroker) Protocol() string { return "fake" }

func (b *fakeBroker) Parse(s driver.Spec) (driver.Remote, error) {
	if len(s.Policy) > 0 {
		return nil, &driver.SpecError{Field: "spec.policy", Why: "has an unknown key"}
	}
	return fakeRemote{b, s.Source}, nil
}

type fakeRemote struct {
	b      *fakeBroker
	source bool
}

func (r fakeRemote) Bounds() driver.Guarantee {
	if r.source {
		return driver.Guarantee{Basis: "positions identify the messages"}
	}
	return driver.Guarantee{Evidence: wire.Stored(wire.Written), Basis: fakeBasis}
}

func (r fakeRemote) open(o driver.Options) (c *fakeConn, err error) {
	r.b.with(func() {
		r.b.names[o.Name] = true
		r.b.opens++
		c = &fakeConn{fakeRemote: r, position: r.b.acked}
		if r.b.failing {
			err = &driver.Error{
				Reason: []driver.Reason{driver.Unreachable, driver.NotFound}[r.b.opens%2], Advice: "wait",
				Err: fmt.Errorf("attempt %d failed \x1b[2J", r.b.opens),
			}
		}
	})
	return c, err
}

func (r fakeRemote) OpenSource(_ context.Context, o driver.Options) (driver.Source, error) {
	c, err := r.open(o)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (r fakeRemote) OpenSink(_ context.Context, o driver.Options) (driver.Sink, error) {
	c, err := r.open(o)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// fakeConn is a source or a sink.
type fakeConn struct {
	fakeRemote
	position uint64 // the last one that Receive returned
}

func (c *fakeConn) Guarantee() driver.Guarantee { return c.Bounds() }

func (*fakeConn) Close() error { return nil }

func (c *fakeConn) Receive(ctx context.Context) (list []driver.Received, err error) {
	for {
		c.b.with(func() {
			for c.position < c.b.offered {
				c.position++
				list = append(list, driver.Received{
					Message:   driver.Message{Body: fmt.Append(nil, c.position), Headers: c.b.headers},
					Partition: "p", Position: c.position,
				})
			}
		})
		if len(list) > 0 {
			return list, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func (c *fakeConn) Acknowledge(_ context.Context, list []driver.Received) error {
	if len(list) == 0 {
		return errors.New("nothing to acknowledge")
	}
	c.b.with(func() { c.b.acked = max(c.b.acked, list[len(list)-1].Position) })
	return nil
}

func (c *fakeConn) Send(_ context.Context, m driver.Sent, done func(error)) error {
	c.b.with(func() { c.b.received[string(m.Body)] = true })
	done(nil)
	return nil
}
