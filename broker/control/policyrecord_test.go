package control

import (
	"fmt"
	"strings"
	"testing"

	"weida/broker/control/feature"
)

const oldPolicy = `{"pattern":"^q$","definition":{"max-length":3,"dead-letter-exchange":"x","alternate-exchange":"x"}}`

func TestNewResourceWithTheRecordOfAPolicy(t *testing.T) {
	source := registryAt(feature.ComputedPolicies)
	commit(t, source, policyMutation("old", oldPolicy),
		Mutation{Verb: Create, Kind: KindQueue, Name: "q", Queue: new(QueueSpec)},
		Mutation{Verb: Create, Kind: KindExchange, Name: "q", Exchange: &ExchangeSpec{Type: ExchangeFanout}})
	copies := []Mutation{
		{Verb: Create, Kind: KindQueue, Name: "q", Queue: &source.queues["q"].Spec},
		{Verb: Create, Kind: KindExchange, Name: "q", Exchange: &source.exchanges.byName["q"].Spec},
	}
	edited := func(name string, edits ...string) []Mutation {
		return []Mutation{policyMutation(name, strings.NewReplacer(edits...).Replace(oldPolicy))}
	}
	for name, c := range map[string]struct {
		before, after []Mutation
		want          string
	}{
		"missing":         {nil, nil, "3 x x"},
		"replaced":        {edited("new", "3", "9", `"x"`, `"y"`), nil, "9 y y"},
		"replaced later":  {nil, edited("new", "3", "9", `"x"`, `"y"`), "9 y y"},
		"not matching":    {edited("old", "^q", "^other"), nil, "3 x x"},
		"without a route": {[]Mutation{policyMutation("new", `{"pattern":"","definition":{"max-length":9}}`)}, nil, "9 x x"},
		"changed":         {[]Mutation{policyMutation("old", `{"pattern":"","definition":{"max-length":9}}`)}, nil, "9  "},
	} {
		s := registryAt(feature.ComputedPolicies)
		commit(t, s, append(append(c.before, copies...), c.after...)...)
		d := s.queues["q"].Spec.Delivery
		got := fmt.Sprintf("%d %s %s", d.MaxLength, d.DeadLetterExchange, s.exchanges.byName["q"].Spec.AlternateExchange)
		if got != c.want {
			t.Errorf("with a policy that is %s, the length and the routes are %q, want %q", name, got, c.want)
		}
	}
}
