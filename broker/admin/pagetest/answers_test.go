//go:build system

package pagetest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"weida/broker/admin"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// The page shows what a small cluster does not produce: a redrive of several requests, and a connector to a broker.
func TestBrowserScriptedAnswers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routes := http.NewServeMux()
	routes.Handle("/", admin.NewHandler(newFakeNode(1), admin.Options{Node: "n1"}))
	routes.HandleFunc("/v1/queues/q00000/redrive", func(w http.ResponseWriter, r *http.Request) {
		const part = `{"moved":%d,"pending":0,"targets":{"orders":%[1]d},"skipped":{"too-large":1},"next":%d,"end":90}`
		switch r.URL.RawQuery {
		case "count=50":
			fmt.Fprintf(w, part, 20, 21)
		case "count=30&start=21&end=90":
			w.WriteHeader(http.StatusConflict)
			fmt.Fprintf(w, `{"code":"E1011","message":"The queue is full.","now":`+part+"}", 5, 27)
		default:
			t.Errorf("the page asked for %s", r.URL)
		}
	})
	routes.HandleFunc("/v1/connectors", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(admin.List[status.Connector]{Items: []status.Connector{{ // the page must show it
			Connector: control.Connector{
				Metadata: control.Metadata{Name: "legacy"}, Status: control.Status{Phase: control.Ready},
				Spec: control.ConnectorSpec{Protocol: "kafka", Direction: "source", Address: "events", Queue: "q00000"},
			},
			Activity: &status.ConnectorActivity{
				Node: "n1", Phase: control.Degraded, Reason: "Refused", Message: "it said " + markup, Basis: "it is " + markup,
				Messages: 1200, Bytes: 2048, Rejected: 3, Duplicates: 4,
			},
		}}})
	})
	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	p := openTab(t, "about:blank")
	p.allowFailingRequests()
	p.load(server.URL + "/#/queues/q00000")
	p.open(action("redrive"), "Redrive q00000")
	p.set("count", "-1")
	p.submit("At most: write a whole number above 0.")
	p.set("count", "50")
	p.submit("Moved 25 messages. 25 to orders 2 skipped: too large for the target Refused. The queue is full.")

	p.visit("#/connectors")
	p.shows("#connectors", "legacy degraded kafka events → queue q00000", "Refused: It said "+markup, "It is "+markup,
		"Node n1 Moved 1,200 messages, 2.0 KiB Rejected 3 Duplicates 4")
	p.inspect("connector-activity")
}
