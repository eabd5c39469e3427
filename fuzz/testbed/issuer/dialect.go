package issuer

import (
	"encoding/json"
	"net/http"

	"github.com/go-jose/go-jose/v4"
)

// Dialect has the ways in which real providers differ from the standard. The zero value has none.
type Dialect struct {
	// RefreshNeedsScope refuses a refresh without the parameter scope, as Entra ID does.
	RefreshNeedsScope bool
	// RefreshRefusesScope refuses one with it, as a provider does that has granted fewer scopes than were asked for.
	RefreshRefusesScope bool
	// AccessIssuer replaces the claim iss of a person's access token, as version 1 of Entra ID's tokens does.
	AccessIssuer string
	// OnlyInIDToken is a claim that access tokens lack, as Okta's lack groups by default.
	OnlyInIDToken string
	// RenewsWithoutIDToken leaves the ID token out of a renewal, which the standard allows.
	RenewsWithoutIDToken bool
	// BusyPolls is how many of the first requests for a device's tokens get the status 502.
	BusyPolls int
	// KeysNeedAppID publishes the keys only to a request with the parameter appid, as Entra ID does with those of an
	// application.
	KeysNeedAppID bool
	// Closed answers each request with 401, as an API server of Kubernetes without anonymous access does.
	Closed bool
	// NeedsAudience issues an opaque access token unless the login has the parameter audience, as Auth0 does.
	NeedsAudience bool
	// Secrets are those of the clients, by id. A request for tokens needs the right one, as at Google.
	Secrets map[string]string
	// SecretInHeader takes a secret only by HTTP Basic. Otherwise it is only taken in the form.
	SecretInHeader bool
	// DeviceClient is the only client for the device flow, as at Google. The default is ClientID.
	DeviceClient string
	// LogoutParameter replaces post_logout_redirect_uri, as Cognito's logout_uri does.
	LogoutParameter string
}

// SetDialect changes how the provider answers.
func (p *Provider) SetDialect(d Dialect) { p.flows.dialect.Store(&d) }

// KeySet returns the public keys as a JSON Web Key Set.
func (p *Provider) KeySet() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var set jose.JSONWebKeySet
	for _, key := range p.keys {
		set.Keys = append(set.Keys, key.Public())
	}
	text, err := json.Marshal(set)
	p.check(err)
	return string(text)
}

func (d *Dialect) authMethods() []string {
	if d.SecretInHeader {
		return []string{"client_secret_basic"}
	}
	return []string{"client_secret_post"}
}

// secretOf returns the secret that a request has in the place in which the provider takes it.
func (d *Dialect) secretOf(r *http.Request) string {
	if d.SecretInHeader {
		_, secret, _ := r.BasicAuth()
		return secret
	}
	return r.FormValue("client_secret")
}
