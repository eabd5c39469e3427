package kubeapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

func TestRepeatsWhatKubernetesClientRepeats(t *testing.T) {
	refuse := func(status int, retryAfter string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", retryAfter)
			w.WriteHeader(status)
		}
	}
	hangUp := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	for name, c := range map[string]struct {
		method             string
		fail               http.HandlerFunc
		failures, requests int32
	}{
		"a busy server":                  {http.MethodPatch, refuse(http.StatusTooManyRequests, "0"), 3, 4},
		"a failing server":               {http.MethodDelete, refuse(http.StatusServiceUnavailable, "0"), 1, 2},
		"a server that stays busy":       {http.MethodGet, refuse(http.StatusTooManyRequests, "0"), 99, 1 + repeatsMax},
		"a disruption budget":            {http.MethodPost, refuse(http.StatusTooManyRequests, ""), 1, 1},
		"a conflict":                     {http.MethodPatch, refuse(http.StatusConflict, "0"), 1, 1},
		"a broken connection of a read":  {http.MethodGet, hangUp, 1, 2},
		"a broken connection of a write": {http.MethodPatch, hangUp, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int32
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if requests.Add(1) <= c.failures {
					c.fail(w, r)
					return
				}
				_, _ = w.Write(body)
			}))
			defer server.Close()
			token := filepath.Join(t.TempDir(), "token")
			if err := os.WriteFile(token, []byte("token"), 0o600); err != nil {
				t.Fatal(err)
			}
			api := &Client{HTTP: server.Client(), URL: server.URL, TokenFile: token}
			answer, err := api.do(t.Context(), c.method, "/", "", []byte("body"))
			if succeeds := c.requests > c.failures; (err == nil) != succeeds || (succeeds && string(answer) != "body") {
				t.Errorf("the answer is %q, %v", answer, err)
			}
			if got := requests.Load(); got != c.requests {
				t.Errorf("the server has got %d requests, want %d", got, c.requests)
			}
		})
	}
}
