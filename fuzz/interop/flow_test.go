//go:build system

package interop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
)

// flow is a connector with its queue and its destination on the other broker.
type flow struct {
	*rig
	sys       system
	direction direction
	name      string // of the connector
	remote    string // name of the destination
	spec      control.ConnectorSpec
	exchange  string // if set, a source publishes to it, and the spec's queue is bound to it
}

// newFlow prepares a flow whose three parts have one new name. It creates none of them.
func (r *rig) newFlow(sys system, d direction) *flow {
	name := uniqueName(string(d))
	return r.flowBetween(sys, d, name, name)
}

// flowBetween prepares a flow between a queue and a destination. The connector runs on n1.
func (r *rig) flowBetween(sys system, d direction, queue, remote string) *flow {
	spec := sys.Spec(d, remote)
	spec.Direction, spec.Queue = string(d), queue
	policy := map[string]string{"node": "n1", "user": user, "passwordFile": passwordFile}
	maps.Copy(policy, spec.Policy)
	spec.Policy = policy
	return &flow{rig: r, sys: sys, direction: d, name: uniqueName("connector"), remote: remote, spec: spec}
}

// create creates the queue and the destination.
func (f *flow) create(queue control.QueueSpec) {
	f.t.Helper()
	f.createQueue(f.spec.Queue, queue)
	f.createRemote()
}

func (f *flow) createRemote() {
	f.t.Helper()
	f.step("create "+f.remote, func(ctx context.Context) error { return f.sys.Create(ctx, f.remote) })
}

func (f *flow) manifest() *adminclient.Manifest {
	spec := f.spec
	if f.exchange != "" {
		spec.Queue, spec.Exchange = "", f.exchange
	}
	return adminclient.NewManifest(control.KindConnector, f.name, spec)
}

// apply creates or changes the connector.
func (f *flow) apply() {
	f.t.Helper()
	f.mustPut(f.manifest())
}

// connectorState is what the tests read of a connector.
type connectorState struct {
	Status   control.Status
	Activity status.ConnectorActivity
}

// state asks n1 about the connector.
func (f *flow) state() (s connectorState, err error) {
	c, err := f.Nodes[0].API.Get(f.ctx, control.KindConnector, f.name)
	if err != nil {
		return s, err
	}
	return *adminclient.As[connectorState](c), nil
}

// explain adds the connector's state to an error.
func (f *flow) explain(err error) error {
	if err == nil {
		return nil
	}
	s, _ := f.state() // only diagnostics
	return fmt.Errorf("%w; connector %s: %+v", err, f.name, s.Activity)
}

// degraded waits until the connector has stopped for one of the reasons.
func (f *flow) degraded(reasons ...driver.Reason) (s connectorState) {
	f.t.Helper()
	f.within(fmt.Sprintf("%s is Degraded with %v", f.name, reasons), func() (err error) {
		s, err = f.state()
		if a := s.Activity; err == nil &&
			(a.Phase != control.Degraded || !slices.Contains(reasons, driver.Reason(a.Reason))) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	return s
}

// feed gives messages to the side that the connector reads, and waits until they are confirmed.
func (f *flow) feed(list []message) {
	f.t.Helper()
	f.step("feed "+f.name, func(ctx context.Context) error { return f.send(ctx, list) })
}

// send is feed for any goroutine.
func (f *flow) send(ctx context.Context, list []message) error {
	if f.direction == source {
		return f.sys.Publish(ctx, f.remote, list)
	}
	return f.publish(ctx, f.spec.Queue, list)
}

// publish stores each message once in a queue, also if a node fails meanwhile.
func (r *rig) publish(ctx context.Context, queue string, list []message) error {
	o := client.ProducerOptions{Want: wire.Stored(wire.Written), ID: uniqueName("test"), Patience: hang}
	p, err := r.client.Producer(ctx, queue, o)
	if err != nil {
		return err
	}
	var failed error
	var once sync.Once
	done := func(res client.Result) {
		if res.Outcome != client.OK {
			once.Do(func() { failed = fmt.Errorf("publish to %s: %+v", queue, res) })
		}
	}
	for _, m := range list {
		msg := client.Message{Bytes: m.Body, Headers: m.weidaHeaders(), Want: p.DefaultWant()}
		if len(m.Body) > 64<<10 {
			msg.Bytes, msg.Body, msg.Length = nil, bytes.NewReader(m.Body), int64(len(m.Body))
		}
		if err = p.Send(ctx, msg, done); err != nil {
			break
		}
	}
	err = errors.Join(err, p.Close(ctx))
	return errors.Join(err, failed)
}

func (m message) weidaHeaders() (list wire.Headers) {
	if m.Key != "" {
		list = append(list, wire.Header{Key: driver.HeaderKey, Value: m.Key})
	}
	if m.ContentType != "" {
		list = append(list, wire.Header{Key: driver.HeaderContentType, Value: m.ContentType})
	}
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		list = append(list, wire.Header{Key: name, Value: m.Headers[name]})
	}
	return list
}

// peek passes a queue's messages from offset *next on to each, and advances *next.
func (r *rig) peek(queue string, next *uint64, each func(message)) error {
	for d, err := range r.client.Peek(r.ctx, queue, client.PeekOptions{From: *next}) {
		if err != nil {
			return err
		}
		m := message{
			Key: d.Headers.Get(driver.HeaderKey), ContentType: d.Headers.Get(driver.HeaderContentType),
			Headers: make(map[string]string),
		}
		if m.Body, err = io.ReadAll(d.Body()); err != nil {
			return err
		}
		for _, h := range d.Headers {
			m.Headers[h.Key] = h.Value
		}
		each(m)
		*next = d.Offset + 1
	}
	return nil
}

// moved returns how many messages the connector has moved, as its queue counts them.
func (f *flow) moved() (int, error) {
	l, err := f.live(f.spec.Queue)
	switch {
	case err != nil:
		return 0, err
	case f.direction == source:
		return int(l.In), nil
	}
	return int(l.Accepted), nil
}

// hasMoved returns a condition that holds once the connector has moved n messages.
func (f *flow) hasMoved(n int) func() error {
	return func() error {
		moved, err := f.moved()
		if err == nil && moved < n {
			err = fmt.Errorf("%d of %d messages have moved", moved, n)
		}
		return f.explain(err)
	}
}

// arrived waits until the messages numbered below n are on the side that the connector writes, and returns the number
// of duplicates. These fail the test unless the spec names them. For a sink, call it once.
func (f *flow) arrived(n int) int {
	f.t.Helper()
	f.within("the connector has moved all messages", f.hasMoved(n))
	y := newTally(n)
	if f.direction == source {
		var next uint64
		f.within("the queue has all messages", func() error {
			err := f.peek(f.spec.Queue, &next, func(m message) { y.add(m) })
			f.must(y.err)
			return f.explain(errors.Join(err, y.incomplete()))
		})
	} else {
		f.step("read "+f.remote, func(ctx context.Context) error {
			err := f.sys.Consume(ctx, f.remote, y.add)
			return errors.Join(err, y.incomplete())
		})
	}
	if y.duplicates > 0 && !f.names(driver.LossDuplicates) {
		f.t.Errorf("%s repeated %d messages, and its loss is %q", f.name, y.duplicates, f.spec.Loss)
	}
	return y.duplicates
}

// names reports whether the spec names a loss.
func (f *flow) names(loss string) bool { return slices.Contains(f.losses(), loss) }

func (f *flow) losses() []string { return strings.Fields(strings.ReplaceAll(f.spec.Loss, ",", " ")) }
