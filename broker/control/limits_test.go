package control

import (
	"fmt"
	"strings"
	"testing"

	"weida/broker/control/feature"
	"weida/fuzz/testbed/tier"
)

// wantLimit checks that a command was refused for a limit, with some texts in its message.
func wantLimit(t *testing.T, err *Error, texts ...string) {
	t.Helper()
	if err == nil || err.Reason != TooMany {
		t.Fatalf("beyond the limit: %v", err)
	}
	for _, text := range texts {
		if !strings.Contains(err.Message, text) {
			t.Errorf("%q lacks %q", err.Message, text)
		}
	}
}

var limitedKinds = map[string]func(i int) Command{
	"queues":    func(i int) Command { return queueChange(Create, fmt.Sprint("q", i)) },
	"exchanges": func(i int) Command { return exchangeChange(Create, fmt.Sprint("x", i), ExchangeDirect) },
}

// populated returns a registry of a cluster version with some resources.
func populated(t *testing.T, version uint32, count int, create func(i int) Command) *State {
	s := NewState()
	mustApply(t, s, Command{Raise: &Raise{To: version}})
	for i := range count {
		mustApply(t, s, create(i))
	}
	return s
}

func TestLimitsRiseWithTheVersion(t *testing.T) {
	for name, create := range limitedKinds {
		t.Run(name, func(t *testing.T) {
			s := populated(t, feature.ManyQueues-1, 10_000, create)
			tried, _ := s.Try(create(-1))
			wantLimit(t, tried.Err, "limit of 10000;")
			wantLimit(t, applyEncoded(s, create(-1)).Err, "limit of 10000;", "rises to 100000 with cluster version 12")
			mustApply(t, s, Command{Raise: &Raise{To: feature.ManyQueues}}, create(-1))
		})
	}
}

func TestNewestLimits(t *testing.T) {
	tier.Volume(t)
	for name, create := range limitedKinds {
		t.Run(name, func(t *testing.T) {
			s, err := Restore(populated(t, feature.ManyQueues, 100_000, create).Snapshot())
			if err != nil {
				t.Fatal(err)
			}
			refusal := applyEncoded(s, create(-1)).Err
			wantLimit(t, refusal, "limit of 100000;")
			if strings.Contains(refusal.Message, "rises") {
				t.Errorf("the limit cannot rise: %s", refusal.Message)
			}
		})
	}
}

// Only the quota of max-queues means no limit by the cluster's limit of exchanges.
func TestRaiseKeepsTheMeaningOfQuotas(t *testing.T) {
	names := []string{"vhost:a", "vhost:b", "team"}
	before, after := []uint64{10_000, 20, 10_000}, []uint64{100_000, 20, 10_000}
	s := populated(t, feature.ManyQueues-1, len(names), func(i int) Command {
		spec := &QuotaSpec{Match: "a/*", Queues: 5, Exchanges: before[i]}
		return Command{Mutation: &Mutation{Verb: Create, Kind: KindQuota, Name: names[i], Quota: spec, At: 1}}
	})
	mustApply(t, s, Command{Raise: &Raise{To: feature.ManyQueues}})
	s, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range names {
		if got := s.quotas[name].Spec; got != (QuotaSpec{Match: "a/*", Queues: 5, Exchanges: after[i]}) {
			t.Errorf("%s has %+v", name, got)
		}
	}
}
