package control

import (
	"encoding/hex"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func tokenRegistry(t *testing.T) *State {
	s := clientRegistry(t)
	s.Apply(s.Version()+1, Command{Raise: &Raise{To: DeliveryVersion}})
	return s
}

func TestTokenLifecycle(t *testing.T) {
	t.Parallel()
	s := tokenRegistry(t)
	one, two := Token{Name: "one", Hash: HashToken("1")}, Token{Name: "two", Hash: HashToken("2")}
	for i, step := range []struct {
		verb    Verb
		name    string
		spec    *ClientSpec
		changed bool
		refused Reason
		tokens  []Token // of the client afterwards
	}{
		{Create, "a", &ClientSpec{Fingerprint: "k1", Tokens: []Token{one}}, true, "", []Token{one}},
		{Apply, "a", &ClientSpec{}, false, "", []Token{one}},
		{Apply, "a", &ClientSpec{Fingerprint: "k2"}, true, "", []Token{one}},
		{Apply, "a", &ClientSpec{Tokens: []Token{one, two}}, true, "", []Token{one, two}},
		{Create, "b", &ClientSpec{Fingerprint: "k3", Tokens: []Token{}}, true, "", nil},
		{Apply, "b", &ClientSpec{Tokens: []Token{two}}, false, Exists, nil},
		{Apply, "a", &ClientSpec{Tokens: []Token{one}}, true, "", []Token{one}},
		{Apply, "b", &ClientSpec{Tokens: []Token{two}}, true, "", []Token{two}},
		{Apply, "b", &ClientSpec{Tokens: []Token{}}, true, "", nil},
		{Apply, "b", &ClientSpec{Tokens: []Token{}}, false, "", nil},
		{Delete, "a", nil, true, "", []Token{one}},
		{Apply, "b", &ClientSpec{Tokens: []Token{one}}, true, "", []Token{one}},
	} {
		res := changeClient(t, s, step.verb, step.name, step.spec)
		var reason Reason
		if res.Err != nil {
			reason = res.Err.Reason
		}
		if reason != step.refused || res.Changed != step.changed || !reflect.DeepEqual(res.Client.Spec.Tokens, step.tokens) {
			t.Fatalf("step %d: %+v, %+v, %v", i, res, res.Client, res.Err)
		}
		back, err := Restore(s.Snapshot())
		if err != nil || !reflect.DeepEqual(ClientsOf(back).List(), ClientsOf(s).List()) {
			t.Fatalf("step %d: the snapshot lost tokens: %v", i, err)
		}
	}
}

func TestTokensNeedClusterVersion(t *testing.T) {
	t.Parallel()
	res := changeClient(t, clientRegistry(t), Apply, "a", &ClientSpec{Fingerprint: "k", Tokens: []Token{}})
	if res.Err == nil || !strings.Contains(res.Err.Message, "tokens need cluster version 5") {
		t.Errorf("%+v", res)
	}
}

func TestInvalidTokens(t *testing.T) {
	t.Parallel()
	const secret = TokenPrefix + "SECRET"
	hash := HashToken(secret)
	for field, tokens := range map[string][]Token{
		"spec.tokens":         slices.Repeat([]Token{{Name: "a", Hash: hash}}, TokensMax+1),
		"spec.tokens[0].name": {{Name: "a b", Hash: hash}},
		"spec.tokens[1].name": {{Name: "a", Hash: hash}, {Name: secret, Hash: HashToken("")}},
		"spec.tokens[0].hash": {{Name: "a", Hash: secret}},
		"spec.tokens[1].hash": {{Name: "a", Hash: hash}, {Name: "b", Hash: strings.ToUpper(hash)}},
		"spec.tokens[1]":      {{Name: "a", Hash: hash}, {Name: "b", Hash: hash}},
	} {
		err := ValidateClient("a", ClientSpec{Tokens: tokens})
		if err == nil || err.Field != field || strings.Contains(err.Message, secret) {
			t.Errorf("%s: %v", field, err)
		}
	}
}

// These bytes are stored on disks and must never change.
func TestTokenEncoding(t *testing.T) {
	t.Parallel()
	hash := HashToken("abc")
	if hash != "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad" {
		t.Errorf("hash %s", hash)
	}
	spec := "016b" + "06636c69656e74" + "000000" + "01" + "0174" + "47" + hex.EncodeToString([]byte(hash))
	c := &ClientSpec{Fingerprint: "k", Role: ClientRole, Tokens: []Token{{Name: "t", Hash: hash}}}
	m := &Mutation{Verb: Apply, Kind: KindClient, Name: "a", Client: c, At: 1}
	command := Command{Mutation: m}.Append(nil)
	if got := hex.EncodeToString(command); got != "021440056170706c7906436c69656e74016102"+spec {
		t.Errorf("command %s", got)
	}
	if back, err := Decode(command); err != nil || !reflect.DeepEqual(back.Mutation, m) {
		t.Errorf("decoded as %+v, %v", back.Mutation, err)
	}
	for n := range command {
		if _, err := Decode(command[:n]); err == nil {
			t.Errorf("the first %d bytes of the command were decoded", n)
		}
	}
	s := tokenRegistry(t)
	changeClient(t, s, Apply, "a", c)
	snapshot := s.Snapshot()
	if got := hex.EncodeToString(snapshot); !strings.Contains(got, spec) {
		t.Errorf("snapshot %s", got)
	}
	for n := range snapshot {
		if _, err := Restore(snapshot[:n]); err == nil {
			t.Errorf("the first %d bytes of the snapshot were restored", n)
		}
	}
}
