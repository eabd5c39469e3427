//go:build full

package login

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/virtual"
)

const (
	consoleSecret = "secret-of-the-console"
	deviceSecret  = "secret-of-the-device"
)

func (r *rig) writeSecret(name, secret string) string {
	dir := filepath.Join(r.Configs[0].Connectors, "credentials")
	r.Check(os.MkdirAll(dir, 0o700))
	r.Check(os.WriteFile(filepath.Join(dir, name), []byte(secret+"\n"), 0o600))
	return "credentials/" + name
}

// useGoogle has two clients with secrets, and only ID tokens.
func (r *rig) useGoogle(spec *control.IssuerSpec) {
	r.provider.SetDialect(issuer.Dialect{
		DeviceClient: "tv", Secrets: map[string]string{issuer.ClientID: consoleSecret, "tv": deviceSecret},
	})
	spec.Audience = issuer.ClientID
	spec.Login.ClientSecretFile = r.writeSecret("web", consoleSecret)
	spec.Login.DeviceClientID = "tv"
	spec.Login.DeviceClientSecretFile = r.writeSecret("tv", deviceSecret)
}

func TestLoginAtRealProviders(t *testing.T) {
	for name, adapt := range map[string]func(*rig, *control.IssuerSpec){
		"Entra ID wants the scope in a refresh": func(r *rig, _ *control.IssuerSpec) {
			r.provider.SetDialect(issuer.Dialect{RefreshNeedsScope: true})
		},
		"another provider refuses it": func(r *rig, _ *control.IssuerSpec) {
			r.provider.SetDialect(issuer.Dialect{RefreshRefusesScope: true})
		},
		"Entra ID has another issuer in its access token": func(r *rig, spec *control.IssuerSpec) {
			r.provider.SetDialect(issuer.Dialect{AccessIssuer: r.provider.URL + "/v1/"})
			r.provider.SetPerson(issuer.Claims{"sub": "ann", "aud": issuer.ClientID}, lifetime)
			spec.Audience = issuer.ClientID
		},
		"only the ID token has the groups": func(r *rig, spec *control.IssuerSpec) {
			r.provider.SetDialect(issuer.Dialect{OnlyInIDToken: "groups"})
			r.provider.SetPerson(issuer.Claims{"sub": "ann", "aud": issuer.ClientID, "groups": "staff"}, lifetime)
			spec.Audience = issuer.ClientID
			spec.Rules = []control.IssuerRule{issuer.Rule("groups", "staff", "ops")}
		},
		"the provider restarts while the person confirms": func(r *rig, _ *control.IssuerSpec) {
			r.provider.SetDialect(issuer.Dialect{BusyPolls: 2})
		},
		"Auth0 wants the audience": func(r *rig, spec *control.IssuerSpec) {
			r.provider.SetDialect(issuer.Dialect{NeedsAudience: true})
			spec.Login.Parameters = map[string]string{"audience": issuer.Audience}
		},
		"Google wants secrets": (*rig).useGoogle,
		"a provider wants the secret in a header": func(r *rig, spec *control.IssuerSpec) {
			secrets := map[string]string{issuer.ClientID: consoleSecret}
			r.provider.SetDialect(issuer.Dialect{Secrets: secrets, SecretInHeader: true})
			spec.Login.ClientSecretFile = r.writeSecret("web", consoleSecret)
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t)
			spec := r.provider.Spec(issuer.Rule("sub", "ann", "ops"))
			adapt(r, spec)
			r.setIssuer("company", spec)
			r.logIn()
			for range 2 {
				time.Sleep(2 * lifetime)
				r.Check(r.command())
			}
			s, err := Open(r.request.Context)
			r.Check(err)
			r.Check(s.Logout(r.Ctx))
			if open, renewals := r.provider.Sessions(); open != 0 || renewals != 2 {
				t.Errorf("the provider has %d sessions after %d renewals, want 0 after 2", open, renewals)
			}
		})
	}
}

func TestRenewalWithoutAnIDTokenEndsTheLogin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.provider.SetDialect(issuer.Dialect{RenewsWithoutIDToken: true})
		spec := r.provider.Spec(issuer.Rule("sub", "ann", "ops"))
		spec.Audience = issuer.ClientID
		r.setIssuer("company", spec)
		r.logIn()
		time.Sleep(lifetime * 2 / 3)
		r.Check(r.command())
		time.Sleep(lifetime)
		r.want(r.command(), exit.Refused, "the login has ended, because the provider's renewal has no JWT")
	})
}

func TestClientSecretStaysOnTheNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		spec := r.provider.Spec(issuer.Rule("sub", "ann", "ops"))
		r.useGoogle(spec)
		r.setIssuer("company", spec)
		r.logIn()
		file, err := os.ReadFile(filepath.Join(r.request.Context, fileName))
		r.Check(err)
		if strings.Contains(string(file), "secret-of") {
			t.Errorf("the login's file has a secret: %s", file)
		}

		s, err := Open(r.request.Context)
		r.Check(err)
		a, err := s.anonymous()
		r.Check(err)
		defer a.Close()
		form := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
		for body, want := range map[string]string{
			"grant_type=client_credentials":             "unsupported_grant_type",
			"grant_type=password&username=a&password=b": "unsupported_grant_type",
			"grant_type=authorization_code&code=a":      "code_verifier is missing",
			"grant_type=refresh_token&refresh_token=a":  "invalid_grant",
		} {
			request := adminclient.Request{Method: "POST", Path: s.Provider.Relay + "token", Header: form, Body: []byte(body)}
			if answer, _ := a.Do(r.Ctx, request); answer.Status != 400 || !strings.Contains(string(answer.Body), want) {
				t.Errorf("%s gets %d and %s, want %s", body, answer.Status, answer.Body, want)
			}
		}

		r.writeSecret("tv", "secret-of-a/former client") // the provider's refusal quotes it
		_, _, err = r.request.Run(r.Ctx)
		r.want(err, exit.Refused, "invalid_client: [redacted]")
		r.Check(os.Remove(filepath.Join(r.Configs[0].Connectors, "credentials/tv")))
		_, _, err = r.request.Run(r.Ctx)
		r.want(err, exit.Refused, "cannot read the client's secret")
	})
}
