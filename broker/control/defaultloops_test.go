package control

import (
	"testing"
	"time"

	"weida/broker/control/feature"
)

func TestBoundQueueGivesUpDefaultsThatRemoveMessages(t *testing.T) {
	bind := func(exchange string, b Binding) Command {
		return Command{Bind: &Bind{Exchange: exchange, Bindings: []Binding{b}}}
	}
	exchange := func(name, alternate string) Command {
		return Command{Mutation: &Mutation{
			Verb: Apply, Kind: KindExchange, Name: name, At: 1, Exchange: &ExchangeSpec{AlternateExchange: alternate},
		}}
	}
	direct, behindOther := bind("dlx", Binding{Queue: "q", Key: "k"}), bind("other", Binding{Queue: "q", Key: "k"})
	toOther := bind("dlx", Binding{Exchange: "other", Key: "k"})
	for name, c := range map[string]struct {
		key      string // of the default route
		commands []Command
		returns  bool
	}{
		"bound":                  {"", []Command{direct}, true},
		"with the route's key":   {"k", []Command{direct}, true},
		"with another key":       {"dead", []Command{direct}, false},
		"to another exchange":    {"", []Command{behindOther}, false},
		"the exchanges first":    {"", []Command{toOther, behindOther}, true},
		"the exchanges last":     {"", []Command{behindOther, toOther}, true},
		"an alternate exchange":  {"k", []Command{behindOther, exchange("dlx", "other")}, true},
		"a retry after a pause":  {"", []Command{bind("dlx", Binding{Queue: "retry"}), behindOther}, false},
		"a cycle without queues": {"", []Command{toOther, bind("other", Binding{Exchange: "dlx"})}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newDefaultsRegistry(t, feature.QueueDefaults)
			r.must(setDefaults("all", "*", DefaultValues{Delivery: DeliveryPolicy{
				DeadLetterExchange: "dlx", DeadLetterRoutingKey: c.key, TTL: Duration(time.Hour), MaxAttempts: 3,
				MaxLengthBytes: 1 << 20, AckTimeout: Duration(time.Minute),
			}}))
			mustApply(t, r.s, exchange("dlx", ""))
			mustApply(t, r.s, exchange("other", ""))
			r.must(declared("retry", QueueSpec{Delivery: DeliveryPolicy{DeadLetterExchange: "other"}}))
			want := r.must(declared("q", QueueSpec{Delivery: DeliveryPolicy{MaxLength: 7}})).Queue
			for _, command := range c.commands {
				mustApply(t, r.s, command)
			}
			r.must(declared("later", QueueSpec{})) // the state passes through a snapshot
			leftOut := 0
			if p := &want.Spec.Delivery; c.returns {
				p.TTL, p.MaxAttempts, p.MaxLengthBytes, leftOut = 0, 0, 0, 3
				want.Metadata.Generation++
			}
			q, _ := r.s.Queue("q")
			if q.Spec.Delivery != want.Spec.Delivery || q.Metadata.Generation != want.Metadata.Generation ||
				len(q.taken().LeftOut) != leftOut {
				t.Errorf("the queue is %+v, and has taken %+v", q, q.taken())
			}
			if outdated, untaken := r.s.OutdatedQueues(), r.s.UntakenDefaults("q"); outdated != nil || untaken != nil {
				t.Errorf("the queues differ from their defaults: %+v, %+v", outdated, untaken)
			}
		})
	}
}
