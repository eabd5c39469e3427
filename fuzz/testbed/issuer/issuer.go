// Package issuer is a small OpenID Connect provider in a test's process. It also runs in virtual time.
package issuer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"weida/broker/control"
	"weida/fuzz/testbed/testca"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

// The values that Spec and the tokens have.
const (
	Audience = "weida"
	ClientID = "weida-login"
)

// Claims are those of a token. A nil value removes a default.
type Claims map[string]any

// Provider serves its description, its keys and its login flows over TLS until the test ends.
type Provider struct {
	URL string
	CA  string // the root of its certificate

	t     testing.TB
	flows flows

	mu      sync.Mutex
	keys    []jose.JSONWebKey // guarded by mu; the last one signs
	fetches int               // guarded by mu
	down    bool              // guarded by mu
}

// Start starts a provider with one key.
func Start(t testing.TB) *Provider {
	t.Helper()
	return StartWith(t, testca.New(t))
}

// StartWith is Start with a certificate of a given authority.
func StartWith(t testing.TB, company *testca.Company) *Provider {
	t.Helper()
	p := &Provider{t: t, CA: company.Root.Cert}
	l, err := socket.ListenTCP(virtual.AnyPort(t))
	p.check(err)
	p.URL = "https://" + l.Addr().String()
	pair := company.Server(x509.ECDSA, func(c *x509.Certificate) {
		c.IPAddresses = []net.IP{net.ParseIP(virtual.Host(t))}
	})
	cert, err := tls.X509KeyPair([]byte(pair.Cert+company.Intermediate.Cert), []byte(pair.Key))
	p.check(err)
	p.Rotate()
	p.SetDialect(Dialect{})
	server := &http.Server{Handler: p.handler(), ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	var serving sync.WaitGroup
	serving.Go(func() {
		_ = server.Serve(tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{cert}})) // until Close
	})
	t.Cleanup(func() {
		_ = server.Close() // the test has ended
		serving.Wait()
	})
	return p
}

func (p *Provider) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *Provider) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, http.StatusOK, Claims{
			"issuer": p.URL, "jwks_uri": p.URL + "/keys", "authorization_endpoint": p.URL + "/authorize",
			"token_endpoint": p.URL + "/token", "device_authorization_endpoint": p.URL + "/device",
			"end_session_endpoint": p.URL + "/logout", "revocation_endpoint": p.URL + "/revoke",
			"token_endpoint_auth_methods_supported": p.flows.dialect.Load().authMethods(),
		})
	})
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.fetches++
		public := []jose.JSONWebKey{}
		for _, key := range p.keys {
			public = append(public, key.Public())
		}
		if p.flows.dialect.Load().KeysNeedAppID && r.FormValue("appid") == "" {
			public = public[:0]
		}
		answer(w, http.StatusOK, Claims{"keys": public})
	})
	p.flows.serve(mux, p.URL, p.Token)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		down := p.down
		p.mu.Unlock()
		if down {
			http.Error(w, "down", http.StatusServiceUnavailable)
			return
		}
		if p.flows.dialect.Load().Closed {
			answer(w, http.StatusUnauthorized, Claims{"reason": "Unauthorized"})
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func answer(w http.ResponseWriter, status int, body Claims) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Access-Control-Allow-Origin", "*")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // an error means that the client has gone
}

// Spec returns the spec of an Issuer for this provider.
func (p *Provider) Spec(rules ...control.IssuerRule) *control.IssuerSpec {
	return &control.IssuerSpec{
		URL: p.URL, Audience: Audience, CA: p.CA, Login: control.IssuerLogin{ClientID: ClientID}, Rules: rules,
	}
}

// Rule returns a rule with one claim.
func Rule(claim, value, client string) control.IssuerRule {
	return control.IssuerRule{Claims: map[string]string{claim: value}, Client: client}
}

// Token returns a token of the newest key. By default it is for Audience, and lasts an hour.
func (p *Provider) Token(claims Claims) string {
	now := time.Now()
	all := Claims{"iss": p.URL, "aud": Audience, "iat": now.Unix(), "exp": now.Add(time.Hour).Unix(), "jti": rand.Text()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	p.mu.Lock()
	key := p.keys[len(p.keys)-1]
	p.mu.Unlock()
	return p.sign(jose.SigningKey{Algorithm: jose.ES256, Key: key}, all)
}

func (p *Provider) sign(key jose.SigningKey, claims Claims) string {
	payload, err := json.Marshal(claims)
	p.check(err)
	signer, err := jose.NewSigner(key, nil)
	p.check(err)
	signed, err := signer.Sign(payload)
	p.check(err)
	token, err := signed.CompactSerialize()
	p.check(err)
	return token
}

// Rotate adds a key that signs from now on. The earlier ones stay published.
func (p *Provider) Rotate() {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	p.check(err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys = append(p.keys, jose.JSONWebKey{Key: private, KeyID: fmt.Sprintf("%.8s", rand.Text()), Algorithm: "ES256"})
}

// Withdraw removes all keys but the newest.
func (p *Provider) Withdraw() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys = p.keys[len(p.keys)-1:]
}

// SetDown makes the provider answer every request with 503, or ends that.
func (p *Provider) SetDown(down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.down = down
}

// Fetches returns how often the keys were read.
func (p *Provider) Fetches() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.fetches
}
