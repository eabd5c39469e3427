package kubernetes

import (
	"encoding/json"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/password"
)

func TestRevivals(t *testing.T) {
	stored := func(spec control.ClientSpec) *adminclient.Resource {
		text, err := json.Marshal(control.Client{Kind: control.KindClient, Spec: spec})
		must(t, err)
		it := new(adminclient.Resource)
		must(t, json.Unmarshal(text, it))
		return it
	}
	withPassword := func(text string) (*adminclient.Manifest, *adminclient.Resource) {
		hash, err := password.Hash(text)
		must(t, err)
		m := adminclient.NewManifest(control.KindClient, "shop", control.ClientSpec{})
		m.Password = &adminclient.Password{Text: text}
		return m, stored(control.ClientSpec{Passwords: []control.Password{{Hash: hash}}})
	}
	first, hasFirst := withPassword("first")
	second, hasSecond := withPassword("second")
	tokenSpec := control.ClientSpec{Tokens: []control.Token{{Name: "ci", Hash: control.HashToken("secret")}}}
	token, hasToken := adminclient.NewManifest(control.KindClient, "shop", tokenSpec), stored(tokenSpec)
	bare := adminclient.NewManifest(control.KindClient, "shop", control.ClientSpec{})

	l := make(logins)
	if got := l.revivals(first, nil); got != nil {
		t.Errorf("a new client: %q", got)
	}
	backup := time.Now()
	l.add(first, hasFirst, backup.Add(-time.Hour))
	l.add(token, hasToken, backup.Add(time.Hour))
	for name, c := range map[string]struct {
		manifest *adminclient.Manifest
		now      *adminclient.Resource
		revives  bool
	}{
		"the same password":              {first, hasFirst, false},
		"a new password":                 {second, hasFirst, false},
		"a password that was replaced":   {first, hasSecond, true},
		"a revoked client":               {first, nil, true},
		"a revoked client, new password": {second, nil, false},
		"the same token":                 {token, hasToken, false},
		"a revoked token":                {token, hasFirst, true},
		"no credential":                  {bare, hasFirst, false},
		"a revoked client of an issuer":  {bare, nil, true},
	} {
		if got := l.revivals(c.manifest, c.now); (got != nil) != c.revives {
			t.Errorf("%s: %q", name, got)
		}
	}

	l.forgetSince(backup)
	if l.revivals(first, nil) == nil || l.revivals(token, hasFirst) != nil {
		t.Errorf("after a restore, the record is %v", l)
	}
}
