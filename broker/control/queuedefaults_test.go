package control

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/control/feature"
)

// defaultsRegistry passes every command through its encoding, and the state through a snapshot.
type defaultsRegistry struct {
	*testing.T
	s *State
}

func newDefaultsRegistry(t *testing.T, version uint32) *defaultsRegistry {
	r := &defaultsRegistry{t, NewState()}
	list := seeds(3)
	slices.Reverse(list)
	if err := r.s.Apply(10, Command{Found: &Found{At: 1, Seeds: list}}).Err; err != nil {
		t.Fatal(err)
	}
	mustApply(t, r.s, Command{Raise: &Raise{To: version}})
	return r
}

func (r *defaultsRegistry) do(m Mutation) Result {
	r.Helper()
	m.At = 1
	res := applyEncoded(r.s, Command{Mutation: &m})
	restored, err := Restore(r.s.Snapshot())
	if err != nil || !bytes.Equal(restored.Snapshot(), r.s.Snapshot()) {
		r.Fatalf("the snapshot does not return: %v", err)
	}
	if d := cmp.Diff(r.s.Queues(), restored.Queues()) + cmp.Diff(r.s.QueueDefaults(), restored.QueueDefaults()); d != "" {
		r.Fatal(d)
	}
	return res
}

func (r *defaultsRegistry) must(m Mutation) Result {
	r.Helper()
	res := r.do(m)
	if res.Err != nil {
		r.Fatal(res.Err)
	}
	return res
}

func setDefaults(name, match string, v DefaultValues) Mutation {
	spec := &QueueDefaultsSpec{Match: match, Queue: v}
	return Mutation{Verb: Apply, Kind: KindQueueDefaults, Name: name, QueueDefaults: spec}
}

func declared(name string, spec QueueSpec, keep ...string) Mutation {
	return Mutation{Verb: Create, Kind: KindQueue, Name: name, Queue: &spec, Defaults: &TakeDefaults{Keep: keep}}
}

func exact(name string, spec QueueSpec) Mutation {
	return Mutation{Verb: Apply, Kind: KindQueue, Name: name, Queue: &spec}
}

func attempts(n uint64) DefaultValues { return DefaultValues{Delivery: DeliveryPolicy{MaxAttempts: n}} }

var shopValues = DefaultValues{
	Replicas: 3, Limits: QueueLimits{Bytes: 1 << 30},
	Delivery: DeliveryPolicy{
		MaxAttempts: 20, DeadLetterQueue: "shop/failed", AckTimeout: Duration(time.Minute), TTL: Duration(time.Hour),
		MaxLength: 100,
	},
}

func TestMostSpecificDefaultsCountAlone(t *testing.T) {
	r := newDefaultsRegistry(t, feature.QueueDefaults)
	for i, match := range []string{"*", "*@/", "s*", "shop/*", "shop/a*", "shop/a"} {
		r.must(setDefaults(match, match, attempts(uint64(i+1))))
	}
	r.must(setDefaults("none", "shop/free*", DefaultValues{}))
	for name, want := range map[string]uint64{
		"eu/x": 1, "x": 2, "sx": 3, "shop/x": 4, "shop/ab": 5, "shop/a": 6, "shop/free": 0,
	} {
		if got := r.must(declared(name, QueueSpec{})).Queue.Spec.Delivery.MaxAttempts; got != want {
			t.Errorf("%s has %d attempts, want %d", name, got, want)
		}
	}
}

func TestWhichDefaultsAQueueTakes(t *testing.T) {
	const bytes, route, ack = "limits.bytes", "delivery.deadLetterQueue", "delivery.ackTimeout"
	const tries, ttl, length = "delivery.maxAttempts", "delivery.ttl", "delivery.maxLength"
	policy := func(p DeliveryPolicy) QueueSpec { return QueueSpec{Delivery: p} }
	for name, c := range map[string]struct {
		before          []Mutation
		m               Mutation
		fields, leftOut []string
	}{
		"all": {m: declared("shop/q", QueueSpec{}), fields: []string{"replicas", route, tries, ack, ttl, length, bytes}},
		"own values and route": {
			m:      declared("shop/q", policy(DeliveryPolicy{DeadLetterExchange: "x", TTLZero: true}), "replicas", tries),
			fields: []string{ack, length, bytes},
		},
		"the dead-letter queue": {
			m: declared("shop/failed", QueueSpec{}), fields: []string{"replicas", ack, bytes},
			leftOut: []string{route, tries, ttl, length},
		},
		"behind the dead-letter queue": {
			before: []Mutation{exact("shop/failed", deadLettersTo("shop/q", 3))},
			m:      declared("shop/q", QueueSpec{}), fields: []string{"replicas", ack, bytes},
			leftOut: []string{route, tries, ttl, length},
		},
		"a weak dead-letter queue": {
			before: []Mutation{exact("shop/failed", QueueSpec{})},
			m:      declared("shop/q", policy(DeliveryPolicy{RejectPublish: true})),
			fields: []string{"replicas", ack, length, bytes}, leftOut: []string{route, tries, ttl},
		},
		"an own weak dead-letter queue": {
			before: []Mutation{exact("mine", QueueSpec{})}, m: declared("shop/q", deadLettersTo("mine", 1)),
			fields: []string{tries, ack, ttl, length, bytes}, leftOut: []string{"replicas"},
		},
		"message groups": {
			m:      declared("shop/q", policy(DeliveryPolicy{GroupConcurrency: 1})),
			fields: []string{"replicas", route, tries, ack, ttl, bytes}, leftOut: []string{length},
		},
		"too few nodes": {
			before: []Mutation{setDefaults("shop", "shop/*", DefaultValues{Replicas: 5})},
			m:      declared("shop/q", QueueSpec{}), leftOut: []string{"replicas"},
		},
		"only an expiry": {
			m:      declared("shop/q", QueueSpec{Lifetime: Lifetime{Expires: Duration(time.Hour)}}),
			fields: []string{"replicas", route, tries, ack, ttl, length, bytes},
		},
		"a manifest":   {m: exact("shop/q", QueueSpec{})},
		"a stream":     {m: declared("shop/q", QueueSpec{Stream: true})},
		"temporary":    {m: declared("shop/q", QueueSpec{Lifetime: Lifetime{AutoDelete: true}})},
		"server-named": {m: declared("shop/amq.gen-1", QueueSpec{})},
	} {
		t.Run(name, func(t *testing.T) {
			r := newDefaultsRegistry(t, feature.QueueDefaults)
			for _, m := range append([]Mutation{setDefaults("shop", "shop/*", shopValues)}, c.before...) {
				r.must(m)
			}
			q := r.must(c.m).Queue
			var leftOut []string
			for _, l := range q.taken().LeftOut {
				leftOut = append(leftOut, l.Field)
			}
			if !slices.Equal(q.taken().Fields, c.fields) || !slices.Equal(leftOut, c.leftOut) {
				t.Errorf("it has taken %+v", q.taken())
			}
			own, values := q.OwnSpec(), shopValues.Spec()
			if own.Replicas = c.m.Queue.WithDefaults().Replicas; !sameQueueSpec(&own, new(c.m.Queue.WithDefaults())) {
				t.Errorf("its own spec is %+v", own)
			}
			for _, s := range settings {
				if s.in(c.fields) && !s.same(&q.Spec, &values) {
					t.Errorf("%v is not the default in %+v", s.paths, q.Spec)
				}
			}
		})
	}
}

func TestQueueKeepsItsVirtualHostBesideADefaultRoute(t *testing.T) {
	r := newDefaultsRegistry(t, feature.QueueDefaults)
	r.must(setDefaults("shop", "shop/*", DefaultValues{Delivery: shopValues.Delivery, VirtualHost: "shop"}))
	q := r.must(declared("shop/q", QueueSpec{VirtualHost: "/"})).Queue
	if outdated := r.s.OutdatedQueues(); q.Spec.VirtualHost != "/" || q.Spec.Delivery.TTL == 0 || outdated != nil {
		t.Errorf("the queue is %+v, and these are outdated: %+v", q.Spec, outdated)
	}
}

func TestWhyDefaultsAreNotTaken(t *testing.T) {
	r := newDefaultsRegistry(t, feature.QueueDefaults)
	r.must(setDefaults("d", "*", DefaultValues{Delivery: DeliveryPolicy{MaxLength: 5}}))
	grouped := QueueSpec{Delivery: DeliveryPolicy{GroupConcurrency: 1}}
	for _, c := range []struct {
		m   Mutation
		why string
	}{
		{declared("taken", QueueSpec{}), ""},
		{declared("explained", grouped), ""},
		{exact("misfit", grouped), "does not go with"},
		{exact("manifest", QueueSpec{}), "apply-defaults"},
		{declared("own", QueueSpec{Delivery: DeliveryPolicy{MaxLength: 9}}), "its own value"},
		{declared("stream", QueueSpec{Stream: true}), "a stream"},
		{declared("temporary", QueueSpec{Lifetime: Lifetime{AutoDelete: true}}), "auto-delete"},
		{declared("amq.gen-1", QueueSpec{}), "the server has named"},
	} {
		r.must(c.m)
		got := r.s.UntakenDefaults(c.m.Name)
		if (got == nil) != (c.why == "") || got != nil && !strings.Contains(got.LeftOut[0].Why, c.why) {
			t.Errorf("%s: got %+v, want %q", c.m.Name, got, c.why)
		}
	}
}

func TestDefaultsMakeNoLaterDeclareFail(t *testing.T) {
	r := newDefaultsRegistry(t, feature.QueueDefaults)
	for _, name := range []string{"open", "stated"} {
		r.must(setDefaults(name, name+"/*", DefaultValues{Replicas: 3, Delivery: DeliveryPolicy{DeadLetterQueue: name}}))
		r.must(declared(name+"/q", QueueSpec{}))
	}
	if got := r.must(declared("open", QueueSpec{})).Queue.Spec.Replicas; got != 3 {
		t.Errorf("the dead-letter queue has %d replicas", got)
	}
	r.must(declared("stated", QueueSpec{Replicas: 1}, "replicas"))
	r.must(setDefaults("small", "small", DefaultValues{Replicas: 1}))
	r.must(declared("small", QueueSpec{Replicas: 3}))
	r.must(declared("large", deadLettersTo("small", 3)))
}

func TestExistingQueuesChangeOnlyAsShown(t *testing.T) {
	r := newDefaultsRegistry(t, feature.QueueDefaults)
	r.must(setDefaults("shop", "shop/*", shopValues))
	r.must(declared("shop/q", QueueSpec{Limits: QueueLimits{Bytes: 4096}}, "delivery.ackTimeout"))
	if list := r.s.OutdatedQueues(); len(list) != 0 {
		t.Fatalf("a new queue is outdated: %+v", list)
	}
	before, _ := r.s.Queue("shop/q")
	edited := before.Spec
	edited.Delivery.MaxLength = 0
	r.must(exact("shop/q", edited))
	r.must(setDefaults("shop", "shop/*", DefaultValues{
		Replicas: 1, Limits: shopValues.Limits, DrainDeadline: Duration(time.Second),
		Delivery: DeliveryPolicy{MaxAttempts: 5, AckTimeout: Duration(time.Second), MaxLength: 7},
	}))
	want := QueueSpec{
		Replicas: 3, Limits: QueueLimits{Bytes: 4096}, DrainDeadline: Duration(time.Second), Delivery: attempts(5).Delivery,
	}.WithDefaults()
	list := r.s.OutdatedQueues()
	if len(list) != 1 || !sameQueueSpec(&list[0].Spec, &edited) || !sameQueueSpec(&list[0].Updated, &want) {
		t.Fatalf("the outdated queues are %+v", list)
	}
	update := exact("shop/q", edited)
	update.Defaults = new(TakeDefaults)
	if res := r.do(update); res.Err == nil || res.Err.Reason != Conflict {
		t.Errorf("an update to another spec gets %v", res.Err)
	}
	update.Queue = &want
	if q := r.must(update).Queue; !sameQueueSpec(&q.Spec, &want) || len(r.s.OutdatedQueues()) != 0 {
		t.Errorf("the queue is %+v", q)
	}
}

func restoredWith(name string, spec QueueSpec, taken *TakenDefaults) Mutation {
	return Mutation{Verb: Create, Kind: KindQueue, Name: name, Queue: &spec, Defaults: &TakeDefaults{Restored: taken}}
}

// The dead-letter queue is weaker than its source, which only defaults allow.
func TestRestoredQueueFollowsItsDefaults(t *testing.T) {
	lost, r := newDefaultsRegistry(t, feature.QueueDefaults), newDefaultsRegistry(t, feature.QueueDefaults)
	lost.must(setDefaults("shop", "shop/*", shopValues))
	q := lost.must(declared("shop/q", QueueSpec{}, "delivery.ttl")).Queue
	failed := lost.must(declared("shop/failed", QueueSpec{Replicas: 1}, "replicas")).Queue
	raised := shopValues
	raised.Delivery.MaxLength = 500
	for _, each := range []*defaultsRegistry{lost, r} {
		each.must(setDefaults("shop", "shop/*", raised))
	}
	for _, was := range []*Queue{failed, q} {
		now := r.must(restoredWith(was.Metadata.Name, was.Spec, was.Status.Defaults)).Queue
		if d := cmp.Diff(was.Spec, now.Spec) + cmp.Diff(was.Status.Defaults, now.Status.Defaults); d != "" {
			t.Error(d)
		}
	}
	got, want := r.s.OutdatedQueues(), lost.s.OutdatedQueues()
	if len(got) != 1 || len(want) != 1 || !sameQueueSpec(&got[0].Updated, &want[0].Updated) {
		t.Errorf("the outdated queues are %+v, want %+v", got, want)
	}
}

func TestInvalidDefaultsAreRefusedWithTheirCause(t *testing.T) {
	r := newDefaultsRegistry(t, feature.QueueDefaults)
	r.must(setDefaults("first", "taken*", attempts(1)))
	policy := func(p DeliveryPolicy) DefaultValues { return DefaultValues{Delivery: p} }
	for cause, m := range map[string]Mutation{
		"spec.match has 0 bytes":        setDefaults("d", "", attempts(1)),
		"no regular expression":         setDefaults("d", "^shop", attempts(1)),
		"* may only end it":             setDefaults("d", "*.jobs", attempts(1)),
		`that of the defaults "first"`:  setDefaults("d", "taken*", attempts(1)),
		"spec.queue.replicas 2":         setDefaults("d", "*", DefaultValues{Replicas: 2}),
		"spec.queue.limits.bytes 1":     setDefaults("d", "*", DefaultValues{Limits: QueueLimits{Bytes: 1}}),
		"does not go with maxLength":    setDefaults("d", "*", policy(DeliveryPolicy{GroupConcurrency: 1, MaxLength: 1})),
		"is the default exchange":       setDefaults("d", "*", policy(DeliveryPolicy{DeadLetterExchange: DefaultExchange})),
		"virtualHost needs":             setDefaults("d", "*", DefaultValues{VirtualHost: "/"}),
		"no field that can have a defa": declared("q", QueueSpec{}, "durability"),
		`status.defaults has "stream"`:  restoredWith("q", QueueSpec{}, &TakenDefaults{Kept: []string{"stream"}}),
		"status.defaults.from has 0":    restoredWith("q", QueueSpec{}, &TakenDefaults{Fields: []string{"replicas"}}),
	} {
		if res := r.do(m); res.Err == nil || !strings.Contains(res.Err.Message, cause) {
			t.Errorf("got %v, want %q", res.Err, cause)
		}
	}
	if r.must(setDefaults("first", "taken*", attempts(1))).Changed || len(r.s.QueueDefaults()) != 1 {
		t.Errorf("the defaults are %+v", r.s.QueueDefaults())
	}
}

func TestDefaultsNeedTheirClusterVersion(t *testing.T) {
	r := newDefaultsRegistry(t, feature.QueueDefaults-1)
	for _, m := range []Mutation{setDefaults("d", "*", attempts(1)), declared("q", QueueSpec{})} {
		if res := r.do(m); res.Err == nil || res.Err.Reason != Unsafe {
			t.Errorf("%s gets %v", m.Kind, res.Err)
		}
	}
}

func TestEveryDefaultValueSurvivesItsEncoding(t *testing.T) {
	c := Command{Mutation: &Mutation{QueueDefaults: filled[QueueDefaultsSpec](), Defaults: filled[TakeDefaults]()}}
	c.Mutation.QueueDefaults.Queue.Compression = CompressionS2
	c.Mutation.QueueDefaults.Stream.Compression = CompressionS2
	back, err := Decode(c.Append(nil))
	if d := cmp.Diff(c, back); err != nil || d != "" {
		t.Error(err, d)
	}
}

// A field without a setting would be accepted as a default, and no queue would get it.
func TestEveryDefaultValueHasASetting(t *testing.T) {
	var check func(path string, of reflect.Type)
	check = func(path string, of reflect.Type) {
		switch {
		case isSettingPath(path):
		case of.Kind() != reflect.Struct:
			t.Errorf("%s has no setting", path)
		default:
			for f := range of.Fields() {
				name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				check(strings.TrimPrefix(path+"."+name, "."), f.Type)
			}
		}
	}
	check("", reflect.TypeFor[DefaultValues]())
}
