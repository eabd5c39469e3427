package admin

import (
	"net/http"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/admin/status/statustest"
)

// joinableNode is a Node of another module that has one of the optional methods.
type joinableNode struct{ *rig }

func (joinableNode) JoinSettings() JoinSettings { return JoinSettings{Cluster: "c1"} }

// A Node without an operation is served, and only the routes that need the operation are refused.
func TestPartialNode(t *testing.T) {
	t.Parallel()
	r := quorumRig(t, statustest.New(3), 1)
	for _, path := range []string{"/v1/join", "/v1/queues?current=1", "/v1/overview/queues/a", "/v1/latency", "/metrics"} {
		r.want(http.StatusOK, "GET", path, "")
	}
	r.index = 7
	r.want(http.StatusCreated, "PUT", "/v1/queues/b", `{"spec":{}}`)
	for _, c := range []struct{ method, path, detail string }{
		{"GET", "subscriptions", "does not know the users of queues"},
		{"GET", "producers", "does not know the users of queues"},
		{"DELETE", "producers?id=p", "does not know the users of queues"},
		{"POST", "redrive", "cannot redrive"},
		{"POST", "acknowledge-loss", "cannot acknowledge data-loss events"},
	} {
		a := r.want(http.StatusNotImplemented, c.method, "/v1/queues/a/"+c.path, "")
		if e := decoded[ErrorBody](t, a); e.Detail != "this node "+c.detail {
			t.Errorf("%s %s: %s", c.method, c.path, a.body)
		}
	}
	if _, err := complete(r, nil).Recover(t.Context(), control.Recover{}); notAnswered(err).Code != wire.BadRequest {
		t.Errorf("a recovery ends with %v", err)
	}
	r.h = NewHandler(joinableNode{r}, Options{})
	if got := decoded[JoinSettings](t, r.want(http.StatusOK, "GET", "/v1/join", "")); got.Cluster != "c1" {
		t.Errorf("the node's own method was not used: %+v", got)
	}
}
