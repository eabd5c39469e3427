package sso

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"weida/internal/host/webclient"
)

// A client's secret never leaves the nodes. The console and `weida login` send their requests for such a client to a
// node, which adds the secret and passes them on. Anybody may send them, so the node passes on only the grants that
// need a person's consent. The secret alone thus gets nobody a token.

const (
	// relayRoot begins the paths of those requests on the https port.
	relayRoot = "/login/"
	// relaysMax limits the requests that wait for a provider.
	relaysMax = 64
	// formMax limits a request, in bytes.
	formMax = 64 << 10
)

// grantFields has the grant types that a node passes on, each with the fields that it must have.
var grantFields = map[string][]string{
	"authorization_code": {"code", "code_verifier", "redirect_uri"},
	"refresh_token":      {"refresh_token"},
	"urn:ietf:params:oauth:grant-type:device_code": {"device_code", "code_verifier"},
}

// oauthError is a refusal in the form of a provider's.
type oauthError struct {
	status      int
	Code        string `json:"error,omitzero"` // "" if a later attempt may succeed
	Description string `json:"error_description"`
}

func (e *oauthError) write(w http.ResponseWriter) { writeJSON(w, e.status, e) }

// oauthClient is a client of an issuer's login.
type oauthClient struct {
	use        string // console or device
	id         string
	secretFile string
}

func (i *trusted) consoleClient() oauthClient {
	return oauthClient{"console", i.Spec.Login.ClientID, i.Spec.Login.ClientSecretFile}
}

func (i *trusted) deviceClient() oauthClient {
	return oauthClient{"device", i.Spec.Login.DeviceClientID, i.Spec.Login.DeviceClientSecretFile}
}

// relayPath returns the path to which the name of an endpoint is added. It is "" for a client without a secret.
func (i *trusted) relayPath(c oauthClient) string {
	if c.secretFile == "" {
		return ""
	}
	return relayRoot + url.PathEscape(i.Metadata.Name) + "/" + c.use + "/"
}

// relayTarget is where a request goes.
type relayTarget struct {
	issuer   trusted
	client   oauthClient
	endpoint string // token, device or revocation
	address  string // "" until the node has reached the provider
}

// relayTargetOf returns the target of a path, or nil.
func (v *view) relayTargetOf(path string) *relayTarget {
	for _, i := range v.issuers {
		e := i.Endpoints
		for endpoint, address := range map[string]string{"token": e.Token, "device": e.Device, "revocation": e.Revocation} {
			for _, c := range []oauthClient{i.consoleClient(), i.deviceClient()} {
				if c.secretFile != "" && path == i.relayPath(c)+endpoint {
					return &relayTarget{i, c, endpoint, address}
				}
			}
		}
	}
	return nil
}

// relay serves a request below relayRoot.
func (s *Issuers) relay(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	target := s.current().relayTargetOf(r.URL.EscapedPath())
	if target == nil {
		(&oauthError{http.StatusBadRequest, "invalid_client", "the Issuer has no such client now; log in again"}).write(w)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, formMax)
	form, no := target.formOf(r)
	if no == nil {
		no = s.pass(r.Context(), w, target, form)
	}
	if no != nil {
		no.write(w)
	}
}

// formOf returns the fields for the provider. It takes only those from a request that the endpoint needs.
func (t *relayTarget) formOf(r *http.Request) (url.Values, *oauthError) {
	if r.ParseForm() != nil {
		return nil, &oauthError{http.StatusBadRequest, "invalid_request", "the body is not a form, or is too long"}
	}
	form := url.Values{"client_id": {t.client.id}}
	var needed []string
	switch t.endpoint {
	case "device":
		needed = []string{"code_challenge", "code_challenge_method"}
		for name, value := range t.issuer.Spec.Login.Parameters {
			form.Set(name, value)
		}
	case "revocation":
		needed = []string{"token", "token_type_hint"}
	default:
		grant := r.PostForm.Get("grant_type")
		needed = grantFields[grant]
		if needed == nil {
			return nil, &oauthError{http.StatusBadRequest, "unsupported_grant_type", "a node passes on only a person's login"}
		}
		form.Set("grant_type", grant)
	}
	for _, name := range needed {
		if r.PostForm.Get(name) == "" {
			return nil, &oauthError{http.StatusBadRequest, "invalid_request", name + " is missing"}
		}
		form.Set(name, r.PostForm.Get(name))
	}
	if r.PostForm.Has("scope") { // a caller cannot choose other scopes
		form.Set("scope", strings.Join(t.issuer.scopes(), " "))
	}
	return form, nil
}

// pass sends a form to the provider, and writes the answer.
func (s *Issuers) pass(ctx context.Context, w http.ResponseWriter, t *relayTarget, form url.Values) *oauthError {
	select {
	case s.relays <- struct{}{}:
		defer func() { <-s.relays }()
	default:
		return &oauthError{http.StatusServiceUnavailable, "", "too many logins wait for a provider"}
	}
	secret, err := readSecret(s.c.Connectors, t.client.secretFile)
	if err != nil {
		s.relayFailures.Do(func() { t.issuer.log.Warn("the secret of the login's client cannot be read", "err", err) })
		return &oauthError{
			http.StatusInternalServerError, "server_error", "the node cannot read the client's secret; its log says why",
		}
	}
	status, body, err := t.post(ctx, form, secret)
	if err != nil {
		s.relayFailures.Do(func() { t.issuer.log.Warn("a login cannot be passed on to the provider", "err", err) })
		return &oauthError{http.StatusBadGateway, "", "the provider does not answer the node"}
	}
	writeJSON(w, status, withoutSecret(body, t.client.id, secret))
	return nil
}

func (t *relayTarget) post(ctx context.Context, form url.Values, secret string) (status int, body []byte, _ error) {
	if t.address == "" {
		return 0, nil, errors.New("the node knows no such endpoint of the provider")
	}
	web, err := webclient.New(t.issuer.Spec.CA)
	if err != nil {
		return 0, nil, err
	}
	if t.issuer.SecretInForm {
		form.Set("client_secret", secret)
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, t.address, strings.NewReader(form.Encode()))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	if !t.issuer.SecretInForm {
		request.Header.Set("Authorization", "Basic "+basicLogin(t.client.id, secret))
	}
	response, err := web.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = response.Body.Close() }() // read only
	if class := response.StatusCode / 100; class != 2 && class != 4 {
		return 0, nil, fmt.Errorf("the status is %d", response.StatusCode)
	}
	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}

// basicLogin escapes both parts, as OAuth demands.
func basicLogin(id, secret string) string {
	return base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(id) + ":" + url.QueryEscape(secret)))
}

// withoutSecret returns the texts and numbers in a provider's answer. It replaces a text that quotes the secret.
func withoutSecret(body []byte, id, secret string) map[string]json.RawMessage {
	var answer claims
	_ = json.Unmarshal(body, &answer) // the answer to a revocation is empty
	plain := make(map[string]json.RawMessage)
	for name, value := range answer {
		text := textOf(value)
		switch {
		case text == "":
		case strings.Contains(text, secret), strings.Contains(text, url.QueryEscape(secret)),
			strings.Contains(text, basicLogin(id, secret)):
			plain[name] = json.RawMessage(`"[redacted]"`)
		default:
			plain[name] = value
		}
	}
	return plain
}
