//go:build full

package admin_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// producersOf lists a queue's producer ids through a node. It repeats the request while the queue has no leader.
func producersOf(r *rig.Cluster, node int, queue string) (list []adminclient.User) {
	r.T.Helper()
	var err error
	r.Until("the queue has a leader", func() bool {
		list, err = r.Admin(node).Users(r.Ctx, queue, status.Producers)
		return !rig.RefusedAs(err, http.StatusServiceUnavailable)
	})
	r.Check(err)
	return list
}

func TestUsersAreListedAndEndedThroughAnyNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		queues := map[string]int{"single": 1, "triple": 3}
		for name, replicas := range queues {
			r.MakeQueue(name, control.QueueSpec{Replicas: replicas})
		}
		r.SetClient("shop", "shop", &control.ClientSpec{Publish: []string{"*"}})
		c := r.ClientAs("shop", 0, false)
		for name := range queues {
			for node := range r.Nodes {
				r.PublishOne(c, name, fmt.Sprint("p", node), []byte("x"))
			}
			for node := range r.Nodes {
				list, id := producersOf(r, node, name), fmt.Sprint("p", node)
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
					_, err = r.Admin(node).EndUsers(r.Ctx, name, status.Producers, adminclient.EndOptions{ID: id})
					indeterminate = indeterminate || rig.RefusedAs(err, http.StatusGatewayTimeout)
					return !rig.RefusedAs(err, http.StatusGatewayTimeout) && !rig.RefusedAs(err, http.StatusServiceUnavailable)
				})
				if err != nil && !(indeterminate && rig.RefusedAs(err, http.StatusNotFound)) {
					t.Fatalf("%s through node %d: %v", name, node, err)
				}
			}
			for node := range r.Nodes {
				var answer string
				r.Until("the queue has a leader", func() bool {
					var status int
					status, answer = r.Request(node, "GET", "/v1/queues/"+name+"/producers", "")
					return status != http.StatusServiceUnavailable
				})
				if strings.TrimSpace(answer) != `{"items":[]}` {
					t.Errorf("%s through node %d: %s", name, node, answer)
				}
			}
		}
	})
}
