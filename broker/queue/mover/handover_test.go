package mover

import (
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// A message that cannot move now fails the hand-over, so its queue stays. The next hand-over takes it when it is fit.
func TestHandOverKeepsAnUnfitMessage(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"messageBytes", "cannot open"} {
		w, c := newMoveWorld(t), unfitCases[name]
		w.control(control.Command{Raise: &control.Raise{To: feature.HandOver}})
		q := w.apply("q", control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}})
		d := w.apply("d", control.QueueSpec{})
		w.control(control.Command{Mutation: &control.Mutation{
			Verb: control.Create, Kind: control.KindExchange, Name: "hash", At: 1,
			Exchange: &control.ExchangeSpec{Type: control.ExchangeType(routing.ConsistentHash)},
		}})
		w.control(control.Command{Bind: &control.Bind{
			Exchange: "hash", Bindings: []control.Binding{{Queue: "q", Key: "1"}, {Queue: "d", Key: "1"}},
		}})
		q.do(queue.Command{Kind: queue.SetPolicy, Policy: &queue.Policy{AutoDelete: 1000}})
		q.do(queue.Command{Kind: queue.Attach, Subscription: "s", Session: 1})
		q.do(queue.Command{Kind: queue.Detach, Subscription: "s", Session: 1})
		for _, payload := range []string{"a", large, "c"} {
			headers := wire.Headers{{Key: wire.HeaderExchange, Value: "hash"}}
			q.store(queue.Command{Kind: queue.Publish, Routed: true}, headers, []byte(payload))
		}

		c.set(q, true)
		m := New(q.Queue, q)
		if err := m.HandOver(t.Context()); err == nil || !strings.Contains(err.Error(), c.trouble) {
			t.Fatalf("%s: the hand-over returns %v", name, err)
		}
		q.wantPayloads(large)
		d.wantPayloads("a", "c")

		c.set(q, false)
		if err := m.HandOver(t.Context()); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		q.wantPayloads()
		d.wantPayloads("a", "c", large)
	}
}
