package definitions

import (
	"reflect"
	"strings"
	"testing"
)

func TestImportStoresWhatItCanOfAPolicy(t *testing.T) {
	r := convert(t, `{"vhosts":[{"name":"/"},{"name":"shop"}],"policies":[
		{"vhost":"/","name":"low","pattern":"","definition":{"max-length":5,"expires":0,"ha-mode":"all",
			"dead-letter-exchange":"shop/x"}},
		{"vhost":"/","name":"federate","pattern":"^far","priority":1,"definition":{"federation-upstream":"u"}}],
		"queues":[{"vhost":"/","name":"far"},{"vhost":"/","name":"near"}]}`, Options{Declared: true})
	wantNotes(t, r, "expires is left out of it", "dead-letter-exchange is left out of it", "still hides")
	text := yamlOf(t, r)
	if strings.Count(text, "kind: Definition") != 2 || len(r.QueueDefaults) != 0 || strings.Contains(text, "shop/x") {
		t.Errorf("the manifests are\n%s", text)
	}
	if far, near := r.Queues[0].Spec.Delivery, r.Queues[1].Spec.Delivery; far.MaxLength != 0 || near.MaxLength != 5 {
		t.Errorf("the queues have %+v and %+v", far, near)
	}
}

func TestStoredPoliciesGiveTheSameValues(t *testing.T) {
	const file = `{"vhosts":[{"name":"a/b","default_queue_type":"stream"}],"policies":[
		{"vhost":"a/b","name":"s","pattern":"","apply-to":"streams","definition":{"max-age":"1D"}},
		{"vhost":"a/b","name":"q","pattern":"","definition":{"max-length":5,"overflow":"reject-publish",
			"dead-letter-exchange":"","dead-letter-routing-key":"dead","expires":9000,"message-ttl":0}},
		{"vhost":"a/b","name":"r","pattern":"^r","priority":1,"definition":{"delivery-limit":3,
			"delayed-retry-type":"all","delayed-retry-min":1000,"delayed-retry-max":5000}}],"queues":[
		{"vhost":"a/b","name":"log","durable":true,"arguments":{"x-max-age":"7D","x-max-length-bytes":9000000}},
		{"vhost":"a/b","name":"brief","durable":false,"auto_delete":true,"arguments":{"x-max-length":9,"a":1}},
		{"vhost":"a/b","name":"groups","type":"classic","arguments":{"x-weida-group-concurrency":1}},
		{"vhost":"a/b","name":"quorum","type":"quorum","arguments":{"x-overflow":"drop-head"}},
		{"vhost":"a/b","name":"retries","type":"quorum","arguments":{"x-delivery-limit":-1}}]}`
	for _, keep := range []bool{false, true} {
		plain := convert(t, file, Options{KeepArguments: keep})
		for i, q := range convert(t, file, Options{KeepArguments: keep, Declared: true}).Queues {
			got, want := q.Spec, plain.Queues[i].Spec
			want.DeclaredArguments = got.DeclaredArguments
			want.Policies = got.Policies
			if got.Policies == "" || !reflect.DeepEqual(got, want) {
				t.Errorf("%s with keep=%t has\n%+v, want\n%+v", q.Name, keep, got, want)
			}
		}
	}
}
