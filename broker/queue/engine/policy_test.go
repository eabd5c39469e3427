package engine

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
)

// eachPolicy yields, for each field of a delivery policy, its JSON name and a spec that sets only that field.
func eachPolicy(yield func(string, control.QueueSpec) bool) {
	for f := range reflect.TypeFor[control.DeliveryPolicy]().Fields() {
		var spec control.QueueSpec
		switch p := reflect.ValueOf(&spec.Delivery).Elem().FieldByIndex(f.Index).Addr().Interface().(type) {
		case *uint64:
			*p = 3
		case *bool:
			*p = true
		case *string:
			*p = "other"
		case *control.Duration:
			*p = control.Duration(time.Second)
		case *control.Backoff:
			*p = control.Backoff{Initial: control.Duration(time.Second), Max: control.Duration(time.Minute)}
		}
		if _, fixed := spec.Delivery.DeadLetterKey(); fixed {
			spec.Delivery.DeadLetterExchange = "needed"
		}
		if spec.Delivery.MaxRetryDelay != 0 { // it is valid only beside one of the delays
			spec.Delivery.FailedRetryDelay = spec.Delivery.MaxRetryDelay / 2
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		yield(name, spec)
	}
}

// TestEveryPolicyField follows each field from a mutation to a queue's snapshot, so that a new one misses no step.
func TestEveryPolicyField(t *testing.T) {
	for name, spec := range eachPolicy {
		m := &control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "q", Queue: &spec, At: 1}
		command, err := control.Decode(control.Command{Mutation: m}.Append(nil))
		if err != nil {
			t.Fatalf("%s needs a row in policyfield.All: %v", name, err)
		}
		var registry control.State
		registry.Apply(1, control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
		if r := registry.Apply(2, command); r.Err != nil || m.CheckVersion(control.MaxClusterVersion) != nil {
			t.Fatalf("%s is refused (%v), or needs more than MaxClusterVersion", name, r.Err)
		}
		restored, err := control.Restore(registry.Snapshot())
		if err != nil || restored.Queues()[0].Spec.Delivery != spec.Delivery {
			t.Errorf("%s is lost in the control log or its snapshot: %v", name, err)
		}

		policy := PolicyOf(&spec)
		if policy == (queue.Policy{}) {
			t.Errorf("PolicyOf does not pass %s on", name)
		}
		set, err := queue.Decode((&queue.Command{Kind: queue.SetPolicy, Policy: &policy}).Append(nil))
		var s queue.State
		s.Apply(set, nil)
		if back, restoreErr := queue.Restore(s.Snapshot()); err != nil || restoreErr != nil || back.Policy() != policy {
			t.Errorf("%s is lost in the queue's log or its snapshot: %v, %v", name, err, restoreErr)
		}
		if spec.Delivery.DeadLetterExchange != "" {
			continue // the queue's log knows only that dead letters are kept
		}
		v := set.ClusterVersion()
		if max(v, control.MinClusterVersion) != max(s.ClusterVersion(), control.MinClusterVersion) ||
			m.CheckVersion(v) != nil || m.CheckVersion(v-1) == nil {
			t.Errorf("%s needs cluster version %d in broker/queue, and another in broker/control", name, v)
		}
	}
}
