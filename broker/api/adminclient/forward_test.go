package adminclient

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/wire"
)

// A read moves to the next node after any failure. A change moves only if it was not sent, and then has its whole body.
func TestForwarderMovesOnlyIfSafe(t *testing.T) {
	serve := func(h http.HandlerFunc) string {
		s := httptest.NewServer(h)
		t.Cleanup(s.Close)
		return s.URL
	}
	var echoed atomic.Int64
	echo := serve(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		echoed.Add(1)
		_, _ = w.Write(body)
	})
	dropping := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	silent := serve(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	const down = "http://127.0.0.1:0" // no server can have this port
	for _, c := range []struct {
		first, method, body string
		moves               bool
	}{
		{down, "GET", "", true},
		{dropping, "GET", "", true},
		{silent, "GET", "", true},
		{down, "POST", "body", true},
		{dropping, "POST", "body", false},
		{silent, "POST", "body", false},
	} {
		client := New(c.first, echo)
		f := client.Forwarder()
		f.probeTimes = func(address string) (interval, timeout time.Duration) {
			if address == silent {
				return time.Millisecond, time.Millisecond
			}
			return time.Hour, time.Hour
		}
		r, _ := http.NewRequestWithContext(t.Context(), c.method, "/v1/queues", strings.NewReader(c.body))
		echoed.Store(0)
		response, err := f.RoundTrip(r)
		if err == nil {
			if body, _ := io.ReadAll(response.Body); string(body) != c.body {
				t.Errorf("%+v: the node got %q", c, body)
			}
			response.Body.Close()
		}
		if c.moves != (err == nil) || !c.moves && (echoed.Load() != 0 || !HasCode(err, wire.MutationIndeterminate)) {
			t.Errorf("%+v: %v; the second node got %d requests", c, err, echoed.Load())
		}
		if client.Address() != echo {
			t.Errorf("%+v: the next request goes to %s", c, client.Address())
		}
	}
}

// A node that answers its probes may take any time for a request.
func TestForwarderWaitsForALiveNode(t *testing.T) {
	probes := make(chan struct{})
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/version" {
			_, _, _ = <-probes, <-probes, <-probes
			return
		}
		select {
		case probes <- struct{}{}:
		case <-r.Context().Done():
		}
		_, _ = io.WriteString(w, "{}")
	}))
	defer node.Close()
	f := New(node.URL).Forwarder()
	f.probeTimes = func(string) (interval, timeout time.Duration) { return time.Millisecond, time.Hour }
	r, _ := http.NewRequestWithContext(t.Context(), "POST", "/v1/queues", nil)
	response, err := f.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
}
