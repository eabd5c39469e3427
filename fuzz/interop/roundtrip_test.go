//go:build system

package interop

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"

	"weida/broker/control"
)

// roundTrip checks that body, key, content type and headers survive the way from the other broker through weida and
// back, and the way from weida through the other broker and back.
func roundTrip(t *testing.T, sys system) {
	r := newRig(t, 1)
	body := []byte("{\"order\": 7}\x00\xff\n")

	// The other broker, a queue, the other broker.
	in := r.newFlow(sys, source)
	in.create(control.QueueSpec{})
	sent := message{body, sys.Key(in.remote), "application/json", map[string]string{
		"X-Trace-Id": "4bf92f35", "tenant": "Zürich 1",
	}}
	in.feed([]message{sent})
	in.apply()
	want := sent
	want.Headers = make(map[string]string)
	for name, value := range sent.Headers {
		want.Headers[strings.ToLower(name)] = value
	}
	r.expect("in the queue", r.firstOf(in), want)
	out := r.flowBetween(sys, sink, in.spec.Queue, uniqueName("back"))
	out.createRemote()
	out.apply()
	r.within("the sink has moved the message", out.hasMoved(1))
	want = sent
	if sys.Key(out.remote) != sent.Key {
		want.Key = "" // the key belongs to the first destination
	}
	r.expect("back at the other broker", out.firstRemote(), want)

	// A queue, the other broker, a queue.
	out = r.newFlow(sys, sink)
	out.create(control.QueueSpec{})
	sent = message{body, sys.Key(out.remote), "text/plain; charset=utf-8", map[string]string{
		"x-trace-id": "00f067aa", "a.b_c": "1", "message-id": "m-1", "correlation-id": "c-1", "content-encoding": "gzip",
	}}
	out.feed([]message{sent})
	out.apply()
	in = r.flowBetween(sys, source, uniqueName("back"), out.remote)
	r.createQueue(in.spec.Queue, control.QueueSpec{})
	in.apply()
	r.expect("back in a queue", r.firstOf(in), sent)
}

// firstOf waits for the first message in a flow's queue.
func (r *rig) firstOf(f *flow) message {
	r.t.Helper()
	var list []message
	var next uint64
	r.within("a message is in the queue", func() error {
		err := r.peek(f.spec.Queue, &next, func(m message) { list = append(list, m) })
		if err == nil && len(list) == 0 {
			err = fmt.Errorf("queue %s is empty", f.spec.Queue)
		}
		return f.explain(err)
	})
	return list[0]
}

// firstRemote waits for the first message in a flow's destination.
func (f *flow) firstRemote() (first message) {
	f.t.Helper()
	f.step("read "+f.remote, func(ctx context.Context) error {
		return f.sys.Consume(ctx, f.remote, func(m message) bool { first = m; return false })
	})
	return first
}

// expect compares messages. got may have further headers, and any key if want has none.
func (r *rig) expect(where string, got, want message) {
	r.t.Helper()
	headers := maps.Clone(got.Headers)
	maps.DeleteFunc(headers, func(name, _ string) bool { _, ok := want.Headers[name]; return !ok })
	if !bytes.Equal(got.Body, want.Body) || want.Key != "" && got.Key != want.Key ||
		got.ContentType != want.ContentType || !maps.Equal(headers, want.Headers) {
		r.t.Errorf("%s:\n got %q\nwant %q", where, got, want)
	}
}
