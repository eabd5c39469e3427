package control

import (
	"slices"
	"strings"
	"testing"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// Each of these retry loops is refused at cluster version 7, and accepted from the next.
func TestRetryLoopsNeedClusterVersion(t *testing.T) {
	written := expiringTo("work", 1)
	written.Durability = Written
	for refusal, c := range map[string]struct{ work, wait QueueSpec }{
		"must have no ttl":            {expiringTo("wait", 1), expiringTo("work", 1)},
		"spec.durability is too weak": {deadLettersTo("wait", 1), written},
		"is the queue itself":         {QueueSpec{}, expiringTo("wait", 1)},
	} {
		t.Run(refusal, func(t *testing.T) {
			r := newPolicyRegistry(t, MaintenanceVersion)
			r.apply("work", c.work, "")
			r.apply("wait", c.wait, refusal)
			r.do(Command{Raise: &Raise{To: feature.RoutedDeadLetters}})
			r.apply("wait", c.wait, "")
			if _, err := Restore(r.s.Snapshot()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestDeadLetterQueueKeepsItsReplicas(t *testing.T) {
	r := newPolicyRegistry(t, feature.RoutedDeadLetters)
	r.apply("q", deadLettersTo("d", 3), "")
	r.apply("d", QueueSpec{}, "spec.replicas is too weak")
}

// leads checks the names of the targets of a key, or a part of the reason why it has none.
func (r *policyRegistry) leads(uid uint64, key string, want ...string) {
	r.Helper()
	queues, why := r.s.DeadLetterTargets(uid, routing.Message{Key: key})
	var got []string
	for _, q := range queues {
		got = append(got, q.Metadata.Name)
	}
	if !slices.Equal(got, want) && (why == "" || !strings.Contains(why, want[0])) {
		r.Errorf("%q leads to %q (%s), want %q", key, got, why, want)
	}
}

func TestDeadLetterTargets(t *testing.T) {
	r := newPolicyRegistry(t, feature.RoutedDeadLetters)
	uid := r.apply("q", QueueSpec{Delivery: DeliveryPolicy{DeadLetterExchange: "x"}}, "").Queue.Metadata.UID
	r.leads(uid, "a", "does not exist")
	r.do(exchangeChange(Apply, "x", ""))
	r.do(exchangeChange(Apply, "y", ""))
	r.leads(uid, "a", "reaches no queue")
	first := r.apply("first", QueueSpec{}, "").Queue.Metadata.UID
	second := r.apply("second", deadLettersTo("q", 1), "").Queue.Metadata.UID
	r.bind("x", false, Binding{Queue: "first", Key: "a"}, Binding{Exchange: "y", Key: "a"})
	r.bind("y", false, Binding{Queue: "first", Key: "a"}, Binding{Queue: "second", Key: "a"})
	r.leads(uid, "a", "first", "second")
	if !r.s.DeadLettersReach(second, first) || !r.s.DeadLettersReach(uid, second) || r.s.DeadLettersReach(first, uid) {
		t.Error("the ways of dead letters are wrong")
	}
}

func TestDeadLettersReportStoppedBindings(t *testing.T) {
	r := newPolicyRegistry(t, feature.RoutedDeadLetters)
	uid := r.apply("q", QueueSpec{Delivery: DeliveryPolicy{DeadLetterExchange: "x"}}, "").Queue.Metadata.UID
	r.do(exchangeChange(Apply, "x", ""))
	r.apply("d", QueueSpec{}, "")
	r.bind("x", false, Binding{Queue: "d", Key: "a", CreatedBy: []string{"revoked"}})
	r.leads(uid, "a", "only stopped bindings")
	r.bind("x", false, Binding{Queue: "d", Key: "a"})
	r.leads(uid, "a", "d")
}
