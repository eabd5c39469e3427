//go:build full

package connectortest_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/internal/host/wait"
)

// rig is a cluster with the queue "q", and a directory for connectors.
type rig struct {
	*inprocess.Cluster
	files string
	queue string // that is looked at
}

func newRig(t testing.TB) *rig {
	t.Helper()
	r := &rig{inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminRole), t.TempDir(), "q"}
	r.MakeQueue("q", control.QueueSpec{})
	return r
}

func sourceSpec() control.ConnectorSpec {
	return control.ConnectorSpec{
		Protocol: connector.Protocol, Direction: "source", Address: "f", Queue: "q", Evidence: "stored:flushed", Loss: "none",
	}
}

func sinkSpec() control.ConnectorSpec {
	return control.ConnectorSpec{
		Protocol: connector.Protocol, Direction: "sink", Address: "f", Queue: "q", Evidence: "flushed", Loss: "duplicates",
	}
}

func with(s control.ConnectorSpec, policy ...string) control.ConnectorSpec {
	s.Policy = make(map[string]string)
	for i := 0; i < len(policy); i += 2 {
		s.Policy[policy[i]] = policy[i+1]
	}
	return s
}

func (r *rig) options(spec control.ConnectorSpec) connector.Options {
	return connector.Options{
		UID: 7, Spec: spec, Dir: r.files, Client: r.ClientOptions(),
		Poll: 2 * time.Millisecond, BackoffMax: 50 * time.Millisecond,
	}
}

// run is a connector that runs.
type run struct {
	connector.Connector
	r    *rig
	end  context.CancelFunc
	done chan error
}

func (r *rig) run(o connector.Options) *run { return r.begin(connector.New(o)) }

func (r *rig) begin(c connector.Connector) *run {
	ctx, end := context.WithCancel(r.Ctx)
	u := &run{Connector: c, r: r, end: end, done: make(chan error, 1)}
	go func() { u.done <- u.Run(ctx) }()
	r.T.Cleanup(end)
	return u
}

// stop ends it and waits.
func (u *run) stop() {
	u.r.T.Helper()
	u.end()
	u.finished()
}

func (u *run) finished() {
	u.r.T.Helper()
	select {
	case err := <-u.done:
		u.r.Check(err)
	case <-u.r.Ctx.Done():
		u.r.T.Fatalf("it does not end: %+v", u.Status())
	}
}

// until waits until the status is as wanted.
func (u *run) until(what string, ok func(connector.Status) bool) connector.Status {
	u.r.T.Helper()
	for {
		s := u.Status()
		if ok(s) {
			return s
		}
		if u.r.Ctx.Err() != nil {
			u.r.T.Fatalf("never %s: %+v", what, s)
		}
		wait.Sleep(u.r.Ctx, time.Millisecond)
	}
}

func (u *run) untilAt(position uint64) {
	u.r.T.Helper()
	u.until(fmt.Sprint("at ", position), func(s connector.Status) bool { return s.Position >= position })
}

func (u *run) untilWhy(phase control.Phase, reason string) connector.Status {
	u.r.T.Helper()
	return u.until(reason, func(s connector.Status) bool { return s.Phase == phase && s.Reason == reason })
}

func (r *rig) path(name string) string { return filepath.Join(r.files, name) }

func (r *rig) write(name, text string) {
	r.T.Helper()
	r.Check(os.WriteFile(r.path(name), []byte(text), 0o600))
}

func (r *rig) grow(name, text string) {
	r.T.Helper()
	f, err := os.OpenFile(r.path(name), os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(text)
	}
	if err == nil {
		err = f.Close()
	}
	r.Check(err)
}

func (r *rig) read(name string) string {
	r.T.Helper()
	b, err := os.ReadFile(r.path(name))
	r.Check(err)
	return string(b)
}

func (r *rig) remove(name string) {
	r.T.Helper()
	r.Check(os.Remove(r.path(name)))
}

const stateName = ".weida-connector-7.state"

// message is one that is in the queue.
type message struct {
	seq  uint64
	body string
}

// inQueue is what is in the queue, in order.
func (r *rig) inQueue() (list []message) {
	r.T.Helper()
	for d := range r.Each(r.Client().Peek(r.Ctx, r.queue, client.PeekOptions{})) {
		b := r.Body(d)
		if d.Producer != "connector-7" {
			r.T.Errorf("message %d is from %q", d.Offset, d.Producer)
		}
		list = append(list, message{d.Seq, string(b)})
	}
	return list
}

// holds compares the queue with lines, the first of which is number first.
func (r *rig) holds(first uint64, lines ...string) {
	r.T.Helper()
	got := r.inQueue()
	if len(got) != len(lines) {
		r.T.Fatalf("%d messages, want %d", len(got), len(lines))
	}
	for i, m := range got {
		if m.seq != first+uint64(i) || m.body != lines[i] {
			r.T.Fatalf("message %d is %d %.40q, want %d %.40q", i, m.seq, m.body, first+uint64(i), lines[i])
		}
	}
}

// publish sends messages without a connector.
func (r *rig) publish(bodies ...string) {
	r.T.Helper()
	p := r.Producer(r.Client(), "q", client.ProducerOptions{Want: wire.Stored(wire.Written)})
	for _, b := range bodies {
		m := client.Message{Body: strings.NewReader(b), Length: int64(len(b))}
		if err := p.Send(r.Ctx, m, func(res client.Result) {
			if res.Outcome != client.OK {
				r.T.Errorf("%+v", res)
			}
		}); err != nil {
			r.T.Fatal(err)
		}
	}
	r.Check(p.Close(r.Ctx))
}

// numbered is n lines that tell their number.
func numbered(from, n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprint("line ", from+i))
	}
	return lines
}

func text(lines []string) string { return strings.Join(lines, "\n") + "\n" }

// drain accepts n messages of a queue.
func (r *rig) drain(queue string, n int) (bodies []string) {
	r.T.Helper()
	k := r.Consumer(r.Client(), queue, client.ConsumerOptions{Subscription: "drain", Limit: uint64(n)})
	defer k.Close()
	for d := range r.Each(k.Deliveries(r.Ctx)) {
		b := r.Body(d)
		bodies = append(bodies, string(b))
		r.Check(d.Accept(r.Ctx))
	}
	if _, err := k.Flush(r.Ctx); err != nil {
		r.T.Fatal(err)
	}
	return bodies
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
