package control

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func exclusiveTo(node string, incarnation uint64) QueueSpec {
	return QueueSpec{Lifetime: Lifetime{Exclusive: Exclusive{Node: node, Incarnation: incarnation, Connection: 7}}}
}

func TestLifetimeNeedsItsVersion(t *testing.T) {
	r := newPolicyRegistry(t, MaintenanceVersion-1)
	specs := []QueueSpec{
		{Lifetime: Lifetime{AutoDelete: true}},
		{Lifetime: Lifetime{Expires: Duration(time.Hour)}},
		{Delivery: DeliveryPolicy{DeadLetterExchange: "x", DeadLetterEmptyKey: true}},
		{Delivery: DeliveryPolicy{DeadLetterExchange: "x", DeadLetterRoutingKey: "k", MaxAttempts: 2}},
	}
	for _, spec := range specs {
		r.apply("q", spec, "needs cluster version 7")
	}
	r.do(Command{Raise: &Raise{To: MaintenanceVersion}})
	for _, spec := range specs {
		if res := r.apply("q", spec, ""); !res.Changed || !sameQueueSpec(&res.Queue.Spec, new(spec.WithDefaults())) {
			t.Errorf("%+v became %+v", spec, res.Queue.Spec)
		}
	}
}

func TestInvalidLifetimesAndExchanges(t *testing.T) {
	r := newPolicyRegistry(t, MaintenanceVersion)
	r.do(Command{Register: &Register{NodeSpec: NodeSpec{Fingerprint: "k"}, Name: "n1", Disk: "d", At: 1}})
	owned := exclusiveTo("n1", 1).Lifetime
	for want, spec := range map[string]QueueSpec{
		"spec.lifetime.expires -1ns":    {Lifetime: Lifetime{Expires: -1}},
		"exclusive.node has 0 bytes":    exclusiveTo("", 1),
		`names "n9"`:                    exclusiveTo("n9", 1),
		"an exclusive queue has 1":      {Lifetime: owned, Replicas: 3},
		"so it is written":              {Lifetime: owned, Durability: Flushed},
		"spec.placement must be empty":  {Lifetime: owned, Placement: PlacementSpec{Nodes: []string{"n1"}}},
		"deadLetterRoutingKey needs":    {Delivery: DeliveryPolicy{DeadLetterRoutingKey: "k"}},
		"deadLetterEmptyKey needs":      {Delivery: DeliveryPolicy{DeadLetterEmptyKey: true}},
		"dead letters go to one of the": {Delivery: DeliveryPolicy{DeadLetterExchange: "x", DeadLetterQueue: "d"}},
	} {
		r.apply("q", spec, want)
	}
	r.apply("q", QueueSpec{Lifetime: owned}, "")
	r.apply("q", exclusiveTo("n1", 2), "cannot be added, changed or removed")
	r.apply("q", QueueSpec{}, "cannot be added, changed or removed")
}

// newExclusiveFleet returns four nodes with the exclusive queue a on n4, and the reasons of its deletions.
func newExclusiveFleet(t *testing.T) (*fleet, *[]string) {
	f, reasons := newFleet(t, 4, 0), new([]string)
	for _, n := range f.nodes {
		n.o.Expired = func(_, why string) { *reasons = append(*reasons, why) }
		n.boot()
	}
	f.append(Command{Raise: &Raise{To: MaintenanceVersion}})
	f.settle("started")
	f.apply("a", exclusiveTo("n4", f.nodes[3].o.Incarnation))
	f.settle("made")
	f.is("a", "Ready k4!*")
	return f, reasons
}

// pass runs the fleet for a time, after a change of which nodes are reachable.
func (f *fleet) pass(d time.Duration) {
	for _, n := range f.nodes {
		if n.up {
			n.r.WakeAll()
		}
	}
	for end := f.now + d.Milliseconds(); f.now < end; {
		f.round()
	}
}

func TestExclusiveQueueEndsWithItsNode(t *testing.T) {
	for why, end := range map[string]func(*fleet, *fnode){
		"restarted": func(_ *fleet, n *fnode) {
			n.die()
			n.boot()
		},
		"unreachable for 10s": func(f *fleet, n *fnode) {
			for range 2 { // an absence that has ended does not count
				n.up = false
				f.pass(ExclusiveAbsence - 2*time.Second)
				n.up = true
				f.pass(time.Second)
				f.is("a", "Ready k4!*")
			}
			n.die()
			f.pass(ExclusiveAbsence)
		},
		"leaves the cluster": func(f *fleet, _ *fnode) {
			f.verb(NodeRemove, "n4")
			f.settle("removed")
			f.check(f.truth.nodes.byName["n4"] == nil, "n4 stays")
		},
	} {
		f, reasons := newExclusiveFleet(t)
		end(f, f.nodes[3])
		f.pass(4 * time.Second)
		if f.is("a", "absent"); len(*reasons) != 1 || !strings.Contains((*reasons)[0], why) {
			t.Errorf("%s: the reasons are %q", why, *reasons)
		}
	}
}

func TestExclusiveQueueStaysOnADrainedNode(t *testing.T) {
	f, _ := newExclusiveFleet(t)
	f.verb(NodeDrain, "n4")
	f.apply("b", exclusiveTo("n4", f.nodes[3].o.Incarnation))
	f.settle("drained")
	f.is("a", "Ready k4!*")
	f.is("b", "Ready k4!*")
	n, _ := f.truth.Node("n4")
	restored, err := Restore(f.truth.Snapshot())
	if err != nil || restored.LoadOf(n.Number()) != (Load{Exclusive: 2}) || n.Status.Conditions[0].Reason != "Drained" {
		t.Errorf("%+v, %v", n.Status, err)
	}
}

func (r *policyRegistry) bind(exchange string, remove bool, list ...Binding) {
	r.Helper()
	if res := r.do(Command{Bind: &Bind{Exchange: exchange, Remove: remove, Bindings: list}}); res.Err != nil {
		r.Fatal(res.Err)
	}
}

func (r *policyRegistry) hasExchanges(want ...string) {
	r.Helper()
	var got []string
	for _, e := range r.s.Exchanges() {
		got = append(got, e.Metadata.Name)
	}
	if !slices.Equal(got, want) {
		r.Errorf("the exchanges are %q, want %q", got, want)
	}
}

func TestAutoDeleteExchangeEndsWithItsLastBinding(t *testing.T) {
	r := newPolicyRegistry(t, MaintenanceVersion)
	uid := r.apply("q", QueueSpec{}, "").Queue.Metadata.UID
	for _, name := range []string{"inner", "never", "outer", "plain", "twice"} {
		r.do(exchangeChange(Apply, name, ""))
		change := exchangeChange(Apply, name, "")
		change.Mutation.Exchange.AutoDelete = name != "plain"
		r.do(change)
	}
	r.bind("inner", false, Binding{Queue: "q"})
	r.bind("outer", false, Binding{Exchange: "inner"})
	r.bind("plain", false, Binding{Queue: "q"})
	r.bind("twice", false, Binding{Queue: "q", Key: "1"}, Binding{Queue: "q", Key: "2"})
	r.bind("never", true, Binding{Queue: "q"})
	r.bind("twice", true, Binding{Queue: "q", Key: "1"})
	r.hasExchanges("inner", "never", "outer", "plain", "twice")
	r.bind("twice", true, Binding{Queue: "q", Key: "2"})
	r.hasExchanges("inner", "never", "outer", "plain")
	var err error
	if r.s, err = Restore(r.s.Snapshot()); err != nil {
		t.Fatal(err)
	}
	r.do(queueChange(Delete, "q"))
	r.do(Command{Remove: &Remove{Kind: KindQueue, UID: uid}})
	r.hasExchanges("never", "plain")
}

func expiringTo(target string, replicas int) QueueSpec {
	spec := deadLettersTo(target, replicas)
	spec.Delivery.TTL = Duration(time.Second)
	return spec
}

func TestCycleNeedsAQueueWithoutTTL(t *testing.T) {
	r := newPolicyRegistry(t, MaintenanceVersion)
	r.apply("work", deadLettersTo("wait", 1), "")
	r.apply("wait", expiringTo("work", 3), "gives weaker evidence")
	r.apply("wait", expiringTo("work", 1), "")
	r.apply("work", expiringTo("wait", 1), "one of its queues must have no ttl")
	r.apply("side", expiringTo("wait", 1), "") // it leads into the cycle, and is no part of it
	r.apply("work", deadLettersTo("wait", 3), "")
	r.apply("wait", expiringTo("work", 3), "")
	r.apply("side", expiringTo("wait", 3), "")
	r.apply("wait", expiringTo("work", 1), `too weak for the dead-letter queue of "side"`)

	r.s.queues["work"].Spec.Delivery.TTL = 1
	if _, err := Restore(r.s.Snapshot()); err == nil || !strings.Contains(err.Error(), "cycle") {
		t.Errorf("a snapshot with a cycle in which every queue has a ttl: %v", err)
	}
}

func TestDeadLetterExchangeNeedsItsSetter(t *testing.T) {
	r := newPolicyRegistry(t, MaintenanceVersion)
	app := ClientSpec{Consume: []string{"q"}, Exchanges: ExchangePermissions{Publish: []string{"x"}}}
	r.do(clientChange("app", &app))
	change := queueChange(Apply, "q")
	change.Mutation.Queue.Delivery.DeadLetterExchange, change.Mutation.By = "x", "app"
	uid := r.do(change).Queue.Metadata.UID
	if why := r.s.DeadLettersDenied(uid); why != "" {
		t.Error(why)
	}
	r.do(clientChange("app", &ClientSpec{Consume: []string{"q"}, Publish: []string{"*"}}))
	if why := r.s.DeadLettersDenied(uid); !strings.Contains(why, `exchange "x" was set by client app, which may no`) {
		t.Errorf("got %q", why)
	}
}
