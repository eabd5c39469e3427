package sso

import (
	"testing"
	"time"

	"weida/broker/control"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/virtual"
)

func TestKeysAtAnotherURL(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.provider.SetDialect(issuer.Dialect{KeysNeedAppID: true})
		r.provider.Replace("own")
		token := r.provider.Token(ann)
		time.Sleep(RefreshInterval)
		r.refuses(token, "is unknown")
		r.change(func(i *control.Issuer) { i.Spec.KeysURL = r.provider.URL + "/keys?appid=weida" })
		r.accepts(token)
		if logins := r.logins(); logins[0].Endpoints.Token == "" {
			t.Errorf("the logins are %+v", logins)
		}

		r.provider.SetDown(true)
		r.change(func(i *control.Issuer) { i.Spec.KeysURL = r.provider.URL + "/keys?appid=other" })
		r.refuses(token, "cannot be fetched")
	})
}

func TestKeysInTheSpec(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.provider.SetDialect(issuer.Dialect{Closed: true})
		r.provider.Replace("first")
		r.change(func(i *control.Issuer) {
			i.Spec.Keys = r.provider.KeySet()
			i.Spec.Login = control.IssuerLogin{}
		})
		first := r.provider.Token(ann)
		grant := r.accepts(first)
		r.refuses(issuer.Altered(first), "signature is wrong")
		if k := r.Keys(); k[0].Keys != 1 || k[0].Failure != "" {
			t.Errorf("the keys are %+v", k)
		}

		r.provider.Rotate()
		second := r.provider.Token(ann)
		r.refuses(second, "spec.keys lacks its key")
		r.change(func(i *control.Issuer) { i.Spec.Keys = r.provider.KeySet() })
		r.accepts(second)
		if err := grant.Recheck(); err != nil {
			t.Errorf("a further key has ended a grant: %v", err)
		}

		r.provider.Withdraw()
		r.change(func(i *control.Issuer) {
			i.Spec.Keys = r.provider.KeySet()
			i.Spec.Login.ClientID = issuer.ClientID // the description cannot be fetched, and the keys do not need it
		})
		wantError(t, grant.Recheck(), "has withdrawn")
		r.accepts(second)
		r.change(func(i *control.Issuer) { i.Spec.Keys = "" })
		r.refuses(second, "cannot be fetched")
	})
}

// The keys are in the spec, so the node fetches nothing.
func TestOnlyGoogleMayNameItselfWithoutTheScheme(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		trust := func(host string) (token string) {
			r.change(func(i *control.Issuer) {
				i.Spec.URL = "https://" + host
				i.Spec.Keys = r.provider.KeySet()
				i.Spec.Login = control.IssuerLogin{}
			})
			return r.provider.Token(issuer.Claims{"sub": "ann", "iss": host})
		}
		r.accepts(trust(googleHost))
		r.refuses(trust("sso.invalid"), "no Issuer has the URL")
	})
}

func TestTokensWithoutTheAudience(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		token := func(audience any, client string) string {
			return r.provider.Token(issuer.Claims{"sub": "ann", "aud": audience, "client_id": client})
		}
		r.refuses(token(nil, issuer.Audience), "spec.clientIds")
		r.change(func(i *control.Issuer) {
			i.Spec.ClientIDs = []string{"till", "billing"}
			i.Spec.Login.DeviceClientID = "tv"
		})
		grant := r.accepts(token(nil, "billing"))
		r.refuses(token(nil, "other"), "is for the audience")
		r.refuses(token("other", "billing"), "is for the audience")
		r.refuses(token("tv", ""), "is for the audience")

		r.change(func(i *control.Issuer) {
			i.Spec.ClientIDs = nil
			i.Spec.Audience = issuer.ClientID
		})
		wantError(t, grant.Recheck(), "is for the audience")
		r.accepts(token("tv", ""))
	})
}

func TestClaimsOfEntraID(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.change(func(i *control.Issuer) {
			i.Spec.Rules = []control.IssuerRule{
				issuer.Rule("email", "a@example.com", "address"),
				{Claims: map[string]string{"groups": "guests", "tid": "ours"}, Client: "viewer"},
				issuer.Rule("tid", "ours", "ops"), issuer.Rule("tid", "theirs", "partner"),
			}
		})
		leftOut := issuer.Claims{"groups": "src1"}
		for _, c := range []struct {
			claims      issuer.Claims
			client, why string
		}{
			{issuer.Claims{"email": "a@example.com", "xms_edov": true}, "address", ""},
			{issuer.Claims{"email": "a@example.com", "xms_edov": false}, "", "email_verified"},
			{issuer.Claims{"email": "a@example.com", "xms_edov": true, "email_verified": false}, "", "email_verified"},
			{issuer.Claims{"tid": "ours"}, "ops", ""},
			{issuer.Claims{"tid": "ours", "_claim_names": leftOut}, "", `left out its claim "groups"`},
			{issuer.Claims{"tid": "ours", "hasgroups": true}, "", `left out its claim "groups"`},
			{issuer.Claims{"tid": "theirs", "_claim_names": leftOut}, "partner", ""},
			{issuer.Claims{"tid": "ours", "_claim_names": leftOut, "email": "a@example.com", "xms_edov": true}, "address", ""},
		} {
			c.claims["sub"] = "ann"
			if c.claims["_claim_names"] != nil { // the nodes never ask that source
				c.claims["_claim_sources"] = issuer.Claims{"src1": issuer.Claims{"endpoint": r.provider.URL + "/groups"}}
			}
			grant, err := r.Verify(t.Context(), r.provider.Token(c.claims))
			if c.client == "" {
				wantError(t, err, c.why)
			} else if err != nil || grant.Client != c.client {
				t.Errorf("%v gives %+v and %v, want client %s", c.claims, grant, err, c.client)
			}
		}
	})
}
