//go:build full

package clienttest_test

import (
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func (s *script) acceptProducer() *side {
	b, _ := s.accept()
	b.send(&wire.Opened{Offer: flushed, MessageMax: 1 << 20, InFlight: 8, InFlightSize: 1 << 20})
	return b
}

// The connection is lost after the node has read a message. The second attempt has the same key, and only an answer
// from the queue's state makes the outcome definite.
func TestPublishWithAKeyIsTriedAgain(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for want, answer := range map[client.Outcome][]wire.Frame{
			client.OK: {
				&wire.Repeat{Seq: 1}, &wire.EvidenceFrame{First: 1, Count: 1, Evidence: flushed, Offset: 7, Term: 2},
			},
			client.Indeterminate: {&wire.Refused{Seq: 1, Code: wire.DiskFull}},
			client.Refused:       {&wire.Refused{Seq: 1, Code: wire.KeyConflict}},
		} {
			s := newScript(t)
			var r client.Result
			during(func() { r, _ = s.c.PublishMessage(s.ctx, "demo", client.Message{IdempotencyKey: "k"}) }, func() {
				b := s.acceptProducer()
				b.publish(1)
				s.conn.Close()
				s.connected()
				if b = s.acceptProducer(); b.publish(1).Key != "k" {
					t.Error("the second attempt lacks the key")
				}
				b.send(answer...)
			})
			if r.Outcome != want || r.Repeat != (want == client.OK) || r.Repeat && r.Offset != 7 {
				t.Errorf("%+v, want the outcome %s", r, want)
			}
		}
	})
}

// A producer without an id sends again only the message with a key, after a lost connection and after a leader change.
func TestProducerResendsOnlyKeyedMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for name, interrupt := range map[string]func(*side){
			"lost connection": func(b *side) { b.conn.Close(); b.connected() },
			"leader change": func(b *side) {
				b.send(&wire.Indeterminate{Seq: 1, Code: wire.LeaderChanged}, &wire.Indeterminate{Seq: 2, Code: wire.LeaderChanged},
					&wire.ErrorFrame{Code: wire.LeaderChanged}, &wire.Done{})
				b.close()
			},
		} {
			s := newScript(t)
			p, b := s.producer(client.ProducerOptions{Want: flushed}, 8, 1<<20)
			results := make(chan client.Result, 2)
			for _, key := range []string{"", "k"} {
				if err := p.Send(s.ctx, client.Message{IdempotencyKey: key}, func(r client.Result) { results <- r }); err != nil {
					t.Error(err)
				}
			}
			b.publish(1)
			b.publish(2)
			interrupt(b)
			b = s.acceptProducer()
			b.publish(2)
			b.send(&wire.EvidenceFrame{First: 2, Count: 1, Evidence: flushed, Term: 2})
			if plain, keyed := <-results, <-results; plain.Outcome != client.Indeterminate || keyed.Outcome != client.OK {
				t.Errorf("%s: without a key %+v, with one %+v", name, plain, keyed)
			}
		}
	})
}
