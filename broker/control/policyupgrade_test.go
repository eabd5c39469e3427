package control

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/broker/control/feature"
	"weida/broker/control/password"
)

// importedBy070 returns the mutations of an import of release 0.7.0.
func importedBy070(t *testing.T, file string) (list []Mutation) {
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func commit(t *testing.T, s *State, list ...Mutation) {
	t.Helper()
	for _, m := range list {
		m.At = 1
		if res := s.Apply(s.Version()+1, Command{Mutation: &m}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
}

// valuesIn returns what each queue and exchange does, by name.
func valuesIn(s *State) map[string]string {
	values := make(map[string]string)
	for name, q := range s.queues {
		values["queue "+name] = jsonText([]any{q.Spec.Delivery, q.Spec.Limits, q.Spec.Lifetime, q.Spec.History})
	}
	for name, e := range s.exchanges.byName {
		values["exchange "+name] = e.Spec.AlternateExchange
	}
	return values
}

func wantValues(t *testing.T, s *State, want map[string]string) {
	t.Helper()
	for name, got := range valuesIn(s) {
		if got != want[name] {
			t.Errorf("%s has %s, want %s", name, got, want[name])
		}
	}
	if !bytes.Equal(s.Copier()().Snapshot(), s.Snapshot()) {
		t.Error("a copy differs")
	}
	restored, err := Restore(s.Snapshot())
	if err != nil || !bytes.Equal(restored.Snapshot(), s.Snapshot()) ||
		jsonText([]any{restored.Queues(), restored.Exchanges()}) != jsonText([]any{s.Queues(), s.Exchanges()}) {
		t.Fatalf("a snapshot changes the registry: %v", err)
	}
}

// declares returns new queues of each type below each match of some defaults.
func declares(defaults []QueueDefaults, suffix string, own DeliveryPolicy) (list []Mutation) {
	for _, d := range defaults {
		prefix, isPrefix := strings.CutSuffix(strings.TrimSuffix(d.Spec.Match, "@/"), "*")
		for kind, spec := range map[string]QueueSpec{
			typeClassic: {OmitDeliveryCount: true, Delivery: own}, typeQuorum: {Delivery: own}, typeStream: {Stream: true},
		} {
			if isPrefix {
				list = append(list, Mutation{
					Verb: Create, Kind: KindQueue, Name: prefix + "~" + kind + suffix, Queue: &spec, Defaults: new(TakeDefaults),
				})
			}
		}
	}
	return list
}

func TestUpgradeKeepsImportedValues(t *testing.T) {
	files, _ := filepath.Glob("testdata/imports/*.json") // the pattern is valid
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			imported := importedBy070(t, file)
			old := registryAt(feature.ComputedPolicies - 1)
			commit(t, old, imported...)
			wanted, defaults := valuesIn(old), old.QueueDefaults()
			commit(t, old, declares(defaults, "", DeliveryPolicy{})...)
			commit(t, old, declares(defaults, "-own", DeliveryPolicy{MaxLength: 1000})...)
			for _, m := range declares(defaults, "-manifest", DeliveryPolicy{}) {
				m.Defaults = nil
				commit(t, old, m)
			}
			upgraded, twin := cloneState(t, old), cloneState(t, old)
			for _, s := range []*State{upgraded, twin} {
				s.Apply(s.Version()+1, Command{Raise: &Raise{To: feature.ComputedPolicies}})
			}
			if !bytes.Equal(upgraded.Snapshot(), twin.Snapshot()) || len(upgraded.defaults) > 0 {
				t.Errorf("two conversions differ, or leave the defaults %+v", upgraded.QueueDefaults())
			}
			later := declares(defaults, "-later", DeliveryPolicy{})
			commit(t, old, later...)
			commit(t, upgraded, later...)
			wantValues(t, upgraded, valuesIn(old))

			commit(t, twin, imported...)
			wantValues(t, twin, valuesIn(old))
			fresh := registryAt(feature.ComputedPolicies)
			commit(t, fresh, imported...)
			wantValues(t, fresh, wanted)
		})
	}
}

func cloneState(t *testing.T, s *State) *State {
	clone, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	return clone
}

func policyMutation(name, value string) Mutation {
	spec := DefinitionSpec{Type: "policy", VirtualHost: "/", Name: name, Value: value}
	return Mutation{Verb: Apply, Kind: KindDefinition, Name: spec.RecordName(), Definition: &spec}
}

func TestWrittenPolicyReplacesAllConvertedParts(t *testing.T) {
	s := registryAt(feature.ComputedPolicies - 1)
	commit(t, s, importedBy070(t, "testdata/imports/0.7.0.json")...)
	s.Apply(s.Version()+1, Command{Raise: &Raise{To: feature.ComputedPolicies}})
	commit(t, s, policyMutation("jobs", `{"pattern":"^jobs","definition":{"max-length":1000}}`))
	commit(t, s, Mutation{Verb: Delete, Kind: KindDefinition, Name: "policy:/:all"})
	for name, want := range map[string]DeliveryPolicy{
		"jobs.a": {MaxLength: 500}, "jobs.big": {MaxLength: 50}, "mail": {},
	} {
		if got := s.queues[name].Spec.Delivery; got != want {
			t.Errorf("%s has %+v, want %+v", name, got, want)
		}
	}
	if e := s.exchanges.byName["events"]; e.Spec.AlternateExchange != "" {
		t.Errorf("the exchange has %+v", e.Spec)
	}
}

func TestConversionOfMoreNamesThanAPatternHolds(t *testing.T) {
	s := registryAt(feature.ComputedPolicies - 1)
	imported := importedBy070(t, "testdata/imports/0.7.0.json")
	commit(t, s, imported...)
	ofRegex := s.queues["jobs.bare-eu"].Spec
	for i := range 300 {
		name := fmt.Sprintf("%s.%d-eu", strings.Repeat("long.", 10), i)
		commit(t, s, Mutation{Verb: Create, Kind: KindQueue, Name: name, Queue: &ofRegex})
	}
	old := cloneState(t, s)
	s.Apply(s.Version()+1, Command{Raise: &Raise{To: feature.ComputedPolicies}})
	later := declares(old.QueueDefaults(), "", DeliveryPolicy{})
	commit(t, old, later...)
	commit(t, s, later...)
	wantValues(t, s, valuesIn(old))
	if left := slices.Sorted(maps.Keys(s.defaults)); !slices.Contains(left, "all") {
		t.Errorf("the defaults that are left are %q", left)
	}
}

func TestUpgradeKeepsTheValuesOfStoredPolicies(t *testing.T) {
	s := registryAt(feature.ComputedPolicies - 1)
	commit(t, s, policyMutation("p", `{"pattern":"","definition":{"max-length":50,"message-ttl":1000}}`),
		Mutation{Verb: Apply, Kind: KindClient, Name: "eu", Client: &ClientSpec{Admin: []string{"eu/*"}}})
	const record = `{"policy":"p","definition":{"max-length":50,"message-ttl":1000},` +
		`"own":{"x-max-length":%s,"x-message-ttl":null}%s}`
	values := DeliveryPolicy{MaxLength: 50, TTL: Duration(1e9)}
	for name, spec := range map[string]QueueSpec{
		"own":      {Delivery: values, Policies: fmt.Sprintf(record, "70", "")},
		"manifest": {Delivery: values, Policies: fmt.Sprintf(record, "null", `,"before":{"x-max-length":2}`)},
		"eu/jobs":  {VirtualHost: "/"},
	} {
		commit(t, s, Mutation{Verb: Create, Kind: KindQueue, Name: name, Queue: &spec})
	}
	want := valuesIn(s)
	s.Apply(s.Version()+1, Command{Raise: &Raise{To: feature.ComputedPolicies}})
	wantValues(t, s, want)
	commit(t, s, Mutation{Verb: Delete, Kind: KindDefinition, Name: "policy:/:p"})
	if got := s.queues["own"].Spec; got.Delivery != (DeliveryPolicy{MaxLength: 70}) || got.Policies != "" {
		t.Errorf("without its policy, the queue has %+v", got)
	}
}

func TestUpgradeEndsImportedPrefixesAtTheirHost(t *testing.T) {
	client := func(name, fingerprint, definition string, publish ...string) Mutation {
		spec := ClientSpec{Fingerprint: fingerprint, Definition: definition, Publish: publish, Consume: []string{"shop*"}}
		spec.Exchanges.Consume = []string{"bank/*", "shop*"}
		return Mutation{Verb: Apply, Kind: KindClient, Name: name, Client: &spec}
	}
	clients := []Mutation{
		client("imported", ImportFingerprint("imported"), ""), client("changed", "", `{"imported":true}`),
		client("password", "", ""), client("by-hand", "", ""), client("by-api", "", `{"tags":[]}`),
		client("sole", ImportFingerprint("sole"), "", "*"),
	}
	hash, err := password.WrapPlain("password", "secret")
	if err != nil {
		t.Fatal(err)
	}
	for _, slashNames := range []int{1, PermissionsMax} {
		s := registryAt(feature.ComputedPolicies - 1)
		clients[2].Client.Passwords = []Password{{Hash: hash}}
		commit(t, s, clients...)
		clients[2].Client.Passwords = nil // as in an export
		for i := range slashNames {
			commit(t, s, Mutation{
				Verb: Create, Kind: KindQueue, Name: fmt.Sprint("shop/", i), Queue: &QueueSpec{VirtualHost: "/"},
			})
		}
		s.Apply(s.Version()+1, Command{Raise: &Raise{To: feature.ComputedPolicies}})
		for _, when := range []string{"the upgrade", "an old export"} {
			for i, m := range clients {
				spec, stays := s.clients.byName[m.Name].Spec, i >= 3
				if Covers(spec.Consume, "shop-eu/jobs") != stays || Covers(spec.Exchanges.Consume, "shop-eu/x") != stays ||
					!Covers(spec.Consume, "shop.jobs") || !Covers(spec.Consume, "shop/0") ||
					!Covers(spec.Exchanges.Consume, "bank/x") {
					t.Errorf("after %s, %s has %q and %q", when, m.Name, spec.Consume, spec.Exchanges.Consume)
				}
			}
			commit(t, s, clients...)
		}
		wantValues(t, s, valuesIn(s))
		fanout := ExchangeSpec{Type: ExchangeFanout}
		commit(t, s, Mutation{Verb: Create, Kind: KindExchange, Name: "shop/0", Exchange: &fanout})
		if consume := s.clients.byName["imported"].Spec.Consume; slices.Contains(consume, "shop/0") {
			t.Errorf("%q has a name of a later host", consume)
		}
	}
}
