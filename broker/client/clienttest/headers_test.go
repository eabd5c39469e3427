//go:build full

package clienttest_test

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

var traced = wire.Headers{{Key: "trace", Value: "t\x00\xff"}, {Key: "empty"}}

// workNode is a real node with a client.
type workNode struct {
	*realNode
	cl *client.Client
}

// newWorkNode gives the queue "demo" a delivery policy.
func newWorkNode(t *testing.T, policy control.DeliveryPolicy) workNode {
	t.Helper()
	h := newRealNode(t)
	h.MakeQueue("demo", control.QueueSpec{Delivery: policy})
	return workNode{h, h.Client()}
}

func (h workNode) publish(m client.Message) {
	h.T.Helper()
	if _, err := h.cl.PublishMessage(h.Ctx, "demo", m); err != nil {
		h.T.Fatal(err)
	}
}

func (h workNode) uid() uint64 { return h.Queue("demo").Metadata.UID }

// consume opens a consumer that ends with the test.
func (h workNode) consume(t *testing.T, o client.ConsumerOptions) (*client.Consumer, *puller) {
	t.Helper()
	k, err := h.cl.Consumer(t.Context(), "demo", o)
	must(t, err)
	t.Cleanup(k.Close)
	return k, (&script{t: t, ctx: t.Context()}).pull(k)
}

// Headers move a body across each size at which it is stored in another way. A delivery, a peek and both exports show
// the payload alone, also after a restart.
func TestHeadersAtEveryBodySize(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, ctx := newWorkNode(t, control.DeliveryPolicy{}), t.Context()
		prefix := len(traced.Append(nil))
		sizes := []int{0, 1}
		for _, edge := range []int{wire.InlineMax, segment.MediumMax} {
			sizes = append(sizes, edge-prefix, edge-prefix+1, edge, edge+1)
		}
		total := 0
		all := bytes.Repeat([]byte("0123456789abcdefg"), segment.MediumMax/16)
		for _, n := range sizes {
			h.publish(client.Message{Bytes: all[:n], Headers: wire.Headers{{Key: "Trace", Value: traced[0].Value}, traced[1]}})
			total += n + prefix
		}
		h.cl.Close()
		h.Restart(0)
		h.cl = h.Client()
		seen := map[string]int{}
		check := func(how string, offset uint64, length int64, headers wire.Headers, body io.Reader) {
			seen[how]++
			want := all[:sizes[offset]]
			got, err := io.ReadAll(body)
			if err != nil || !bytes.Equal(got, want) || length != int64(len(want)) || !slices.Equal(headers, traced) {
				t.Errorf("%s of %d bytes: length %d, read %d, headers %q, %v", how, len(want), length, len(got), headers, err)
			}
		}
		for d := range h.Each(h.cl.Peek(ctx, "demo", client.PeekOptions{})) {
			check("peek", d.Offset, d.Length, d.Headers, d.Body())
		}
		o := client.ExportOptions{UID: h.uid(), End: uint64(len(sizes))}
		if err := h.cl.Export(ctx, "demo", o, func(offset uint64, length int64, body io.Reader) error {
			check("export", offset, length, traced, body)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if err := h.cl.ExportMessages(ctx, "demo", o, func(m client.Exported, body io.Reader) error {
			check("export with headers", m.Offset, m.Length, m.Headers, body)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		inv, err := h.cl.Inventory(ctx, "demo", client.InventoryOptions{UID: o.UID})
		if err != nil || inv.Bytes != uint64(total) {
			t.Errorf("the inventory has %d bytes, want %d: %v", inv.Bytes, total, err)
		}
		_, taken := h.consume(t, client.ConsumerOptions{})
		for offset, n := range sizes {
			d := taken.get(uint64(offset))
			if check("delivery", d.Offset, d.Length, d.Headers, d.Body()); d.Digest != xxh3.Hash128(all[:n]).Bytes() {
				t.Errorf("the digest of %d bytes is not that of the payload", n)
			}
		}
		for _, how := range []string{"peek", "export", "export with headers"} {
			if seen[how] != len(sizes) {
				t.Errorf("%s had %d messages of %d", how, seen[how], len(sizes))
			}
		}
	})
}

// An invalid message is not sent, and the producer goes on.
func TestInvalidAttributes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, ctx := newWorkNode(t, control.DeliveryPolicy{}), t.Context()
		for code, messages := range map[wire.Code][]client.Message{
			wire.BadHeaders:      {{Headers: wire.Headers{{Key: "a b"}}}, {Headers: wire.Headers{{Key: "a"}, {Key: "A"}}}},
			wire.HeadersTooLarge: {{Headers: wire.Headers{{Key: "a", Value: strings.Repeat("x", 1<<20)}}}},
			wire.OutOfRange:      {{Delay: -1}, {TTL: 3651 * 24 * time.Hour}},
		} {
			for _, m := range messages {
				_, err := h.cl.PublishMessage(ctx, "demo", m)
				refusedWith(t, err, code)
			}
		}
		if r, err := h.cl.Publish(ctx, "demo", nil); err != nil || r.Offset != 0 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// A delay holds one message back and no other. Peek and export say what is left of the times.
func TestDelayAndTTL(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const long, short = 47 * time.Hour, 50 * time.Millisecond
		h, ctx := newWorkNode(t, control.DeliveryPolicy{TTL: control.Duration(48 * time.Hour)}), t.Context()
		h.publish(client.Message{Delay: long})
		_, err := h.cl.PublishMessage(ctx, "demo", client.Message{Delay: 48 * time.Hour}) // it would expire first
		refusedWith(t, err, wire.OutOfRange)
		h.publish(client.Message{Delay: time.Hour, TTL: 2 * time.Hour})
		began := time.Now()
		h.publish(client.Message{Delay: short})
		_, taken := h.consume(t, client.ConsumerOptions{})
		if taken.get(2); time.Since(began) < short {
			t.Errorf("delivered after %v", time.Since(began))
		}
		var states []client.State
		for d := range h.Each(h.cl.Peek(ctx, "demo", client.PeekOptions{States: true})) {
			states = append(states, *d.State)
		}
		o := client.ExportOptions{UID: h.uid(), End: 3}
		if err := h.cl.ExportMessages(ctx, "demo", o, func(m client.Exported, _ io.Reader) error {
			if states = append(states, m.State); m.Attempts != m.Offset/2 {
				t.Errorf("offset %d has %d attempts", m.Offset, m.Attempts)
			}
			return nil
		}); err != nil || len(states) != 6 {
			t.Fatal(states, err)
		}
		near := func(got, want time.Duration) bool { return got <= want+time.Millisecond && got >= want-want/4 }
		for i, got := range states {
			want := []client.State{
				{Delay: long, TTL: 48 * time.Hour}, {Delay: time.Hour, TTL: 2 * time.Hour}, {TTL: 48 * time.Hour},
			}[i%3]
			if !near(got.Delay, want.Delay) || !near(got.TTL, want.TTL) || got.Dead != "" {
				t.Errorf("state %d is %+v, want about %+v", i, got, want)
			}
		}
	})
}

// With Low, the queue recognizes a repeat that a later producer sends below its own first sequence.
func TestLowKeepsSequences(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, ctx := newWorkNode(t, control.DeliveryPolicy{}), t.Context()
		for _, seq := range []uint64{1, 2, 1} {
			p, err := h.cl.Producer(ctx, "demo", client.ProducerOptions{ID: "p", Want: flushed, UID: h.uid()})
			h.Check(err)
			r, err := p.Publish(ctx, client.Message{Seq: seq, Low: 1, Headers: traced})
			if err != nil || r.Outcome != client.OK || r.Offset != seq-1 || p.Close(ctx) != nil {
				t.Fatalf("sequence %d: %+v, %v", seq, r, err)
			}
		}
	})
}

// A client can neither take nor retire a mover's id, nor reach a later queue by an earlier uid.
func TestProducersThatAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, ctx := newWorkNode(t, control.DeliveryPolicy{}), t.Context()
		_, err := h.cl.Producer(ctx, "demo", client.ProducerOptions{ID: queue.MoverID(7), Want: flushed})
		refusedWith(t, err, wire.NotAllowed)
		refusedWith(t, h.cl.Retire(ctx, "demo", queue.MoverID(7)), wire.NotAllowed)
		earlier := h.uid()
		h.MakeQueue("later", control.QueueSpec{})
		_, err = h.cl.Producer(ctx, "later", client.ProducerOptions{Want: flushed, UID: earlier})
		refusedWith(t, err, wire.QueueDeleted)
	})
}
