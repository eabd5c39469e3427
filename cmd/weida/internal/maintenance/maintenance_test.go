package maintenance

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
)

// --wait ends if the node does not come to lead, or has led too briefly to be seen.
func TestWaitForALeaderEnds(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		groups := []status.GroupState{{Group: "queue/a", Leader: "n1"}}
		if err := json.NewEncoder(w).Encode(status.ClusterStatus{Groups: groups}); err != nil {
			t.Error(err)
		}
	}))
	defer node.Close()
	a := adminclient.New(node.URL)
	if err := WaitLeader(t.Context(), a, "queue/a", "n1", 0); err != nil {
		t.Error(err)
	}
	if err := WaitLeader(t.Context(), a, "queue/a", "n2", time.Millisecond); exit.Status(err) != exit.Indeterminate {
		t.Error(err)
	}
}

func TestDrainWaitOutlastsAStaleRegistry(t *testing.T) {
	var asked atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := status.Member{Live: &status.MemberLive{Reached: true}}
		n.Kind, n.Metadata.Name, n.Status.State = control.KindNode, "n1", control.NodeDraining
		if asked.Add(1) == 1 {
			n.Status.State = control.NodeMember
		}
		if err := json.NewEncoder(w).Encode(n); err != nil {
			t.Error(err)
		}
	}))
	defer node.Close()
	if err := WaitDrained(t.Context(), adminclient.New(node.URL), "n1", func(string) {}); err != nil || asked.Load() != 2 {
		t.Errorf("after %d requests: %v", asked.Load(), err)
	}
}
