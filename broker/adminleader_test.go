package broker_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
)

// askUsers sends a request to a node's loopback port. It repeats the request while the queue has no leader.
func (r *clusterRig) askUsers(node int, method, path string) (status int, body []byte) {
	r.t.Helper()
	for {
		req, err := http.NewRequestWithContext(r.ctx, method, fmt.Sprint("http://", r.nodes[node].AdminAddr(), path), nil)
		if err != nil {
			r.t.Fatal(err)
		}
		req.Header.Set(admin.Header, "1")
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			r.t.Fatal(err)
		}
		body, err = io.ReadAll(res.Body)
		if res.Body.Close(); err != nil {
			r.t.Fatal(err)
		}
		if res.StatusCode != http.StatusServiceUnavailable {
			return res.StatusCode, body
		}
	}
}

func TestUsersAreListedAndEndedThroughAnyNode(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 3, func(c *broker.Config) { c.Admin = "127.0.0.1:0" })
	queues := map[string]int{"single": 1, "triple": 3}
	for name, replicas := range queues {
		r.make(name, control.QueueSpec{Replicas: replicas})
	}
	r.setClient("shop", "shop", &control.ClientSpec{Publish: []string{"*"}})
	c := r.clientAs("shop", 0, false)
	for name := range queues {
		path := "/v1/queues/" + name + "/producers"
		for node := range r.nodes {
			r.publishOne(c, name, fmt.Sprint("p", node), []byte("x"))
		}
		for node := range r.nodes {
			var list admin.ProducerList
			_, body := r.askUsers(node, "GET", path)
			if json.Unmarshal(body, &list) != nil || len(list.Items) != len(r.nodes)-node {
				t.Fatalf("%s through node %d: %s", name, node, body)
			}
			if p := list.Items[0]; p.ID != fmt.Sprint("p", node) || p.Client != "shop" || p.NextSeq != 2 || p.Messages != 1 {
				t.Errorf("%s through node %d: %+v", name, node, p)
			}
			// A change of leader makes the result indeterminate. The repetition then finds the id, or finds it gone.
			status, repeated := http.StatusGatewayTimeout, -1
			for ; status == http.StatusGatewayTimeout; repeated++ {
				status, body = r.askUsers(node, "DELETE", fmt.Sprint(path, "?id=p", node))
			}
			if status != http.StatusOK && (repeated == 0 || status != http.StatusNotFound) {
				t.Fatalf("%s through node %d: %d %s", name, node, status, body)
			}
		}
		for node := range r.nodes {
			if _, body := r.askUsers(node, "GET", path); strings.TrimSpace(string(body)) != `{"items":[]}` {
				t.Errorf("%s through node %d: %s", name, node, body)
			}
		}
	}
}

func TestUsersNeedTheDeliveryVersion(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 1, func(c *broker.Config) {
		c.Admin = "127.0.0.1:0"
		broker.SupportVersion(c, control.DeliveryVersion-1)
	})
	r.make("q", control.QueueSpec{})
	status, body := r.askUsers(0, "DELETE", "/v1/queues/q/subscriptions?idle=1s")
	if status != http.StatusConflict || !strings.Contains(string(body), "needs_upgrade") {
		t.Errorf("%d %s", status, body)
	}
}
