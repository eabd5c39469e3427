package control

import (
	"fmt"
	"slices"
	"testing"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

func TestRoutingOptionsNeedVersion8AndSurvive(t *testing.T) {
	s := routed(t)
	exchange := func(name string, spec ExchangeSpec) Command {
		return Command{Mutation: &Mutation{Verb: Create, Kind: KindExchange, Name: name, Exchange: &spec, By: "app", At: 1}}
	}
	queue := QueueSpec{IgnoredArguments: "team=billing", Delivery: DeliveryPolicy{MaxLength: 3, MaxLengthBytes: 9}}
	commands := []Command{
		exchange("h", ExchangeSpec{Type: ExchangeHeaders}),
		exchange("i", ExchangeSpec{Internal: true, AlternateExchange: "h", IgnoredArguments: "a=1"}),
		{Mutation: &Mutation{Verb: Create, Kind: KindQueue, Name: "short", Queue: &queue, At: 1}},
		bindAs("", "h", Binding{Queue: "q", Headers: map[string]string{"a": "1"}},
			Binding{Queue: "short", Match: "any", Headers: map[string]string{"a": "2", "b": ""}}),
	}
	for i, c := range commands {
		if c.Bind != nil && c.Bind.CheckVersion(MaintenanceVersion) == nil ||
			c.Mutation != nil && c.Mutation.CheckVersion(MaintenanceVersion) == nil {
			t.Errorf("command %d needs no newer version", i)
		}
	}
	mustApply(t, s, Command{Raise: &Raise{To: feature.RoutingOptions}})
	mustApply(t, s, commands...)
	if res := applyEncoded(s, bindAs("", "x", Binding{Queue: "q", Match: "any"})); res.Err == nil {
		t.Error("a topic exchange took a binding with headers")
	}
	back, err := Restore(s.Snapshot())
	if err != nil || !slices.Equal(back.Exchanges(), s.Exchanges()) || !slices.Equal(back.Snapshot(), s.Snapshot()) {
		t.Fatalf("the registry differs after a snapshot: %v", err)
	}
	if q, _ := back.Queue("short"); q.Spec.Delivery != queue.Delivery || q.Spec.IgnoredArguments != "team=billing" {
		t.Errorf("the queue has %+v", q.Spec)
	}
	uid, _ := back.exchanges.routes.Exchange("h")
	hasB := func(name string) (string, bool) { return "x", name == "b" }
	to, _ := RoutesOf(back).RouteMessage(nil, uid, &routing.Message{Header: hasB})
	if len(to) != 1 || to[0].Name != "short" {
		t.Errorf("the message reaches %v", to)
	}
}

func TestTemporaryQueuesLeavePlaces(t *testing.T) {
	s := routed(t)
	mustApply(t, s, Command{Raise: &Raise{To: feature.TemporaryQueuesLimit}})
	create := func(name string, l Lifetime) *Error {
		return applyEncoded(s, Command{Mutation: &Mutation{
			Verb: Create, Kind: KindQueue, Name: name, Queue: &QueueSpec{Lifetime: l}, At: 1,
		}}).Err
	}
	const lasting = 2000
	for i := range lasting - 1 {
		mustApply(t, s, queueChange(Create, fmt.Sprint("lasting-", i)))
	}
	temporary := 0
	for create(fmt.Sprint("temporary-", temporary), Lifetime{AutoDelete: true}) == nil {
		temporary++
	}
	if err := create("one more", Lifetime{}); err != nil || temporary != (s.limits().Queues-lasting)*9/10 {
		t.Errorf("after %d temporary queues, a lasting one gets %v", temporary, err)
	}
}
