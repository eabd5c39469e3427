package control

import (
	"strings"
	"testing"

	"weida/broker/control/feature"
)

func TestRouteIsInheritedFromVersion11(t *testing.T) {
	r := newPolicyRegistry(t, feature.DeclaredArguments-1)
	r.do(clientChange("app", &ClientSpec{Consume: []string{"*@/"}, Publish: []string{"*@/"}}))
	r.apply("shop/jobs", QueueSpec{}, "")
	byKey := QueueSpec{VirtualHost: "/", Delivery: DeliveryPolicy{DeadLetterExchange: DefaultExchange}}
	create := func(name string, spec QueueSpec) uint64 {
		m := Mutation{Verb: Apply, Kind: KindQueue, Name: name, Queue: &spec, By: "app", At: 1}
		return r.do(Command{Mutation: &m}).Queue.Metadata.UID
	}
	early, late := create("early", byKey), create("late", byKey)
	r.apply("early", byKey, "")
	r.do(Command{Raise: &Raise{To: feature.DeclaredArguments}})
	r.leads(early, "shop/jobs", "shop/jobs")

	r.do(clientChange("app", &ClientSpec{}))
	r.apply("late", byKey, "")
	r.leads(late, "early", "early")
	for _, record := range []string{"", "{}", `{"arguments":{}}`, `{"a":"` + strings.Repeat("x", 4085) + `"}`} {
		byKey.DeclaredArguments = record
		r.apply("late", byKey, "")
		r.leads(late, "shop/jobs", "is not in the virtual host")
	}

	fresh := create("fresh", QueueSpec{})
	restored, err := Restore(r.s.Snapshot())
	if err != nil || !PredatesVersion11(restored, late) || PredatesVersion11(restored, fresh) {
		t.Errorf("the snapshot has lost which queues are from before the upgrade: %v", err)
	}
}
