package admin

import (
	"net/http"
	"testing"

	"weida/broker/control"
)

// A copy of the whole registry takes 65 MB with 100,000 queues, and each command begins with some of these requests.
func TestRequestsAboutOneResourceCopyNoOtherQueues(t *testing.T) {
	r := newRig(t, Options{})
	r.apply(control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	r.want(http.StatusCreated, "PUT", "/v1/queues/a", `{"spec":{}}`)
	r.want(http.StatusCreated, "PUT", "/v1/exchanges/e", `{"spec":{"type":"direct"}}`)
	for _, c := range []struct{ method, target, body string }{
		{"GET", "/v1/members", ""},
		{"GET", "/v1/queues/a", ""},
		{"GET", "/v1/queues/a/activity", ""},
		{"POST", "/v1/exchanges/e/key-window", `{"routingKeys":["k"]}`},
	} {
		r.wholeCopies.Store(0)
		r.want(http.StatusOK, c.method, c.target, c.body)
		if n := r.wholeCopies.Load(); n > 0 {
			t.Errorf("%s %s makes %d copies", c.method, c.target, n)
		}
	}
}
