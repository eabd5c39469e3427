package sso

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"weida/broker/control"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/virtual"
)

func TestANewKeyWithoutANewID(t *testing.T) {
	for name, id := range map[string]string{"no id": "", "the same id": "main"} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t)
			r.provider.Replace(id)
			old := r.provider.Token(ann)
			r.accepts(old)
			time.Sleep(2 * FetchGap)
			r.provider.Replace(id)
			r.accepts(r.provider.Token(ann))
			r.refuses(old, "signature is wrong")
		})
	}
}

func TestManyLoginsWaitForANewKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.accepts(r.provider.Token(ann))
		r.provider.Rotate()
		token := r.provider.Token(ann)
		var logins sync.WaitGroup
		for range 300 {
			logins.Go(func() {
				if _, err := r.Verify(t.Context(), token); err != nil {
					t.Error(err)
				}
			})
		}
		logins.Wait()

		for range waitersMax {
			r.current().issuers[0].waiters <- struct{}{}
		}
		r.provider.Rotate()
		r.refuses(r.provider.Token(ann), "does not publish its key")
	})
}

func TestAProgramWithoutASubject(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.refuses(r.provider.Token(issuer.Claims{"client_id": "ann"}), "matches no rule")
		r.change(func(i *control.Issuer) { i.Spec.Rules = []control.IssuerRule{issuer.Rule("client_id", "till", "shop")} })
		if g := r.accepts(r.provider.Token(issuer.Claims{"client_id": "till"})); g.Subject != "till" {
			t.Errorf("the subject is %q", g.Subject)
		}
	})
}

func TestKeysAsProvidersWriteThem(t *testing.T) {
	seed := make([]byte, ed25519.SeedSize)
	public := ed25519.NewKeyFromSeed(seed)[ed25519.SeedSize:]
	want := jose.JSONWebKey{Key: ed25519.PublicKey(public), KeyID: "a="}
	x := base64.RawURLEncoding.EncodeToString(public)
	for rest, usable := range map[string]bool{
		`"`: true, `="`: true, `\u003d"`: true, `","x5t":"AAAA="`: true, `","x5c":["MIIB\nxx"]`: true,
		`","x5t#S256":"` + strings.Repeat("ab", 32) + `"`: true, `","use":"enc"`: false, `!"`: false,
		`","d":"` + base64.RawURLEncoding.EncodeToString(seed) + `"`: false,
	} {
		text := fmt.Appendf(nil, `{"kty":"OKP","crv":"Ed25519","kid":"a=","x":"%s%s}`, x, rest)
		if key, ok := signingKey(text); ok != usable || (ok && !sameKey(key, want)) {
			t.Errorf("%s gives the key %v, and usable is %t", text, key, ok)
		}
	}
	for _, text := range []string{`null`, `5`, `{}`, `{"kty":"oct","k":"AAAA"}`} {
		if _, ok := signingKey([]byte(text)); ok {
			t.Errorf("%s counts as a key", text)
		}
	}
}

func TestASetWithoutKeysWithdrawsAllAndIsReported(t *testing.T) {
	one := published{Keys: []jose.JSONWebKey{{Key: make(ed25519.PublicKey, ed25519.PublicKeySize)}}}
	p := newProvider(control.Issuer{}, one, slog.New(slog.DiscardHandler))
	if !p.record(published{}, nil) || len(p.latest().Keys) > 0 || !strings.Contains(p.lastFailure(), "publishes no") {
		t.Errorf("the keys are %v, and the failure is %q", p.latest().Keys, p.lastFailure())
	}
	if !p.record(one, nil) || p.lastFailure() != "" {
		t.Errorf("the failure remains: %q", p.lastFailure())
	}
}
