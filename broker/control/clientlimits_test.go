package control

import (
	"strings"
	"testing"

	"weida/broker/control/feature"
)

func applyLimits(t *testing.T, s *State, role string, limits *ClientLimits) Result {
	t.Helper()
	spec := ClientSpec{Fingerprint: "key", Role: role, Limits: limits}
	m := Mutation{Verb: Apply, Kind: KindClient, Name: "shop", At: 1, Client: &spec}
	c, err := Decode(Command{Mutation: &m}.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return s.Apply(s.Version()+1, c)
}

func TestClientLimitsAreKeptUntilTheyAreRemoved(t *testing.T) {
	t.Parallel()
	s, all := &State{clusterVersion: feature.ClientLimits}, ClientLimits{1, 2, 3, 4}
	for i, step := range []struct {
		role    string
		given   *ClientLimits
		changed bool
		want    ClientLimits
	}{
		{ClientRole, &all, true, all},
		{ClientRole, nil, false, all},
		{AdminRole, nil, true, all},
		{AdminRole, &ClientLimits{Consumers: 5}, true, ClientLimits{Consumers: 5}},
		{AdminRole, &ClientLimits{}, true, ClientLimits{}},
		{AdminRole, &ClientLimits{}, false, ClientLimits{}},
	} {
		res := applyLimits(t, s, step.role, step.given)
		if res.Err != nil || res.Changed != step.changed {
			t.Fatalf("step %d: %+v", i, res)
		}
		restored, err := Restore(s.Snapshot())
		if err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		got := ClientsOf(restored).List()[0].Spec.Limits
		if got.OrNone() != step.want || (got == nil) != (step.want == ClientLimits{}) {
			t.Errorf("step %d: the snapshot has %+v", i, got)
		}
	}
}

func TestClientLimitsAreChecked(t *testing.T) {
	t.Parallel()
	res := applyLimits(t, &State{clusterVersion: feature.ClientLimits - 1}, ClientRole, &ClientLimits{Connections: 1})
	if res.Err == nil || !strings.Contains(res.Err.Message, "spec.limits needs") {
		t.Errorf("an older cluster answered %+v", res.Err)
	}
	invalid := ValidateClient("shop", ClientSpec{Limits: &ClientLimits{BytesPerSecond: clientLimitMax + 1}})
	if invalid == nil || invalid.Field != "spec.limits.bytesPerSecond" {
		t.Errorf("a limit above the highest got %+v", invalid)
	}
}
