package control

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"weida/broker/control/feature"
)

type quotaRegistry struct{ *policyRegistry }

func newQuotaRegistry(t *testing.T, spec QuotaSpec) quotaRegistry {
	r := quotaRegistry{newPolicyRegistry(t, feature.Quotas)}
	r.expect("", r.quota("shop", spec))
	return r
}

func (r quotaRegistry) mutate(m Mutation) Result {
	r.Helper()
	m.At = 1
	res := r.do(Command{Mutation: &m})
	if restored, _ := Restore(r.s.Snapshot()); !slices.Equal(restored.Quotas(), r.s.Quotas()) {
		r.Fatalf("a snapshot changed %v to %v", r.s.Quotas(), restored.Quotas())
	}
	return res
}

func (r quotaRegistry) quota(name string, spec QuotaSpec) Result {
	return r.mutate(Mutation{Verb: Apply, Kind: KindQuota, Name: name, Quota: &spec})
}

func (r quotaRegistry) restoreQueue(name string) Result {
	return r.mutate(Mutation{Verb: Create, Kind: KindQueue, Name: name, Queue: new(QueueSpec), IgnoreQuotas: true})
}

func (r quotaRegistry) exchange(name string) Result {
	return r.mutate(Mutation{Verb: Apply, Kind: KindExchange, Name: name, Exchange: new(ExchangeSpec)})
}

func (r quotaRegistry) bind(exchange, queue string, keys ...string) Result {
	c := &Bind{Exchange: exchange}
	for _, key := range keys {
		c.Bindings = append(c.Bindings, Binding{Queue: queue, Key: key})
	}
	return r.do(Command{Bind: c})
}

// expect checks for a refusal that contains the text, or for none if it is empty.
func (r quotaRegistry) expect(refusal string, res Result) {
	r.Helper()
	if (res.Err == nil) != (refusal == "") || (res.Err != nil && !strings.Contains(res.Err.Message, refusal)) {
		r.Fatalf("got %v, want %q", res.Err, refusal)
	}
}

func TestQuotaCountsQueues(t *testing.T) {
	r := newQuotaRegistry(t, QuotaSpec{Match: "shop/*", Queues: 2})
	const full = `the quota "shop" has no room for more queues: 2 of 2`
	r.apply("shop/a", QueueSpec{}, "")
	r.apply("shop/stream", QueueSpec{Stream: true, History: HistoryLimits{Bytes: 1 << 30}}, "")
	r.apply("shop/c", QueueSpec{Lifetime: Lifetime{AutoDelete: true}}, full)
	r.apply("shop/a", QueueSpec{Limits: QueueLimits{Messages: 5}}, "")
	r.apply("shopping", QueueSpec{}, "")

	r.expect("", r.mutate(Mutation{Verb: Delete, Kind: KindQueue, Name: "shop/a"}))
	r.apply("shop/c", QueueSpec{}, full) // shop/a drains
	r.expect("", r.mutate(Mutation{Verb: Delete, Kind: KindQueue, Name: "shop/a", Drain: new(Duration)}))
	r.apply("shop/c", QueueSpec{}, "")

	r.expect("", r.restoreQueue("shop/d"))
	r.expect("", r.quota("shop", QuotaSpec{Match: "shop/*", Queues: 1}))
	if used := r.s.QuotaCounts(QuotaSpec{Match: "shop/*"}); used.Queues != 3 {
		t.Errorf("after the quota was lowered, it counts %+v", used)
	}
	r.expect("", r.mutate(Mutation{Verb: Delete, Kind: KindQuota, Name: "shop"}))
	r.apply("shop/e", QueueSpec{}, "")
}

func TestEveryMatchingQuotaApplies(t *testing.T) {
	r := newQuotaRegistry(t, QuotaSpec{Match: "shop/eu.*", Queues: 10})
	r.expect("", r.quota("all", QuotaSpec{Match: "*", Queues: 1}))
	r.apply("shop/eu.a", QueueSpec{}, "")
	r.apply("shop/eu.b", QueueSpec{}, `the quota "all"`)
}

func TestQuotaCountsExchanges(t *testing.T) {
	r := newQuotaRegistry(t, QuotaSpec{Match: "shop/*", Queues: 1})
	r.expect("", r.exchange("shop/a"))
	r.expect("no room for more exchanges: 1 of 1", r.exchange("shop/b"))
	r.expect("", r.exchange("shop/a"))
	r.expect("", r.exchange("shop/amq.topic"))
	r.expect("no room for more exchanges", r.exchange("shop/x/amq.topic"))
	r.expect("", r.quota("shop", QuotaSpec{Match: "shop/*", Queues: 1, Exchanges: 2}))
	r.expect("", r.exchange("shop/b"))
}

func TestQuotaCountsBindingsByTarget(t *testing.T) {
	r := newQuotaRegistry(t, QuotaSpec{Match: "shop/*", Bindings: 2})
	r.apply("shop/q", QueueSpec{}, "")
	r.apply("other", QueueSpec{}, "")
	r.expect("", r.exchange("events"))
	r.expect("", r.exchange("shop/events"))
	r.expect("no room for more bindings: 0 of 2", r.bind("events", "shop/q", "a", "b", "c"))
	r.expect("", r.bind("events", "shop/q", "a", "b", "b"))
	r.expect("", r.bind("events", "shop/q", "a"))
	r.expect("no room for more bindings: 2 of 2", r.bind("shop/events", "shop/q", "a"))
	r.expect("", r.bind("shop/events", "other", "a"))
	third := []Binding{{Queue: "shop/q"}}
	r.expect("", r.do(Command{Bind: &Bind{Exchange: "events", Bindings: third, IgnoreQuotas: true}}))
	r.expect("", r.do(Command{Bind: &Bind{Exchange: "events", Bindings: third, Remove: true}}))
}

func TestInvalidQuotas(t *testing.T) {
	r := quotaRegistry{newPolicyRegistry(t, feature.Quotas)}
	for match, refusal := range map[string]string{
		"": "spec.match", "shop/*/jobs": "* may only end it", "^shop": "no regular expression", "shop\n*": "spec.match",
		"shop/": `write "shop/*"`, strings.Repeat("x", NameMax+1): "spec.match",
	} {
		r.expect(refusal, r.quota("q", QuotaSpec{Match: match, Queues: 1}))
	}
	r.expect("sets no limit", r.quota("q", QuotaSpec{Match: "*"}))
	r.expect("spec.bytes", r.quota("q", QuotaSpec{Match: "*", Bytes: 1 << 63}))
	if quotas := r.s.Quotas(); len(quotas) > 0 {
		t.Errorf("the registry has %v", quotas)
	}
}

func TestQuotasNeedTheirClusterVersion(t *testing.T) {
	r := quotaRegistry{newPolicyRegistry(t, feature.Quotas-1)}
	const refusal = "quotas need cluster version 10"
	r.expect(refusal, r.quota("q", QuotaSpec{Match: "*", Queues: 1}))
	r.expect(refusal, r.restoreQueue("q"))
	r.expect(refusal, r.do(Command{Bind: &Bind{Exchange: "e", Bindings: []Binding{{Queue: "q"}}, IgnoreQuotas: true}}))
}

func TestAbsentNodesNeedTheirClusterVersion(t *testing.T) {
	r, absent := newQuotaRegistry(t, QuotaSpec{Match: "*", Queues: 1}), []string{"n2", "n3"}
	for _, c := range []Command{
		{Mutation: &Mutation{Verb: Create, Kind: KindQueue, Name: "q", Queue: new(QueueSpec), At: 1, AbsentNodes: absent}},
		{Bind: &Bind{Exchange: "e", Bindings: []Binding{{Queue: "q"}}, AbsentNodes: absent}},
	} {
		r.expect("absent nodes need cluster version 11", r.do(c))
		if got := hex.EncodeToString(c.Append(nil)); !strings.HasSuffix(got, "7d03026e32"+"7d03026e33"+"00") {
			t.Errorf("command %s", got)
		}
	}
}

// These bytes are stored on disks and must never change.
func TestQuotaEncoding(t *testing.T) {
	t.Parallel()
	m := &Mutation{Verb: Apply, Kind: KindQuota, Name: "q", Quota: &QuotaSpec{"a*", 1, 2, 3, 4}, At: 1}
	got := hex.EncodeToString(Command{Mutation: m}.Append(nil))
	if !strings.HasSuffix(got, "6407"+"02612a"+"01020304"+"00") {
		t.Errorf("command %s", got)
	}
}
