package clienttest_test

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/testbed/virtual"
)

// unknown takes a stream that must start with a frame of that type, and ends it as an older release does.
func (s *script) unknown(typ wire.Type) {
	s.t.Helper()
	b, f := s.accept()
	if f.Type() != typ {
		s.t.Fatalf("a stream starts with %v, want %v", f.Type(), typ)
	}
	b.send(&wire.ErrorFrame{Code: wire.Malformed, Detail: "wire: malformed frame: unknown type"})
	b.close()
}

// during runs the client's part and the broker's part of an exchange.
func during(call, serve func()) {
	var calling sync.WaitGroup
	calling.Go(call)
	serve()
	calling.Wait()
}

// An older node never gets a new frame inside a stream. Each new feature is refused, and the stream goes on.
func TestOlderNodeUnderAProducer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		p, b := s.producer(client.ProducerOptions{Want: written}, 8, 1<<20)
		var err error
		during(func() { err = p.Send(s.ctx, client.Message{Delay: time.Second}, nil) },
			func() { s.unknown(wire.TypeAskVersion) })
		refusedWith(t, err, wire.NeedsUpgrade)
		refusedWith(t, p.Send(s.ctx, client.Message{TTL: time.Second}, nil), wire.NeedsUpgrade) // it does not ask again
		var r client.Result
		during(func() { r, err = p.Publish(s.ctx, client.Message{Headers: traced}) }, func() {
			b.publish(1)
			b.send(&wire.Refused{Seq: 1, Code: wire.NotOffered, Detail: "Headers are not supported; publish without them"})
		})
		if err != nil || r.Outcome != client.Refused || r.Err.Code != wire.NeedsUpgrade {
			t.Errorf("%+v, %v", r, err)
		}
		during(func() { _, err = s.c.Settle(s.ctx, "demo", nil) }, func() { s.unknown(wire.TypeOpenLeases) })
		refusedWith(t, err, wire.NeedsUpgrade)
	})
}

// A consumer and an export fall back to the frames that an older node knows.
func TestOlderNodeUnderAConsumer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		var k *client.Consumer
		var b *side
		var f wire.Frame
		var err error
		during(func() { k, err = s.c.Consumer(s.ctx, "demo", client.ConsumerOptions{}) }, func() {
			s.unknown(wire.TypeOpenResumable)
			s.unknown(wire.TypeOpenNotified)
			b, f = s.accept()
			b.send(&wire.Opened{Offer: flushed})
		})
		if err != nil || f.Type() != wire.TypeOpenConsumer {
			t.Fatalf("opened with %v: %v", f.Type(), err)
		}
		b.credit(256)
		b.send(delivery(0, "a"))
		d := s.pull(k).get(0)
		refusedWith(t, d.ReleaseAfter(s.ctx, time.Second), wire.NeedsUpgrade)
		refusedWith(t, d.Extend(s.ctx, time.Second), wire.NeedsUpgrade)
		must(t, d.Release(s.ctx))
		b.settle(0, wire.Release, wire.OK)
		b.closes(k)

		var body []byte
		during(func() {
			err = s.c.ExportMessages(s.ctx, "demo", client.ExportOptions{End: 1}, func(_ client.Exported, r io.Reader) error {
				body, err = io.ReadAll(r)
				return err
			})
		}, func() {
			b, f = s.accept()
			b.send(&wire.ExportData{Length: 1, Data: []byte("a")}, &wire.Done{})
		})
		if err != nil || f.Type() != wire.TypeOpenExport || string(body) != "a" {
			t.Errorf("exported %q with %v: %v", body, f.Type(), err)
		}
	})
}

// A message that is sent again has the headers and times that it had when Send took it.
func TestResendKeepsAttributes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		opened := &wire.Opened{Offer: flushed, MessageMax: 1 << 30, InFlight: 8, InFlightSize: 1 << 20, Low: 1, Next: 1}
		p, b := s.opened(client.ProducerOptions{Want: written, ID: "p"}, opened)
		headers := wire.Headers{traced[0], traced[1]}
		m := client.Message{Bytes: []byte("a"), Headers: headers, Delay: 1500 * time.Microsecond, TTL: time.Minute}
		var err error
		during(func() { err = p.Send(s.ctx, m, nil) }, func() {
			asked, _ := s.accept()
			asked.send(&wire.Version{Cluster: wire.DeliveryVersion})
		})
		must(t, err)
		headers[0].Value = "changed"
		for again := range 2 {
			if f := b.publish(1); f.Delay != 2 || f.TTL != 60_000 || !bytes.Equal(f.Headers, traced.Append(nil)) {
				t.Errorf("attempt %d: %+v", again+1, f)
			}
			if again == 0 {
				b.send(&wire.ErrorFrame{Code: wire.LeaderChanged})
				b, _ = s.accept()
				b.send(opened)
			}
		}
		must(t, p.Send(s.ctx, client.Message{}, nil))
		if f := b.publish(2); f.Type() != wire.TypePublish || len(f.Headers) > 0 {
			t.Errorf("the next message is %+v", f)
		}
	})
}
