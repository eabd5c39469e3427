package apply

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
)

// A resource is never batched with one that it depends on or replaces.
func TestBatchSize(t *testing.T) {
	var all []*adminclient.Manifest
	add := func(kind control.Kind, from, to int) {
		for i := from; i < to; i++ {
			all = append(all, &adminclient.Manifest{Kind: kind, Name: fmt.Sprint("r", i)})
		}
	}
	add(control.KindQueue, 0, 90)
	add(control.KindQueue, 89, 92)
	add(control.KindExchange, 100, 102)
	var got []int
	for at := 0; at < len(all); at += got[len(got)-1] {
		got = append(got, batchSize(all, at))
	}
	if want := append(slices.Repeat([]int{1}, 16), 64, 10, 3, 2); !slices.Equal(got, want) {
		t.Fatalf("asked for in groups of %v, want %v", got, want)
	}
}

// Replies keep the order of the list even if the last arrives first.
func TestSendBatch(t *testing.T) {
	turn := []chan bool{make(chan bool), make(chan bool), make(chan bool), make(chan bool)}
	close(turn[3])
	for i, r := range sendBatch([]int{0, 1, 2}, func(i int) (*adminclient.Resource, error) {
		<-turn[i+1]
		close(turn[i])
		return &adminclient.Resource{Leader: fmt.Sprint(i)}, nil
	}) {
		if r.err != nil || r.item.Leader != fmt.Sprint(i) {
			t.Errorf("reply %d: %+v, %v", i, r.item, r.err)
		}
	}
}

// A change that a busy node did not commit is retried. An indeterminate one is not.
func TestSendBatchRetries(t *testing.T) {
	first := []wire.Code{wire.NotCommitted, wire.MutationIndeterminate, wire.NotCommitted}
	asked := make([]int, len(first))
	got := sendBatch([]int{0, 1, 2}, func(i int) (*adminclient.Resource, error) {
		if asked[i]++; asked[i] == 1 {
			return nil, &adminclient.Error{Code: first[i]}
		}
		return new(adminclient.Resource), nil
	})
	if !slices.Equal(asked, []int{2, 1, 2}) || got[0].err != nil || got[1].err == nil || got[2].err != nil {
		t.Fatalf("asked %v times: %+v", asked, got)
	}
}

// Waiting for many costs a few lists of one node, not a look at the whole cluster for each.
func TestWaitForMany(t *testing.T) {
	const n = 100
	var requests atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/queues" || r.URL.Query().Get("local") != "1" {
			t.Errorf("asked for %s", r.URL)
		}
		var items []string
		for uid := range min(n, requests.Add(1)*n/2) { // half of them at first
			items = append(items, fmt.Sprintf(`{"kind":"Queue","metadata":{"name":"q%d","uid":%[1]d},`+
				`"status":{"observedGeneration":1,"phase":"Ready"}}`, uid+1))
		}
		fmt.Fprintf(w, `{"items":[%s]}`, strings.Join(items, ","))
	}))
	defer node.Close()
	wait := NewWait(adminclient.New(node.URL), nil)
	for i := range n {
		asked := &adminclient.Resource{Kind: control.KindQueue, Metadata: control.Metadata{UID: uint64(i + 1), Generation: 1}}
		if it, err := wait.Ready(t.Context(), asked, n-i); err != nil || it.Metadata.UID != asked.Metadata.UID {
			t.Fatalf("%d: %+v, %v", i, it, err)
		}
	}
	if requests.Load() != 2 {
		t.Errorf("%d requests", requests.Load())
	}
}

func TestWaitDoesNotEndAtDegradedConnector(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind  control.Kind
		phase control.Phase
		want  bool
	}{
		{control.KindConnector, control.Ready, true},
		{control.KindConnector, control.Degraded, false},
		{control.KindConnector, control.Pending, false},
		{control.KindQueue, control.Degraded, true},
	} {
		it := &adminclient.Resource{Kind: c.kind}
		it.Metadata.Generation, it.Status.ObservedGeneration, it.Status.Phase = 1, 1, c.phase
		if got := it.Fulfils(it); got != c.want {
			t.Errorf("the wait for an unchanged %v in the phase %v ends: %v, want %v", c.kind, c.phase, got, c.want)
		}
	}
}

func TestWaitDoesNotEndAtConnectorWhoseNodeIsDown(t *testing.T) {
	t.Parallel()
	it := &adminclient.Resource{Kind: control.KindConnector}
	it.Metadata.Generation, it.Status.ObservedGeneration, it.Status.Phase = 1, 1, control.Ready
	it.Status.Conditions = []control.Condition{{Type: status.NotServed, Reason: "OutOfSight"}}
	if it.Fulfils(it) {
		t.Error("the wait has ended")
	}
}

// The diff is minimal.
func TestLineDiff(t *testing.T) {
	for _, row := range []struct{ a, b, want string }{
		{"", "", ""},
		{"a b c", "a b c", "  a|  b|  c"},
		{"a b c", "a x c", "  a|- b|+ x|  c"},
		{"", "a", "+ a"},
		{"a b", "b", "- a|  b"},
		{"a b c d", "b d e", "- a|  b|- c|  d|+ e"},
	} {
		if got := strings.Join(lineDiff(strings.Fields(row.a), strings.Fields(row.b)), "|"); got != row.want {
			t.Errorf("%q to %q: %s, want %s", row.a, row.b, got, row.want)
		}
	}
}
