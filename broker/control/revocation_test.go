package control

import (
	"fmt"
	"reflect"
	"testing"

	"weida/broker/control/feature"
)

// commitEncoded applies a mutation as a node reads it from the log.
func commitEncoded(t *testing.T, s *State, m Mutation) Result {
	t.Helper()
	m.At = 1
	c, err := Decode(Command{Mutation: &m}.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return s.Apply(s.Version()+1, c)
}

func TestRevocationsAreRecordedFromTheirClusterVersion(t *testing.T) {
	s := NewState()
	s.Apply(1, Command{Raise: &Raise{To: feature.Revocations - 1}})
	setKey := func(key string) {
		commitEncoded(t, s, Mutation{Verb: Apply, Kind: KindClient, Name: "c", Client: &ClientSpec{Fingerprint: key}})
	}
	remember := Mutation{Verb: Remember, Kind: KindCluster, Revoked: []Revocation{{"gone", "k0"}, {"c", "k3"}}}
	setKey("k1")
	setKey("k2")
	if res := commitEncoded(t, s, remember); res.Err == nil || len(s.Revocations()) > 0 {
		t.Fatalf("a node of the release before could not read %v", s.Revocations())
	}
	s.Apply(s.Version()+1, Command{Raise: &Raise{To: feature.Revocations}})
	setKey("k3")
	commitEncoded(t, s, remember) // k3 is in use
	commitEncoded(t, s, Mutation{Verb: Delete, Kind: KindClient, Name: "c"})
	want := []Revocation{{"c", "k2"}, {"gone", "k0"}, {"c", "Client/c"}, {"c", "k3"}}
	restored, err := Restore(s.Snapshot())
	if err != nil || !reflect.DeepEqual(restored.Revocations(), want) {
		t.Fatalf("the revocations are %v, %v; want %v", s.Revocations(), err, want)
	}
	setKey("k2")
	if s.IsRevoked("k2") || s.IsRevoked("Client/c") || !s.IsRevoked("k3") {
		t.Errorf("after k2 has come back, the revocations are %v", s.Revocations())
	}
}

func TestOldestRevocationIsForgotten(t *testing.T) {
	var table revocationTable
	for i := range RevocationsMax + 1 {
		table.add(Revocation{fmt.Sprint("c", i), fmt.Sprint(i)})
	}
	if len(table.list) != RevocationsMax || table.secrets["0"] || !table.secrets["1"] {
		t.Errorf("the table has %d revocations, from %v on", len(table.list), table.list[0])
	}
}

func TestRotationsPushOutNoOtherClientsRevocation(t *testing.T) {
	var table revocationTable
	table.add(Revocation{"gone", "password"})
	for i := range RevocationsMax {
		table.add(Revocation{"busy", fmt.Sprint(i)})
	}
	if len(table.list) != revocationsPerName+1 || !table.secrets["password"] || table.secrets["0"] {
		t.Errorf("the table has %d revocations, from %v on", len(table.list), table.list[0])
	}
}
