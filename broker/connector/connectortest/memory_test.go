//go:build full

package connectortest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/slowlock"
)

// memory is another broker, and its driver. Change its fields with set while a connector runs.
type memory struct {
	mu      slowlock.Mutex
	changed chan struct{} // closed by set
	bounds  driver.Guarantee
	found   driver.Guarantee
	options driver.Options // of the last connection
	opens   int
	onOpen  func(driver.Options) error

	log      []driver.Received
	settled  []bool
	rejected []string
	stream   string            // if set, the broker keeps no acknowledgements, and a source resumes this partition
	onAck    func(n int) error // an error loses the acknowledgement

	reader       int            // the number of the connection that last began to receive
	missed       map[int]uint64 // by connection: a position that another instance takes from under it
	onPositioned func(connection int)
	onFirstRead  func(connection int) // it runs within set

	sent   []driver.Sent
	onSend func(driver.Sent) error // the confirmation; errHold holds it back
	held   []func(error)
}

var errHold = errors.New("hold")

func newMemory() *memory {
	return &memory{
		changed: make(chan struct{}), bounds: driver.Guarantee{Evidence: wire.Replicated(5, wire.Flushed)},
		found: driver.Guarantee{Evidence: wire.Stored(wire.Flushed), Basis: "It is a test."},
	}
}

func (m *memory) set(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *memory) is(condition func() bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return condition()
}

func (m *memory) add(partition string, position uint64, body string) {
	m.put(driver.Received{Message: driver.Message{Body: []byte(body)}, Partition: partition, Position: position})
}

func (m *memory) put(r driver.Received) { m.set(func() { m.putLocked(r) }) }

func (m *memory) putLocked(r driver.Received) {
	r.Tag = uint64(len(m.log))
	m.log, m.settled = append(m.log, r), append(m.settled, false)
}

// fill adds n messages, with the positions from first on if partition is set, and returns their bodies.
func (m *memory) fill(partition string, first, n int) []string {
	bodies := numbered(first, n)
	for i, b := range bodies {
		m.add(partition, uint64(first+i), b)
	}
	return bodies
}

func (m *memory) allSettled() bool {
	return m.is(func() bool { return !slices.Contains(m.settled, false) })
}

func (m *memory) bodies() (list []string) {
	m.set(func() {
		for _, s := range m.sent {
			list = append(list, string(s.Body))
		}
	})
	return list
}

func (m *memory) Protocol() string         { return "memory" }
func (m *memory) Bounds() driver.Guarantee { return m.bounds }

func (m *memory) Parse(s driver.Spec) (driver.Remote, error) {
	for key := range s.Policy {
		return nil, &driver.SpecError{Field: "spec.policy", Why: "has the unknown key " + key}
	}
	return m, nil
}

func (m *memory) open(o driver.Options) (c *memoryConnection, err error) {
	m.set(func() {
		if m.opens, m.options = m.opens+1, o; m.onOpen != nil {
			err = m.onOpen(o)
		}
		c = &memoryConnection{m: m, number: m.opens}
	})
	return c, err
}

func (m *memory) OpenSink(_ context.Context, o driver.Options) (driver.Sink, error) { return m.open(o) }

func (m *memory) OpenSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	c, err := m.open(o)
	if err == nil && m.stream != "" {
		var p driver.Progress
		p, err = o.Stored(ctx, m.stream)
		c.next = int(p.Complete)
	}
	if m.onPositioned != nil {
		m.onPositioned(c.number)
	}
	return c, err
}

type memoryConnection struct {
	m       *memory
	number  int
	reading bool
	next    int
}

func (c *memoryConnection) Close() error { return nil }

func (c *memoryConnection) Guarantee() (g driver.Guarantee) {
	c.m.set(func() { g = c.m.found })
	return g
}

func (c *memoryConnection) Probe(context.Context) (driver.Guarantee, error) {
	return c.Guarantee(), nil
}

func (c *memoryConnection) Receive(ctx context.Context) (batch []driver.Received, _ error) {
	if !c.reading {
		c.m.set(func() {
			if c.reading, c.m.reader = true, c.number; c.m.onFirstRead != nil {
				c.m.onFirstRead(c.number)
			}
		})
	}
	for {
		c.m.mu.Lock()
		for ; c.next < len(c.m.log) && len(batch) < 100; c.next++ {
			if missed, ok := c.m.missed[c.number]; ok && missed == c.m.log[c.next].Position {
				continue
			}
			if !c.m.settled[c.next] || c.m.stream != "" {
				batch = append(batch, c.m.log[c.next])
			}
		}
		changed := c.m.changed
		c.m.mu.Unlock()
		if len(batch) > 0 {
			return batch, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (c *memoryConnection) Acknowledge(_ context.Context, batch []driver.Received) (err error) {
	c.m.set(func() {
		if c.m.onAck != nil {
			err = c.m.onAck(len(batch))
		}
		for _, r := range batch {
			c.m.settled[r.Tag] = c.m.settled[r.Tag] || err == nil
		}
	})
	return err
}

func (c *memoryConnection) Reject(_ context.Context, r driver.Received, why error) error {
	c.m.set(func() {
		c.m.settled[r.Tag], c.m.rejected = true, append(c.m.rejected, fmt.Sprint(r.Position, ": ", why))
	})
	return nil
}

func (c *memoryConnection) Send(_ context.Context, s driver.Sent, done func(error)) (err error) {
	c.m.set(func() {
		if c.m.onSend != nil {
			err = c.m.onSend(s)
		}
		if errors.Is(err, errHold) {
			c.m.held = append(c.m.held, done)
		}
		if err == nil || errors.Is(err, errHold) {
			c.m.sent = append(c.m.sent, s)
		}
	})
	if !errors.Is(err, errHold) {
		done(err)
	}
	return nil
}

func memorySpec(direction, loss string, policy ...string) control.ConnectorSpec {
	return with(control.ConnectorSpec{
		Protocol: "memory", Direction: direction, Address: "memory://here", Queue: "q",
		Evidence: "stored:flushed", Loss: loss,
	}, policy...)
}

// through returns the options of a connector to m. It has no directory.
func (r *rig) through(m *memory, spec control.ConnectorSpec) connector.Options {
	o := r.options(spec)
	o.Dir, o.Drivers, o.Cluster, o.Probe = "", []driver.Driver{m}, "c1", 20*time.Millisecond
	return o
}

func (u *run) untilTrue(what string, ok func() bool) connector.Status {
	u.r.T.Helper()
	return u.until(what, func(connector.Status) bool { return ok() })
}

// untilRetried waits for n more attempts.
func (u *run) untilRetried(n uint64) connector.Status {
	u.r.T.Helper()
	n += u.Status().Attempts
	return u.until("retried", func(s connector.Status) bool { return s.Attempts >= n })
}

func (r *rig) change(spec control.QueueSpec) {
	r.T.Helper()
	r.ApplyQueue("q", spec)
}

// limited creates a queue, and makes it the one that is looked at.
func (r *rig) limited(spec control.QueueSpec) string {
	r.T.Helper()
	r.queue = "limited"
	r.MakeQueue(r.queue, spec)
	return r.queue
}

// peek returns the messages in the queue, and their bodies.
func (r *rig) peek() (list []*client.Delivery, bodies []string) {
	r.T.Helper()
	for d := range r.Each(r.Client().Peek(r.Ctx, r.queue, client.PeekOptions{})) {
		b := r.Body(d)
		list, bodies = append(list, d), append(bodies, string(b))
	}
	return list, bodies
}

func (r *rig) has(want ...string) {
	r.T.Helper()
	_, got := r.peek()
	r.same(got, want)
}

func (r *rig) same(got, want []string) {
	r.T.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			r.T.Fatalf("message %d is %.40q, want %.40q", i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		r.T.Fatalf("%d messages, want %d", len(got), len(want))
	}
}

func sorted(list []string) []string { return slices.Sorted(slices.Values(list)) }
