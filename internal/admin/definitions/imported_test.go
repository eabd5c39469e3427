package definitions

import (
	"reflect"
	"strings"
	"testing"

	"weida/broker/control"
)

func TestRecordsChangeNoValueOfAnImport(t *testing.T) {
	const file = `{"vhosts":[{"name":"a/b","default_queue_type":"stream"}],"policies":[
		{"vhost":"a/b","name":"s","pattern":"","apply-to":"streams","definition":{"max-age":"1D"}},
		{"vhost":"a/b","name":"q","pattern":"","definition":{"max-length":5,"overflow":"reject-publish",
			"dead-letter-exchange":"","dead-letter-routing-key":"dead","expires":9000,"message-ttl":0}},
		{"vhost":"a/b","name":"g","pattern":"^g.own","priority":1,"definition":{"overflow":"reject-publish-dlx"}},
		{"vhost":"a/b","name":"r","pattern":"^r","priority":1,"definition":{"delivery-limit":3,
			"delayed-retry-type":"all","delayed-retry-min":1000,"delayed-retry-max":5000}}],"queues":[
		{"vhost":"a/b","name":"log","durable":true,"arguments":{"x-max-age":"7D","x-max-length-bytes":9000000}},
		{"vhost":"a/b","name":"brief","durable":false,"auto_delete":true,"arguments":{"x-max-length":9,"a":1}},
		{"vhost":"a/b","name":"groups","type":"classic","arguments":{"x-weida-group-concurrency":1}},
		{"vhost":"a/b","name":"g.own","type":"classic","arguments":{"x-weida-group-concurrency":1,"x-max-length":7}},
		{"vhost":"a/b","name":"quorum","type":"quorum","arguments":{"x-overflow":"drop-head"}},
		{"vhost":"a/b","name":"retries","type":"quorum","arguments":{"x-delivery-limit":-1}}]}`
	for _, keep := range []bool{false, true} {
		plain := convert(t, file, Options{KeepArguments: keep})
		recorded := convert(t, file, Options{KeepArguments: keep, Declared: true})
		if len(plain.QueueDefaults) == 0 || !reflect.DeepEqual(plain.QueueDefaults, recorded.QueueDefaults) ||
			strings.Contains(yamlOf(t, recorded), "type: policy") {
			t.Errorf("the manifests are\n%s", yamlOf(t, recorded))
		}
		for i, q := range recorded.Queues {
			got, want := q.Spec, plain.Queues[i].Spec
			want.DeclaredArguments = got.DeclaredArguments
			want.Policies = got.Policies
			if len(AppliedTo(&got).Definition) == 0 || !reflect.DeepEqual(got, want) {
				t.Errorf("%s with keep=%t has\n%+v, want\n%+v", q.Name, keep, got, want)
			}
			stored := control.Queue{Metadata: control.Metadata{Name: q.Name}, Spec: got}
			later, err := Policies{}.Queue(&stored, "a/b/")
			if err != nil || !reflect.DeepEqual(later, got) {
				t.Errorf("a node changes %s from\n%+v to\n%+v: %v", q.Name, got, later, err)
			}
		}
	}
}
