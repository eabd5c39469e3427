package control

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/control/feature"
)

const someCertificate = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"

func setIssuer(name string, edit func(*IssuerSpec)) Mutation {
	spec := &IssuerSpec{
		URL: "https://sso.example.com/realms/main", Audience: "weida", CA: someCertificate + someCertificate,
		Login: IssuerLogin{ClientID: "console", Scopes: []string{"groups"}},
		Rules: []IssuerRule{
			{Claims: map[string]string{"groups": "ops", "azp": "console"}, Client: "ops"},
			{Claims: map[string]string{"sub": "ann"}, Client: "shop"},
		},
	}
	if edit != nil {
		edit(spec)
	}
	return Mutation{Verb: Apply, Kind: KindIssuer, Name: name, Issuer: spec, At: 1}
}

func TestIssuerIsStored(t *testing.T) {
	r := newDefaultsRegistry(t, feature.Issuers)
	m := setIssuer("company", nil)
	r.must(m)
	restored, err := Restore(r.s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(*m.Issuer, restored.Issuers()[0].Spec); d != "" {
		t.Error(d)
	}
	if r.must(m).Changed {
		t.Error("the same spec counts as a change")
	}
	if !r.must(setIssuer("company", func(s *IssuerSpec) { s.Rules[0], s.Rules[1] = s.Rules[1], s.Rules[0] })).Changed {
		t.Error("another order of the rules counts as no change")
	}
	if err := r.do(setIssuer("second", nil)).Err; err == nil || !strings.Contains(err.Message, `issuer "company"`) {
		t.Errorf("a second issuer with the URL gets %v", err)
	}
	if !r.must(Mutation{Verb: Delete, Kind: KindIssuer, Name: "company"}).Removed || len(r.s.Issuers()) > 0 {
		t.Error("the issuer is not deleted")
	}
}

func TestIssuerNeedsItsClusterVersion(t *testing.T) {
	r := newDefaultsRegistry(t, feature.Issuers-1)
	m := setIssuer("company", nil)
	if m.CheckVersion(feature.Issuers-1) == nil || r.do(m).Err == nil || len(r.s.Issuers()) > 0 {
		t.Error("an earlier cluster version takes an issuer")
	}
}

const someKeys = `{"keys":[{"kty":"OKP","crv":"Ed25519","x":"AAAA"}]}`

func TestIssuerSettingsNeedTheirClusterVersion(t *testing.T) {
	for field, edit := range map[string]func(*IssuerSpec){
		"spec.clientIds":              func(s *IssuerSpec) { s.ClientIDs = []string{"b", "a"} },
		"spec.keysUrl":                func(s *IssuerSpec) { s.KeysURL = "https://sso.example.com/keys?appid=1" },
		"spec.keys":                   func(s *IssuerSpec) { s.Keys = someKeys },
		"spec.login.parameters":       func(s *IssuerSpec) { s.Login.Parameters = map[string]string{"b": "1", "a": "2"} },
		"spec.login.clientSecretFile": func(s *IssuerSpec) { s.Login.ClientSecretFile = "credentials/web" },
		"spec.login.deviceClientId": func(s *IssuerSpec) {
			s.Login.DeviceClientID = "tv"
			s.Login.DeviceClientSecretFile = "credentials/tv"
		},
	} {
		m := setIssuer("company", edit)
		old := newDefaultsRegistry(t, feature.IssuerSettings-1)
		err := m.CheckVersion(feature.IssuerSettings - 1)
		if err == nil || !strings.Contains(err.Message, field+" needs cluster version 11") || old.do(m).Err == nil {
			t.Errorf("%s: cluster version 10 answers %v", field, err)
		}

		r := newDefaultsRegistry(t, feature.IssuerSettings)
		r.must(setIssuer("company", nil))
		if !r.must(m).Changed || r.must(m).Changed {
			t.Errorf("%s: setting it must count as a change, and repeating that must not", field)
		}
		restored, failure := Restore(r.s.Snapshot())
		if failure != nil {
			t.Fatal(failure)
		}
		if d := cmp.Diff(*m.Issuer, restored.Issuers()[0].Spec); d != "" {
			t.Error(d)
		}
	}
}

func TestInvalidIssuerSettings(t *testing.T) {
	const secret = "hunter2"
	for want, edit := range map[string]func(*IssuerSpec){
		"spec.clientIds[0]":       func(s *IssuerSpec) { s.ClientIDs = []string{""} },
		"spec.keysUrl is not":     func(s *IssuerSpec) { s.KeysURL = "http://sso.example.com/keys" },
		"https://HOST[:PORT]":     func(s *IssuerSpec) { s.KeysURL = "https://ann:" + secret + "@sso.example.com" },
		"JSON Web Key Set":        func(s *IssuerSpec) { s.Keys = "keys.json" },
		"give only public keys":   func(s *IssuerSpec) { s.Keys = `{"keys":[{"kty":"EC","d":"` + secret + `"}]}` },
		"only the login itself":   func(s *IssuerSpec) { s.Login.Parameters = map[string]string{"client_secret": secret} },
		"clientSecretFile must":   func(s *IssuerSpec) { s.Login.ClientSecretFile = secret },
		"file below credentials/": func(s *IssuerSpec) { s.Login.ClientSecretFile = "credentials/../node.key" },
		"deviceClientId has 0":    func(s *IssuerSpec) { s.Login.DeviceClientSecretFile = "credentials/tv" },
		"login.clientId has 0":    func(s *IssuerSpec) { s.Login = IssuerLogin{DeviceClientID: "tv"} },
		"excludes spec.keysUrl": func(s *IssuerSpec) {
			s.Keys = someKeys
			s.KeysURL = "https://sso.example.com/keys"
		},
	} {
		m := setIssuer("company", edit)
		if err := m.Validate(); err == nil || !strings.Contains(err.Message, want) || strings.Contains(err.Message, secret) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

func TestInvalidIssuers(t *testing.T) {
	const secret = "hunter2"
	for want, edit := range map[string]func(*IssuerSpec){
		"spec.url has 0 bytes":        func(s *IssuerSpec) { s.URL = "" },
		"needs TLS, also on loopback": func(s *IssuerSpec) { s.URL = "http://127.0.0.1:8080" },
		"spec.url is not of the form": func(s *IssuerSpec) { s.URL = "https://ann:" + secret + "@sso.example.com" },
		"end it before":               func(s *IssuerSpec) { s.URL += "/.well-known/openid-configuration" },
		"spec.audience":               func(s *IssuerSpec) { s.Audience = "" },
		"and not its path":            func(s *IssuerSpec) { s.CA = "ca.pem" },
		"PEM certificates":            func(s *IssuerSpec) { s.CA += someCertificate[:30] },
		"has a private key":           func(s *IssuerSpec) { s.CA += "-----BEGIN PRIVATE KEY-----\n" + secret },
		"spec.login.clientId":         func(s *IssuerSpec) { s.Login.ClientID = "" },
		"spec.login.scopes[0]":        func(s *IssuerSpec) { s.Login.Scopes[0] = "a b" },
		"rules[1].claims is empty":    func(s *IssuerSpec) { s.Rules[1].Claims = nil },
		`has a value for "sub"`:       func(s *IssuerSpec) { s.Rules[1].Claims["sub"] = "" },
		"spec.rules[0].client":        func(s *IssuerSpec) { s.Rules[0].Client = "a b" },
		"spec has":                    func(s *IssuerSpec) { s.CA = strings.Repeat(someCertificate, 5000) },
	} {
		m := setIssuer("company", edit)
		if err := m.Validate(); err == nil || !strings.Contains(err.Message, want) || strings.Contains(err.Message, secret) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}
