package issuer

import (
	"cmp"
	"crypto/rand"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"
)

// flows serves the logins of people. It asks for no password: the person of SetPerson agrees to everything.
type flows struct {
	dialect atomic.Pointer[Dialect]

	mu       sync.Mutex
	person   Claims // nil denies each login
	lifetime time.Duration
	codes    map[string]string // the PKCE challenges, by authorization code or device code
	refresh  map[string]bool   // the refresh tokens that are unused
	renewals int
	busy     int    // the polls that have got the status 502
	audience string // the parameter of the latest login
}

// SetPerson sets who logs in from now on, and how long the tokens last. With nil, each login is denied.
func (p *Provider) SetPerson(claims Claims, lifetime time.Duration) {
	p.flows.mu.Lock()
	defer p.flows.mu.Unlock()
	p.flows.person, p.flows.lifetime = claims, lifetime
}

// Sessions returns how many logins can be renewed, and how many renewals there were.
func (p *Provider) Sessions() (open, renewals int) {
	p.flows.mu.Lock()
	defer p.flows.mu.Unlock()
	return len(p.flows.refresh), p.flows.renewals
}

func (f *flows) serve(mux *http.ServeMux, base string, sign func(Claims) string) {
	f.codes, f.refresh = make(map[string]string), make(map[string]bool)
	handle := func(pattern string, serve http.HandlerFunc) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			f.mu.Lock()
			defer f.mu.Unlock()
			if why := f.refuseClient(r); why != "" {
				answer(w, http.StatusBadRequest, Claims{"error": "invalid_client", "error_description": why})
				return
			}
			serve(w, r)
		})
	}
	handle("GET /authorize", f.authorize)
	handle("POST /device", func(w http.ResponseWriter, r *http.Request) {
		answer(w, http.StatusOK, Claims{
			"device_code": f.newCode(r), "user_code": "ABCD-EFGH", "verification_uri": base + "/activate",
			"expires_in": 600, "interval": 1,
		})
	})
	handle("POST /token", func(w http.ResponseWriter, r *http.Request) { f.token(w, r, sign) })
	handle("POST /revoke", func(_ http.ResponseWriter, r *http.Request) { delete(f.refresh, r.FormValue("token")) })
	handle("GET /logout", func(w http.ResponseWriter, r *http.Request) {
		clear(f.refresh)
		next := r.FormValue(cmp.Or(f.dialect.Load().LogoutParameter, "post_logout_redirect_uri"))
		if next == "" {
			answer(w, http.StatusBadRequest, Claims{"error": "invalid_request"})
			return
		}
		http.Redirect(w, r, next, http.StatusFound)
	})
}

// refuseClient returns why the client of a request may not make it, or "". It quotes a wrong secret.
func (f *flows) refuseClient(r *http.Request) string {
	d, id := f.dialect.Load(), r.FormValue("client_id")
	deviceClient := cmp.Or(d.DeviceClient, ClientID)
	switch {
	case id != ClientID && id != deviceClient:
		return "the client is unknown"
	case r.URL.Path == "/device" && id != deviceClient:
		return "the client is of another type"
	case r.URL.Path == "/token" && d.secretOf(r) != d.Secrets[id]:
		return "the secret is not " + d.secretOf(r)
	}
	return ""
}

func (f *flows) newCode(r *http.Request) string {
	code := rand.Text()
	f.codes[code] = r.FormValue("code_challenge")
	f.audience = r.FormValue("audience")
	return code
}

func (f *flows) authorize(w http.ResponseWriter, r *http.Request) {
	result := url.Values{"state": {r.FormValue("state")}}
	if f.person == nil {
		result.Set("error", "access_denied")
	} else {
		result.Set("code", f.newCode(r))
	}
	http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+result.Encode(), http.StatusFound)
}

// token takes each code and each refresh token once.
func (f *flows) token(w http.ResponseWriter, r *http.Request, sign func(Claims) string) {
	code, renewed := r.FormValue("code")+r.FormValue("device_code"), r.FormValue("refresh_token")
	d, scoped := f.dialect.Load(), r.FormValue("scope") != ""
	switch {
	case r.FormValue("device_code") != "" && f.busy < d.BusyPolls:
		f.busy++
		w.WriteHeader(http.StatusBadGateway)
		return
	case renewed != "" && d.RefreshNeedsScope && !scoped:
		answer(w, http.StatusBadRequest, Claims{"error": "invalid_request", "error_description": "AADSTS90009"})
		return
	case renewed != "" && d.RefreshRefusesScope && scoped:
		answer(w, http.StatusBadRequest, Claims{"error": "invalid_scope"})
		return
	}
	granted := f.refresh[renewed] || f.codes[code] == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier"))
	delete(f.codes, code)
	delete(f.refresh, renewed)
	switch {
	case !granted:
		answer(w, http.StatusBadRequest, Claims{"error": "invalid_grant"})
		return
	case f.person == nil:
		answer(w, http.StatusBadRequest, Claims{"error": "access_denied"})
		return
	case renewed != "":
		f.renewals++
	}
	claims, refresh := maps.Clone(f.person), rand.Text()
	claims["exp"] = time.Now().Add(f.lifetime).Unix()
	access := f.accessToken(claims, sign)
	claims["aud"] = r.FormValue("client_id")
	f.refresh[refresh] = true
	tokens := Claims{
		"token_type": "Bearer", "access_token": access, "id_token": sign(claims), "refresh_token": refresh,
		"expires_in": int(f.lifetime.Seconds()),
	}
	if renewed != "" && d.RenewsWithoutIDToken {
		delete(tokens, "id_token")
	}
	answer(w, http.StatusOK, tokens)
}

func (f *flows) accessToken(claims Claims, sign func(Claims) string) string {
	d := f.dialect.Load()
	if d.NeedsAudience && f.audience != Audience {
		return rand.Text()
	}
	claims = maps.Clone(claims)
	delete(claims, d.OnlyInIDToken)
	if d.AccessIssuer != "" {
		claims["iss"] = d.AccessIssuer
	}
	return sign(claims)
}
