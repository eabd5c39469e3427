package sso

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"weida/internal/host/wait"
	"weida/internal/lists"
)

const (
	// tokenMax limits a token, in bytes.
	tokenMax = 16 << 10
	// clockLeeway is how far a provider's clock may be ahead of the cluster's. It prolongs no token.
	clockLeeway = time.Minute
	// googleHost is the claim iss in some of Google's tokens. Its others have the same as a URL.
	googleHost = "accounts.google.com"
)

// algorithms are those with a public key. With any other, whoever can verify a token could make one.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// token is a JWT whose signature was verified. It does not contain the secret.
type token struct {
	issuer   string // the name of the resource
	subject  string
	end      time.Time
	of       *Issuers
	url      string
	audience []string
	key      jose.JSONWebKey
	claims   claims
	verdict  atomic.Pointer[verdict]
}

// verdict is the result of token.client for one view.
type verdict struct {
	view   *view
	client string
	err    error
}

// tokenOf returns the token that a text stands for, if it is valid now and a rule matches it.
func (s *Issuers) tokenOf(ctx context.Context, text string) (*token, error) {
	if len(text) > tokenMax {
		return nil, fmt.Errorf("the JWT has %d bytes: at most %d are allowed", len(text), tokenMax)
	}
	v := s.current()
	if t := s.verified.get(text); t != nil && t.check(s.c.Now()) == nil {
		return t, nil
	}
	t, err := s.verify(ctx, v, text)
	if err == nil {
		err = t.check(s.c.Now())
	}
	if err != nil {
		return nil, err
	}
	s.verified.put(text, t)
	return t, nil
}

func (s *Issuers) verify(ctx context.Context, v *view, text string) (*token, error) {
	signed, err := jwt.ParseSigned(text, algorithms)
	if _, unsigned := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); unsigned {
		return nil, errors.New("the JWT is not signed with a private key")
	}
	var stated jwt.Claims
	t := &token{of: s}
	if err != nil || signed.UnsafeClaimsWithoutVerification(&stated, &t.claims) != nil {
		return nil, errors.New("the JWT is malformed")
	}
	if stated.Issuer == googleHost {
		stated.Issuer = "https://" + googleHost
	}
	from := v.withURL(stated.Issuer)
	if from == nil {
		return nil, fmt.Errorf("no Issuer has the URL %.200q of the JWT", stated.Issuer)
	}
	t.issuer, t.end = from.Metadata.Name, stated.Expiry.Time()
	t.subject = cmp.Or(stated.Subject, textOf(t.claims["client_id"])) // some providers give a program no sub
	t.url, t.audience = stated.Issuer, stated.Audience
	t.key, err = s.signer(ctx, from, signed.Headers[0], text)
	switch latest := s.c.Now().Add(clockLeeway); {
	case err != nil:
		return nil, &refusal{fmt.Errorf("the JWT names the issuer %s, but %w", t.issuer, err), t.issuer, wrongKey}
	case t.subject == "" || stated.Expiry == nil:
		return nil, t.refuse(invalid, "lacks the claim sub or exp")
	case stated.NotBefore.Time().After(latest) || stated.IssuedAt.Time().After(latest):
		return nil, t.refuse(invalid, "is not valid yet; compare the clocks of the provider and the nodes")
	}
	return t, nil
}

// signer returns the issuer's key that has signed a token. A token's own keys and URLs never count.
func (s *Issuers) signer(ctx context.Context, from *trusted, h jose.Header, text string) (jose.JSONWebKey, error) {
	named := func(key jose.JSONWebKey) bool { return h.KeyID == "" || key.KeyID == h.KeyID }
	signed := func(key jose.JSONWebKey) bool { return named(key) && signs(ctx, key, from.Spec.URL, text) }
	starting := !wait.Closed(from.tried)
	if starting { // a key may have been withdrawn while the node was down
		from.await(ctx, from.tried)
	}
	keys := from.latest().Keys
	i := slices.IndexFunc(keys, signed)
	if i < 0 && !starting { // a new key may also have no id, or the id of an old one
		from.refresh(ctx)
		if latest := from.latest().Keys; !slices.EqualFunc(keys, latest, sameKey) {
			keys, i = latest, slices.IndexFunc(latest, signed)
		}
	}
	if i >= 0 {
		return keys[i], nil
	}
	switch failure := from.lastFailure(); {
	case slices.ContainsFunc(keys, named):
		return jose.JSONWebKey{}, errors.New("its signature is wrong")
	case from.Spec.Keys != "":
		return jose.JSONWebKey{}, fmt.Errorf("spec.keys lacks its key %.80q", h.KeyID)
	case failure != "":
		return jose.JSONWebKey{}, fmt.Errorf("its key %.80q is unknown, and the keys cannot be fetched: %s", h.KeyID, failure)
	}
	return jose.JSONWebKey{}, fmt.Errorf("that does not publish its key %.80q", h.KeyID)
}

// signs reports whether a key has signed a token of an issuer. token.check has the audience and the end, because they
// are checked again later.
func signs(ctx context.Context, key jose.JSONWebKey, issuer, text string) bool {
	config := &oidc.Config{SkipClientIDCheck: true, SkipExpiryCheck: true, SupportedSigningAlgs: []string{key.Algorithm}}
	if key.Algorithm == "" {
		config.SupportedSigningAlgs = lists.Map(algorithms, func(a jose.SignatureAlgorithm) string { return string(a) })
	}
	keys := &oidc.StaticKeySet{PublicKeys: []crypto.PublicKey{key.Key}}
	_, err := oidc.NewVerifier(issuer, keys, config).Verify(ctx, text)
	return err == nil
}

func thumbprint(key jose.JSONWebKey) []byte {
	sum, _ := key.Thumbprint(crypto.SHA256) // it fails only for a key that is not valid
	return sum
}

func (t *token) check(now time.Time) error {
	if !now.Before(t.end) {
		return t.refuse(expired, "expired at %s", t.end.UTC().Format(time.RFC3339))
	}
	_, err := t.client()
	return err
}

// client returns the name of the client that the token stands for by the present keys and rules, whether or not it has
// expired. It never waits, and is cheap unless those have changed.
func (t *token) client() (string, error) {
	v, last := t.of.view.Load(), t.verdict.Load()
	if last == nil || last.view != v {
		last = &verdict{view: v}
		last.client, last.err = t.judge(v.withURL(t.url))
		t.verdict.Store(last)
	}
	return last.client, last.err
}

func (t *token) judge(from *trusted) (client string, _ error) {
	switch {
	case from == nil:
		return "", t.refuse(invalid, "is of an Issuer that was deleted")
	case !slices.ContainsFunc(from.Keys, func(key jose.JSONWebKey) bool { return sameKey(key, t.key) }):
		return "", t.refuse(wrongKey, "has the key %.80q, which the issuer has withdrawn", t.key.KeyID)
	case len(t.audience) == 0 && !slices.Contains(from.Spec.ClientIDs, textOf(t.claims["client_id"])):
		return "", t.refuse(wrongAudience, "is for the audience [], and spec.clientIds lacks its client_id %.80q",
			textOf(t.claims["client_id"]))
	case len(t.audience) > 0 && !slices.ContainsFunc(t.audience, from.isAudience):
		return "", t.refuse(wrongAudience, "is for the audience %.80q, and not for %q", t.audience, from.Spec.Audience)
	}
	client, why := t.claims.clientOf(from.Spec.Rules)
	if client == "" {
		return "", t.refuse(noClient, "%s", why)
	}
	return client, nil
}

// isAudience reports whether the tokens for an audience count. The audience of an ID token is its client. So if the ID
// tokens of the console count, those of `weida login` do too.
func (i *trusted) isAudience(audience string) bool {
	login := &i.Spec.Login
	ofDevice := login.DeviceClientID != "" && audience == login.DeviceClientID
	return audience == i.Spec.Audience || (ofDevice && i.Spec.Audience == login.ClientID)
}

func (t *token) refuse(r result, format string, args ...any) error {
	err := fmt.Errorf("the JWT of subject %.200q of issuer %s %s", t.subject, t.issuer, fmt.Sprintf(format, args...))
	return &refusal{err, t.issuer, r}
}
