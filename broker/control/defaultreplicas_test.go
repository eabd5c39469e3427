package control

import (
	"testing"

	"weida/broker/control/feature"
)

func TestWantedReplicasNeedTheirVersionAndSurviveTheirEncodings(t *testing.T) {
	t.Parallel()
	wanting := queueChange(Create, "new")
	wanting.Mutation.WantedReplicas = 5
	restored := restoredWith("restored", QueueSpec{}, &TakenDefaults{WantedReplicas: 3})
	s := registryAt(feature.WantedReplicas - 1)
	mustApply(t, s, queueChange(Create, "old"))
	for _, c := range []Command{wanting, {Mutation: &restored}} {
		c.Mutation.At = 1
		if res := applyEncoded(s, c); res.Err == nil || res.Err.Reason != Unsafe {
			t.Errorf("%s gets %v below its version", c.Mutation.Name, res.Err)
		}
	}
	mustApply(t, s, Command{Raise: &Raise{To: feature.WantedReplicas}}, wanting, Command{Mutation: &restored},
		queueChange(Create, "stated"))
	s, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{"old": ReplicasUnknown, "new": 5, "restored": 3, "stated": 0} {
		if got := s.queues[name].taken().WantedReplicas; got != want {
			t.Errorf("%s wants %d replicas, want %d", name, got, want)
		}
	}
}

func TestFitReplicas(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]int{{3, 0, 1}, {3, 1, 1}, {3, 2, 1}, {3, 3, 3}, {3, 9, 3}, {5, 4, 3}, {4, 4, 4}, {7, 5, 5}} {
		if got := fitReplicas(c[0], c[1]); got != c[2] {
			t.Errorf("%d wanted replicas on %d nodes are %d, want %d", c[0], c[1], got, c[2])
		}
	}
}

// A backup of a single node has cycles whose queues have one replica, and some of them want more.
func TestRestoredCycleGrowsOnlyAsAWhole(t *testing.T) {
	t.Parallel()
	for wantedByRetry, want := range map[int]int{0: 1, 3: 3} {
		r := newDefaultsRegistry(t, MaxClusterVersion)
		to := func(target string) QueueSpec { return QueueSpec{Delivery: DeliveryPolicy{DeadLetterQueue: target}} }
		r.must(restoredWith("work", to("retry"), &TakenDefaults{WantedReplicas: 3}))
		r.must(restoredWith("retry", to("work"), &TakenDefaults{WantedReplicas: wantedByRetry}))
		for name, q := range r.s.queues {
			if q.Spec.Replicas != want {
				t.Errorf("%s has %d replicas, want %d", name, q.Spec.Replicas, want)
			}
		}
	}
}
