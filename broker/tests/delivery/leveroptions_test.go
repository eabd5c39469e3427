//go:build full

package delivery_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestSearchHasAllConditionsOnEveryNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		publishTo(r, "q", textMessage("bcd"), textMessage("acd"), textMessage("abd"), textMessage("abc"), textMessage("abcd"))
		var q status.SearchQuery
		q.AddBodyConditions([]string{"a", "b"}, []string{"c", "d"})
		for node := range r.Nodes {
			if found, err := r.Admin(node).Search(r.Ctx, "q", q); err != nil || !slices.Equal(found.Offsets, []uint64{4}) {
				t.Errorf("node %d gave %+v, %v", node, found, err)
			}
		}
	})
}

func TestPurgeRouteTakesNoTimeForAnOffset(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.AdminPort)
		r.MakeQueue("q", control.QueueSpec{Stream: true})
		code, body := r.Request(0, "POST", fmt.Sprint("/v1/queues/q/purge?history=1&before=", time.Now().Unix()), "")
		if code != http.StatusBadRequest || !strings.Contains(body, "reads as the time") {
			t.Errorf("%d %s", code, body)
		}
	})
}
