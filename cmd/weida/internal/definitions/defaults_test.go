package definitions

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/control"
)

const defaultsFile = `{"vhosts":[{"name":"/"},{"name":"shop"}],
	"queues":[{"vhost":"/","name":"mixed.a","durable":true,"arguments":{"x-queue-type":"classic"}}],
	"policies":[
	{"vhost":"shop","name":"all","pattern":".*","apply-to":"queues","priority":1,
		"definition":{"message-ttl":1000,"dead-letter-exchange":"dlx","expires":5000}},
	{"vhost":"shop","name":"hidden","pattern":"^low\\.","apply-to":"queues","priority":0,"definition":{"max-length":1}},
	{"vhost":"shop","name":"two","pattern":"^(jobs\\.|mail$)","apply-to":"quorum_queues","priority":2,
		"definition":{"delivery-limit":4}},
	{"vhost":"shop","name":"ha","pattern":"^ha\\.","apply-to":"all","priority":3,"definition":{"ha-mode":"all"}},
	{"vhost":"/","name":"ha","pattern":"^ha\\.","apply-to":"all","definition":{"ha-mode":"all"}},
	{"vhost":"/","name":"suffix","pattern":"\\.tmp$","apply-to":"queues","definition":{"max-length":2}},
	{"vhost":"/","name":"wide","pattern":"^sh","apply-to":"queues","definition":{"max-length":2}},
	{"vhost":"/","name":"typed","pattern":"^mixed","apply-to":"quorum_queues","definition":{"max-length":2}}],
	"parameters":[{"vhost":"shop","component":"operator_policy","name":"cap",
		"value":{"pattern":"^jobs\\.big","apply-to":"queues","definition":{"max-length":9}}}]}`

func TestPoliciesWithPrefixesBecomeDefaults(t *testing.T) {
	r := convert(t, defaultsFile, Options{})
	got := make(map[string]control.DeliveryPolicy)
	for _, d := range r.QueueDefaults {
		got[d.Spec.Match] = d.Spec.Queue.Delivery
	}
	all := control.DeliveryPolicy{TTL: control.Duration(time.Second), DeadLetterExchange: "shop/dlx"}
	if d := cmp.Diff(map[string]control.DeliveryPolicy{
		"shop/*": all, "shop/low.*": all, "shop/jobs.*": {MaxAttempts: 5}, "shop/mail": {MaxAttempts: 5},
		"shop/jobs.big*": {MaxAttempts: 5, MaxLength: 9}, "shop/ha.*": {},
	}, got); d != "" {
		t.Error(d)
	}
	wantNotes(t, r, "expires is left out", "is no list of names and prefixes", "names of another virtual host",
		"also matches queues of another type", "for both classic and quorum queues")
}

func TestPolicyThatLaterStreamsLackHasANote(t *testing.T) {
	r := convert(t, `{"vhosts": [{"name": "shop"}], "queues": [], "policies": [{"vhost": "shop", "name": "size",
		"pattern": ".*", "apply-to": "queues", "definition": {"max-length-bytes": 1000000}}]}`, Options{})
	wantNotes(t, r, "only the streams of this file get its max-length-bytes")
}
