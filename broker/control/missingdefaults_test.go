package control

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"weida/broker/control/feature"
)

// misses checks that MissingDefaults has some texts, or that it is empty if none is given.
func (r *defaultsRegistry) misses(queue string, texts ...string) {
	r.Helper()
	got := strings.Join(r.s.MissingDefaults(queue), "\n")
	if len(texts) == 0 && got != "" {
		r.Errorf("%s misses: %s", queue, got)
	}
	for _, text := range texts {
		if !strings.Contains(got, text) {
			r.Errorf("%s misses %q, want %q", queue, got, text)
		}
	}
}

func (r *defaultsRegistry) applyDefaults() {
	r.Helper()
	for _, q := range r.s.OutdatedQueues() {
		m := exact(q.Name, q.Updated)
		m.Defaults, m.CutHistory = new(TakeDefaults), true
		r.must(m)
	}
}

func TestQueueFromVersion9GetsItsWeakRoute(t *testing.T) {
	r := newDefaultsRegistry(t, feature.KeptDefaultRoutes-1)
	r.must(setDefaults("shop", "shop/*", DefaultValues{Delivery: shopValues.Delivery}))
	failed := r.must(declared("shop/failed", QueueSpec{})).Queue.Spec
	r.must(declared("shop/q", QueueSpec{Replicas: 3}))
	r.misses("shop/failed")
	r.misses("shop/q", "it lacks delivery.deadLetterQueue", "weaker evidence")

	mustApply(t, r.s, Command{Raise: &Raise{To: feature.KeptDefaultRoutes}})
	r.misses("shop/q", "delivery.deadLetterQueue", "apply-defaults")
	r.applyDefaults()
	r.misses("shop/q", "raise its replicas to 3")
	spec := r.s.queues["shop/q"].Spec
	spec.Delivery.MaxAttempts, failed.Limits.Messages = 3, 9 // neither change makes the route weaker
	r.must(exact("shop/q", spec))
	r.must(exact("shop/failed", failed))
	failed.Replicas = 3
	r.must(exact("shop/failed", failed))
	r.misses("shop/q")
	failed.Replicas, spec.Replicas = 1, 5
	if r.do(exact("shop/failed", failed)).Err == nil || r.do(exact("shop/q", spec)).Err == nil {
		t.Error("a manifest has made the route weak")
	}
}

func TestDefaultsThatDoNotFitKeepMessages(t *testing.T) {
	for version, keeps := range map[uint32]bool{feature.KeptDefaultRoutes - 1: false, feature.KeptDefaultRoutes: true} {
		r := newDefaultsRegistry(t, version)
		r.must(setDefaults("shop", "shop/*", shopValues))
		r.must(exact("shop/failed", deadLettersTo("shop/retried", 3)))
		if p := r.must(declared("shop/retried", QueueSpec{})).Queue.Spec.Delivery; p.KeepsDeadLetters() != keeps {
			t.Errorf("at version %d, a queue behind its dead-letter queue has %+v", version, p)
		}
		r.must(setDefaults("log", "log", DefaultValues{Delivery: DeliveryPolicy{MaxLength: 5, RejectPublishDLX: true}}))
		p := r.must(declared("log", QueueSpec{History: HistoryLimits{Bytes: 1 << 30}})).Queue.Spec.Delivery
		if p.RejectPublishDLX || (p.MaxLength == 0) != keeps {
			t.Errorf("at version %d, a queue that cannot reject publishes has %+v", version, p)
		}
		r.misses("log", "delivery.rejectPublishDlx")
	}
}

func TestUnboundQueueGetsItsDefaultsBack(t *testing.T) {
	r := newDefaultsRegistry(t, MaxClusterVersion)
	policy := DeliveryPolicy{DeadLetterExchange: "dlx", TTL: Duration(time.Hour), MaxAttempts: 3, MaxLength: 5}
	r.must(setDefaults("all", "*", DefaultValues{Delivery: policy}))
	r.must(Mutation{Verb: Apply, Kind: KindExchange, Name: "dlx", Exchange: new(ExchangeSpec)})
	r.must(declared("q", QueueSpec{}))
	const fields = "delivery.maxAttempts, delivery.ttl, delivery.maxLength"
	mustApply(t, r.s, Command{Bind: &Bind{Exchange: "dlx", Bindings: []Binding{{Queue: "q"}}}})
	r.misses("q", fields, "would return")
	mustApply(t, r.s, Command{Bind: &Bind{Exchange: "dlx", Bindings: []Binding{{Queue: "q"}}, Remove: true}})
	r.misses("q", fields, "apply-defaults")
	if got := r.s.queues["q"].Spec.Delivery; got != (DeliveryPolicy{DeadLetterExchange: "dlx"}) {
		t.Errorf("the unbind has set %+v", got)
	}
	r.applyDefaults()
	r.misses("q")
	if got := r.s.queues["q"].Spec.Delivery; got != policy {
		t.Errorf("the queue has %+v", got)
	}
}

func TestStreamsTakeOnlyTheirOwnDefaults(t *testing.T) {
	r := newDefaultsRegistry(t, feature.StreamDefaults-1)
	m := setDefaults("all", "*", DefaultValues{History: HistoryLimits{Bytes: 1 << 20}})
	r.must(m)
	if !strings.Contains(r.s.DefaultsWarning(&m), "spec.stream.history") {
		t.Error("there is no warning that streams have no limit")
	}
	limits := HistoryLimits{Bytes: 1 << 30}
	m.QueueDefaults.Stream.History = limits
	if res := r.do(m); res.Err == nil || res.Err.Reason != Unsafe {
		t.Errorf("before the upgrade, values for streams get %v", res.Err)
	}
	mustApply(t, r.s, Command{Raise: &Raise{To: feature.StreamDefaults}})
	if q := r.must(declared("old", QueueSpec{Stream: true})).Queue; q.Spec.History.Bytes != 0 {
		t.Errorf("a stream has taken the values for queues: %+v", q.Spec)
	}
	r.misses("old", "the stream has no limit")
	r.must(m)
	r.applyDefaults()
	r.misses("old")
	if got := r.s.queues["old"].Spec.History; got != limits {
		t.Errorf("the stream has %+v", got)
	}
}

// eachDefault calls visit for each field of DefaultValues, with values that have a sample in that field. get finds the
// field in other values.
func eachDefault(t *testing.T, visit func(name string, v DefaultValues, get func(DefaultValues) reflect.Value)) {
	toExchange := DeliveryPolicy{DeadLetterExchange: "dlx"}
	needs := map[string]DeliveryPolicy{
		"DeadLetterRoutingKey": toExchange, "DeadLetterEmptyKey": toExchange, "KeepUnroutable": toExchange,
		"VirtualHost": toExchange, "GroupMessages": {GroupConcurrency: 1}, "Max": {Backoff: Backoff{Initial: 1e9}},
		"MaxRetryDelay": {FailedRetryDelay: 1e9},
	}
	var walk func(of reflect.Type, index []int)
	walk = func(of reflect.Type, index []int) {
		for f := range of.Fields() {
			at := append(index[:len(index):len(index)], f.Index...)
			v := DefaultValues{Delivery: needs[f.Name]}
			switch field := reflect.ValueOf(&v).Elem().FieldByIndex(at); {
			case f.Type.Kind() == reflect.Struct:
				walk(f.Type, at)
				continue
			case f.Type == reflect.TypeFor[Duration]():
				field.SetInt(int64(time.Minute))
			case field.CanInt():
				field.SetInt(3)
			case field.CanUint():
				field.SetUint(1000)
			case f.Type.Kind() == reflect.Bool:
				field.SetBool(true)
			case f.Type.Kind() == reflect.String:
				field.SetString("s2") // a codec, a name, and the virtual host of the queues
			default:
				t.Fatalf("%s needs a sample", f.Name)
			}
			visit(of.Name()+"."+f.Name, v, func(v DefaultValues) reflect.Value { return reflect.ValueOf(v).FieldByIndex(at) })
		}
	}
	walk(reflect.TypeFor[DefaultValues](), nil)
}

// Each field reaches each kind of queue, or the operator is told that it does not.
func TestNoDefaultIsLostSilently(t *testing.T) {
	shapes := []QueueSpec{
		{},
		{Stream: true},
		{Lifetime: Lifetime{AutoDelete: true}},
		{Lifetime: Lifetime{Expires: Duration(time.Hour)}},
		{Delivery: DeliveryPolicy{GroupConcurrency: 1000}},
		{Delivery: DeliveryPolicy{SingleActiveConsumer: true}},
		{History: HistoryLimits{Bytes: 1000}},
	}
	eachDefault(t, func(field string, v DefaultValues, get func(DefaultValues) reflect.Value) {
		r := newDefaultsRegistry(t, MaxClusterVersion)
		has := func(name string) bool { return get(valuesOf(&r.s.queues[name].Spec)).Equal(get(v)) }
		set := setDefaults("d", "s2/*", v)
		r.must(set)
		set.QueueDefaults.Stream = v
		refused := r.do(set).Err
		if refused != nil && !strings.HasPrefix(refused.Field, "spec.stream.") {
			t.Errorf("%s is refused for streams with %v", field, refused)
		}
		for i, shape := range shapes {
			m := declared(fmt.Sprint("s2/", i), shape)
			warning := r.s.DefaultsWarning(&m)
			r.must(m)
			told := warning != "" || r.s.MissingDefaults(m.Name) != nil || (shape.Stream && refused != nil)
			if has(m.Name) == told && get(valuesOf(&shape)).IsZero() {
				t.Errorf("%s in %+v: taken is %t, and so is reported as missing", field, shape, told)
			}
		}
		if !has("s2/0") {
			t.Errorf("a plain queue lacks %s", field)
		}
		for _, name := range []string{"s2/manifest", "s2/0"} {
			m := exact(name, QueueSpec{})
			m.CutHistory = true
			if r.s.DefaultsWarning(&m) == "" {
				t.Errorf("the manifest of %s has no warning about %s", name, field)
			}
			r.must(m)
		}
		r.applyDefaults()
		if !has("s2/manifest") {
			t.Errorf("apply-defaults does not give %s", field)
		}
	})
}
