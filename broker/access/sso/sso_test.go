package sso

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/fsync"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/virtual"
)

// rig is the issuers of one node, with a registry that has at most one Issuer.
type rig struct {
	*Issuers
	t        *testing.T
	provider *issuer.Provider
	dir      string
	stop     func()
	reviews  atomic.Int64
	ahead    time.Duration // the cluster's time of day, compared with the provider's

	mu       sync.Mutex
	resource control.Issuer
	changed  chan struct{}
}

var ann = issuer.Claims{"sub": "ann"}

func start(t *testing.T) *rig {
	r := &rig{t: t, provider: issuer.Start(t), dir: t.TempDir(), changed: make(chan struct{})}
	r.resource.Metadata = control.Metadata{Name: "company", UID: 7}
	r.resource.Spec = *r.provider.Spec(issuer.Rule("sub", "ann", "shop"))
	r.open()
	t.Cleanup(func() { r.stop() })
	return r
}

func (r *rig) open() {
	log := slog.New(slog.DiscardHandler)
	s, err := Open(Config{
		Issuers: func() []control.Issuer {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.resource.Metadata.Name == "" {
				return nil
			}
			return []control.Issuer{r.resource}
		},
		Changed: func() <-chan struct{} {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.changed
		},
		Now: func() time.Time { return time.Now().Add(r.ahead) }, Review: func() { r.reviews.Add(1) },
		Dir: datadir.Dir{FS: fsync.OS(), Path: r.dir, Log: log}, Log: log,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	r.Issuers, r.stop = s, func() {
		cancel()
		running.Wait()
	}
	time.Sleep(time.Microsecond) // Run begins, and the first fetch is under way
}

func (r *rig) restart() {
	r.stop()
	r.open()
}

func (r *rig) change(edit func(*control.Issuer)) {
	r.mu.Lock()
	edit(&r.resource)
	r.resource.Metadata.ResourceVersion++
	close(r.changed)
	r.changed = make(chan struct{})
	r.mu.Unlock()
	time.Sleep(time.Microsecond)
}

func (r *rig) accepts(token string) *access.Grant {
	r.t.Helper()
	grant, err := r.Verify(r.t.Context(), token)
	if err != nil || grant == nil {
		r.t.Fatalf("the grant is %v, and the error %v", grant, err)
	}
	return grant
}

func (r *rig) refuses(token, why string) {
	r.t.Helper()
	_, err := r.Verify(r.t.Context(), token)
	wantError(r.t, err, why)
	if err != nil && strings.Contains(err.Error(), strings.Split(token, ".")[1]) {
		r.t.Errorf("the error has the token: %v", err)
	}
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("the error is %v, want one with %q", err, part)
	}
}

func TestChecksOfAToken(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, other := start(t), issuer.Start(t)
		good, in := r.provider.Token(ann), func(d time.Duration) int64 { return time.Now().Add(d).Unix() }
		with := func(name string, value any) string { return r.provider.Token(issuer.Claims{"sub": "ann", name: value}) }
		if g := r.accepts(good); g.Client != "shop" || g.Subject != "ann" || g.End.Unix() != in(time.Hour) {
			t.Errorf("the grant is %+v", g)
		}
		r.accepts(with("aud", []string{"other", issuer.Audience}))
		r.accepts(with("nbf", in(clockLeeway/2)))
		for _, c := range [][2]string{
			{with("exp", in(0)), "expired at"},
			{with("exp", nil), "lacks the claim"},
			{with("exp", "never"), "malformed"},
			{with("sub", nil), "lacks the claim"},
			{with("sub", "bob"), `subject "bob" of issuer company matches no rule`},
			{with("nbf", in(time.Hour)), "not valid yet"},
			{with("iat", in(time.Hour)), "not valid yet"},
			{with("aud", "other"), "is for the audience"},
			{with("aud", nil), "is for the audience"},
			{with("iss", r.provider.URL+"/"), "no Issuer has the URL"},
			{with("groups", strings.Repeat("x", tokenMax)), "bytes"},
			{other.Token(ann), "no Issuer has the URL"},
			{other.Token(issuer.Claims{"sub": "ann", "iss": r.provider.URL}), "does not publish its key"},
			{issuer.Unsigned(good), "not signed"},
			{issuer.WithHeader(good, `{"alg":"HS256"}`), "not signed"},
			{issuer.WithHeader(good, `{"alg":"ES256","jku":"`+other.URL+`/keys"}`), "signature is wrong"},
			{issuer.Altered(good), "signature is wrong"},
		} {
			r.refuses(c[0], c[1])
		}
		if n := other.Fetches(); n != 0 {
			t.Errorf("the keys of another issuer were fetched %d times", n)
		}
		r.ahead = time.Hour
		r.refuses(good, "expired at")
		for _, password := range []string{"", "eye.of.tiger", "e30.a.b", control.TokenPrefix + "ABC"} {
			if grant, err := r.Verify(t.Context(), password); grant != nil || err != nil {
				t.Errorf("%q counts as a JWT: %v", password, err)
			}
		}
	})
}

func TestRules(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.change(func(i *control.Issuer) {
			i.Spec.Rules = []control.IssuerRule{
				{Claims: map[string]string{"groups": "ops", "level": "3"}, Client: "both"},
				issuer.Rule("groups", "ops", "group"), issuer.Rule("email", "a@example.com", "address"),
				issuer.Rule("/email", "b@example.com", "address"), issuer.Rule("/kubernetes.io/namespace", "shop", "pod"),
				issuer.Rule("https://example.com/admin", "true", "url"), issuer.Rule("/a~1b/c", "null", "escaped"),
				issuer.Rule("scope", "write", "scope"), issuer.Rule("scp", "write", "scope"),
			}
		})
		for _, c := range []struct {
			claims issuer.Claims
			client string
		}{
			{issuer.Claims{"groups": []string{"dev", "ops"}, "level": 3}, "both"},
			{issuer.Claims{"groups": "ops", "level": 30}, "group"},
			{issuer.Claims{"groups": []any{"ops2", "OPS", []string{"ops"}}, "Groups": "ops"}, ""},
			{issuer.Claims{"email": "a@example.com", "email_verified": true}, "address"},
			{issuer.Claims{"email": "a@example.com", "email_verified": false}, ""},
			{issuer.Claims{"email": "a@example.com"}, ""},
			{issuer.Claims{"email": "b@example.com"}, ""},
			{issuer.Claims{"kubernetes.io": issuer.Claims{"namespace": "shop"}}, "pod"},
			{issuer.Claims{"kubernetes.io": "shop", "/kubernetes.io/namespace": "shop"}, ""},
			{issuer.Claims{"https://example.com/admin": true}, "url"},
			{issuer.Claims{"scope": "openid write profile"}, "scope"},
			{issuer.Claims{"scope": []string{"write"}}, "scope"},
			{issuer.Claims{"scp": "read write"}, "scope"},
			{issuer.Claims{"scope": "overwrite write.all", "groups": "no ops"}, ""},
			{issuer.Claims{"a/b": issuer.Claims{"c": "null"}}, "escaped"},
			{issuer.Claims{"a/b": issuer.Claims{"c": []any{nil}}}, ""},
		} {
			c.claims["sub"] = "ann"
			if token := r.provider.Token(c.claims); c.client == "" {
				r.refuses(token, "matches no rule")
			} else if got := r.accepts(token).Client; got != c.client {
				t.Errorf("%v stands for %s, want %s", c.claims, got, c.client)
			}
		}
	})
}

func TestAChangeEndsGrants(t *testing.T) {
	for why, edit := range map[string]func(*control.Issuer){
		"stands for client other now": func(i *control.Issuer) {
			i.Spec.Rules = []control.IssuerRule{issuer.Rule("sub", "ann", "other")}
		},
		"matches no rule":     func(i *control.Issuer) { i.Spec.Rules = nil },
		"is for the audience": func(i *control.Issuer) { i.Spec.Audience = "other" },
		"was deleted":         func(i *control.Issuer) { i.Metadata.Name = "" },
	} {
		virtual.Run(t, why, func(t *testing.T) {
			r := start(t)
			grant := r.accepts(r.provider.Token(ann))
			r.provider.SetDown(true)
			r.change(func(i *control.Issuer) { i.Spec.CA += "\n" })
			if err := grant.Recheck(); err != nil {
				t.Fatalf("a harmless change has ended the grant: %v", err)
			}
			before := r.reviews.Load()
			r.change(edit)
			wantError(t, grant.Recheck(), why)
			if r.reviews.Load() == before {
				t.Error("no review was asked for")
			}
		})
	}
}

func TestRotationAndWithdrawal(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		old := r.provider.Token(ann)
		grant := r.accepts(old)
		r.provider.Rotate()
		next := r.accepts(r.provider.Token(ann))
		r.accepts(old)
		r.provider.Withdraw()
		time.Sleep(RefreshInterval + time.Second)
		wantError(t, grant.Recheck(), "has withdrawn")
		r.refuses(old, "does not publish its key")
		if err := next.Recheck(); err != nil {
			t.Error(err)
		}
	})
}

func TestUnknownKeysCauseFewFetches(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		good, began := r.provider.Token(ann), time.Now()
		var senders sync.WaitGroup
		for i := range 128 {
			senders.Go(func() {
				for j := range 5 {
					r.refuses(issuer.WithHeader(good, fmt.Sprintf(`{"alg":"ES256","kid":"%d-%d"}`, i, j)), "does not publish")
					time.Sleep(FetchGap / 3)
				}
			})
		}
		time.Sleep(FetchGap + FetchGap/2)
		asked := time.Now()
		r.accepts(good)
		if waited := time.Since(asked); waited > 0 {
			t.Errorf("a token of a known key has waited %v", waited)
		}
		senders.Wait()
		if n, most := r.provider.Fetches(), 1+int(time.Since(began)/FetchGap); n < 2 || n > most {
			t.Errorf("the keys were fetched %d times, want from 2 to %d", n, most)
		}
	})
}

func TestKeysOutlastAnOutageAndARestart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		old := r.provider.Token(ann)
		r.accepts(old)
		r.provider.SetDown(true)
		time.Sleep(2 * RefreshInterval)
		for range 2 {
			r.restart()
			r.accepts(old)
		}
		if k := r.Keys(); len(k) != 1 || k[0].Keys != 1 || !strings.Contains(k[0].Failure, "503") {
			t.Errorf("the keys are %+v", k)
		}
		r.provider.Rotate()
		r.refuses(r.provider.Token(ann), "cannot be fetched")

		r.stop()
		r.provider.Withdraw()
		r.provider.SetDown(false)
		r.open()
		r.refuses(old, "does not publish its key")
	})
}

func TestKeysThatAreNotTakenOver(t *testing.T) {
	for name, spoil := range map[string]func(*rig){
		"another resource": func(r *rig) { r.resource.Metadata.UID++ },
		"a damaged file": func(r *rig) {
			if err := os.Truncate(filepath.Join(r.dir, File), 100); err != nil {
				r.t.Fatal(err)
			}
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t)
			token := r.provider.Token(ann)
			r.accepts(token)
			r.stop()
			spoil(r)
			r.provider.SetDown(true)
			r.open()
			r.refuses(token, "cannot be fetched")
			r.provider.SetDown(false)
			r.accepts(token)
		})
	}
}

func TestProviderMustProveItself(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		p := issuer.Start(t)
		for why, spec := range map[string]control.IssuerSpec{
			"unknown authority": {URL: p.URL, CA: issuer.Start(t).CA},
			"no valid cert":     {URL: p.URL, CA: "x"},
			"did not match":     {URL: p.URL + "/", CA: p.CA},
			"https://":          {URL: strings.Replace(p.URL, "https", "http", 1)},
		} {
			_, err := fetch(t.Context(), &spec)
			wantError(t, err, why)
		}
	})
	for _, address := range []string{"http://a/x", "javascript:alert(1)", "https://a;script-src/x", "https://*/x"} {
		if secure(address) != "" {
			t.Errorf("%s counts as an endpoint", address)
		}
	}
}

func TestLoginsOfThePage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.accepts(r.provider.Token(ann))
		handler := r.WithLogins(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, r.Origins())
		}))
		get := func(path string) string {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
			return w.Body.String()
		}
		logins := get(status.LoginPath)
		if !strings.Contains(logins, r.provider.URL+"/authorize") || strings.Contains(logins, "shop") {
			t.Errorf("the logins are %s", logins)
		}
		if got := get("/"); got != "["+r.provider.URL+"]" {
			t.Errorf("the origins are %s", got)
		}
		r.change(func(i *control.Issuer) { i.Spec.Login = control.IssuerLogin{} })
		if got := get(status.LoginPath) + get("/"); strings.Contains(got, "https") {
			t.Errorf("an issuer for programs is shown: %s", got)
		}
	})
}
