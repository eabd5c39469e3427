package sso

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/host/webclient"
)

const (
	fetchTimeout = 10 * time.Second
	keysMax      = 100
)

// published is what a provider says about itself.
type published struct {
	Endpoints status.LoginEndpoints `json:"endpoints"`
	Keys      []jose.JSONWebKey     `json:"keys"`
	// SecretInForm says that the provider takes a client's secret as a field. The default of the standard is HTTP Basic.
	SecretInForm bool `json:"secretInForm,omitzero"`
}

func (p published) equal(other published) bool {
	return p.Endpoints == other.Endpoints && p.SecretInForm == other.SecretInForm &&
		slices.EqualFunc(p.Keys, other.Keys, sameKey)
}

// sameKey reports whether two keys verify the same tokens.
func sameKey(a, b jose.JSONWebKey) bool {
	return a.KeyID == b.KeyID && a.Algorithm == b.Algorithm && bytes.Equal(thumbprint(a), thumbprint(b))
}

// fetch reads a provider's description and its keys, as far as the spec does not replace them.
func fetch(ctx context.Context, spec *control.IssuerSpec) (got published, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	web, err := webclient.New(spec.CA)
	if err != nil {
		return published{}, fmt.Errorf("spec.ca: %w", err)
	}
	var keysURL string
	if spec.Login.ClientID != "" || (spec.KeysURL == "" && spec.Keys == "") {
		got, keysURL, err = fetchDescription(ctx, web, spec.URL)
		if err != nil {
			return published{}, fmt.Errorf("read the provider's description: %.300s", firstLine(err))
		}
	}
	if spec.Keys != "" {
		got.Keys, err = parseKeys([]byte(spec.Keys))
		return got, err
	}
	keysURL = cmp.Or(spec.KeysURL, keysURL)
	got.Keys, err = fetchKeys(ctx, web, keysURL)
	if err != nil {
		return published{}, fmt.Errorf("read the keys at %.200q: %w", keysURL, err)
	}
	return got, nil
}

// fetchDescription returns all that a provider publishes but the keys, and the address of those.
func fetchDescription(ctx context.Context, web *http.Client, issuer string) (_ published, keysURL string, _ error) {
	described, err := oidc.NewProvider(oidc.ClientContext(ctx, web), issuer)
	if err != nil {
		return published{}, "", err
	}
	var more struct {
		Keys        string          `json:"jwks_uri"`
		Logout      string          `json:"end_session_endpoint"`
		Revocation  string          `json:"revocation_endpoint"`
		AuthMethods json.RawMessage `json:"token_endpoint_auth_methods_supported"`
	}
	if err := described.Claims(&more); err != nil {
		return published{}, "", err
	}
	e := described.Endpoint()
	return published{SecretInForm: isOrLists(more.AuthMethods, "client_secret_post"), Endpoints: status.LoginEndpoints{
		Authorization: secure(e.AuthURL), Device: secure(e.DeviceAuthURL), Token: secure(e.TokenURL),
		Logout: secure(more.Logout), Revocation: secure(more.Revocation),
	}}, more.Keys, nil
}

// firstLine leaves out most of the page that an error may quote.
func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// secure returns a URL if it is one of https with a plain host, which is safe in a page's header. Otherwise it is "".
func secure(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" || u.Host == "" || strings.ContainsAny(u.Host, `;,'"* `) {
		return ""
	}
	return address
}

func fetchKeys(ctx context.Context, web *http.Client, address string) ([]jose.JSONWebKey, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Cache-Control", "no-cache")
	response, err := web.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }() // read only
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the status is %d", response.StatusCode)
	}
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	return parseKeys(body)
}

// parseKeys returns the public keys for signatures in a set. It leaves out those of a type that it does not know.
func parseKeys(body []byte) ([]jose.JSONWebKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	switch err := json.Unmarshal(body, &set); {
	case err != nil || set.Keys == nil: // such an answer withdraws nothing
		return nil, errors.New("the answer is not a set of keys")
	case len(set.Keys) > keysMax:
		return nil, fmt.Errorf("the set has %d keys: at most %d are allowed", len(set.Keys), keysMax)
	}
	var keys []jose.JSONWebKey
	for _, text := range set.Keys {
		if key, ok := signingKey(text); ok {
			keys = append(keys, key)
		}
	}
	slices.SortStableFunc(keys, func(a, b jose.JSONWebKey) int { return strings.Compare(a.KeyID, b.KeyID) })
	return keys, nil
}

// signingKey returns false unless a JWK is a public key for signatures. It ignores the key's certificates and the
// padding of its numbers, because providers get those wrong, and neither decides which tokens the key verifies.
func signingKey(text json.RawMessage) (key jose.JSONWebKey, ok bool) {
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil {
		return key, false
	}
	for name, value := range members {
		switch name {
		case "x5c", "x5t", "x5t#S256", "x5u":
			delete(members, name)
		case "n", "e", "x", "y":
			members[name], _ = json.Marshal(strings.TrimRight(textOf(value), "=")) // a string has an encoding
		}
	}
	text, err := json.Marshal(members)
	ok = err == nil && key.UnmarshalJSON(text) == nil && key.IsPublic() && key.Valid()
	forSigning := key.Use == "" || key.Use == "sig"
	return jose.JSONWebKey{Key: key.Key, KeyID: key.KeyID, Algorithm: key.Algorithm}, ok && forSigning
}
