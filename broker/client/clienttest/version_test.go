//go:build full

package clienttest_test

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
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

// A node that does not know a first frame gives a clear error, and is not asked again with an older frame.
func TestOlderNodeIsRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		var err error
		during(func() { _, err = s.c.Producer(s.ctx, "demo", client.ProducerOptions{Want: written}) },
			func() { s.unknown(wire.TypeOpenCompressing) })
		refusedWith(t, err, wire.NeedsUpgrade)
		during(func() { _, err = s.c.Consumer(s.ctx, "demo", client.ConsumerOptions{}) },
			func() { s.unknown(wire.TypeOpenResumable) })
		refusedWith(t, err, wire.NeedsUpgrade)
		during(func() { _, err = s.c.Settle(s.ctx, "demo", nil) }, func() { s.unknown(wire.TypeOpenLeases) })
		refusedWith(t, err, wire.NeedsUpgrade)
		during(func() { _, err = s.c.QueueInfo(s.ctx, "demo") }, func() { s.unknown(wire.TypeAskQueue) })
		refusedWith(t, err, wire.NeedsUpgrade)
		during(func() { err = s.c.ExportMessages(s.ctx, "demo", client.ExportOptions{End: 1}, nil) },
			func() { s.unknown(wire.TypeOpenBackup) })
		refusedWith(t, err, wire.NeedsUpgrade)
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
		must(t, p.Send(s.ctx, m, nil))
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
