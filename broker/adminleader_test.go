package broker_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
)

// refusedAs reports whether the admin API has refused a request with that HTTP status.
func refusedAs(err error, status int) bool {
	e, ok := errors.AsType[*adminclient.Error](err)
	return ok && e.Status == status
}

// producersOf lists a queue's producer ids through a node. It repeats the request while the queue has no leader.
func (r *clusterRig) producersOf(node int, queue string) (list []adminclient.User) {
	r.T.Helper()
	var err error
	r.Until("the queue has a leader", func() bool {
		list, err = r.Admin(node).Users(r.Ctx, queue, admin.Producers)
		return !refusedAs(err, http.StatusServiceUnavailable)
	})
	r.Check(err)
	return list
}

func TestUsersAreListedAndEndedThroughAnyNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 3, inprocess.AdminPort)
		queues := map[string]int{"single": 1, "triple": 3}
		for name, replicas := range queues {
			r.MakeQueue(name, control.QueueSpec{Replicas: replicas})
		}
		r.setClient("shop", "shop", &control.ClientSpec{Publish: []string{"*"}})
		c := r.clientAs("shop", 0, false)
		for name := range queues {
			for node := range r.Nodes {
				r.publishOne(c, name, fmt.Sprint("p", node), []byte("x"))
			}
			for node := range r.Nodes {
				list, id := r.producersOf(node, name), fmt.Sprint("p", node)
				if len(list) != len(r.Nodes)-node {
					t.Fatalf("%s through node %d: %+v", name, node, list)
				}
				if p := list[0]; p.ID != id || p.Client != "shop" || p.NextSeq != 2 || p.Messages != 1 {
					t.Errorf("%s through node %d: %+v", name, node, p)
				}
				// A change of leader makes the result indeterminate. The repetition then finds the id, or finds it gone.
				var err error
				indeterminate := false
				r.Until("the end of the id is answered", func() bool {
					_, err = r.Admin(node).EndUsers(r.Ctx, name, admin.Producers, adminclient.EndOptions{ID: id})
					indeterminate = indeterminate || refusedAs(err, http.StatusGatewayTimeout)
					return !refusedAs(err, http.StatusGatewayTimeout) && !refusedAs(err, http.StatusServiceUnavailable)
				})
				if err != nil && !(indeterminate && refusedAs(err, http.StatusNotFound)) {
					t.Fatalf("%s through node %d: %v", name, node, err)
				}
			}
			for node := range r.Nodes {
				var answer string
				r.Until("the queue has a leader", func() bool {
					var status int
					status, answer = r.request(node, "GET", "/v1/queues/"+name+"/producers", "")
					return status != http.StatusServiceUnavailable
				})
				if strings.TrimSpace(answer) != `{"items":[]}` {
					t.Errorf("%s through node %d: %s", name, node, answer)
				}
			}
		}
	})
}

func TestUsersNeedTheDeliveryVersion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 1, inprocess.AdminPort, atVersion(control.DeliveryVersion-1))
		r.MakeQueue("q", control.QueueSpec{})
		status, body := r.request(0, "DELETE", "/v1/queues/q/subscriptions?idle=1s", "")
		if status != http.StatusConflict || !strings.Contains(body, "needs_upgrade") {
			t.Errorf("%d %s", status, body)
		}
	})
}
