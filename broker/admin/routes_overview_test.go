package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
)

// clusterNode serves a Cluster from its first node, and counts how often the others are asked for all their groups.
type clusterNode struct {
	*rig
	*statustest.Cluster
	now      time.Time
	gathered int
}

// newClusterNode has three nodes, the queue "a", and as many further queues q00000, q00001 … with the same replicas.
func newClusterNode(t *testing.T, queues int) *clusterNode {
	n := &clusterNode{rig: newRig(t, Options{}), Cluster: statustest.New(3), now: time.Unix(1000, 0)}
	n.QueueOn(1).Live = &status.Live{Leader: "n1"}
	a := &n.Cluster.Registry.Queues[0]
	for i := range uint64(3) {
		a.Status.Placement = append(a.Status.Placement, control.Replica{Number: i + 1, Node: fmt.Sprint("f", i+1)})
	}
	for i := range queues {
		q := n.Cluster.Registry.Queues[0]
		q.Metadata.Name, q.Metadata.UID = fmt.Sprintf("q%05d", i), uint64(100+i)
		n.Cluster.Registry.Queues = append(n.Cluster.Registry.Queues, q)
		for node := range n.Facts {
			g := n.Facts[node].Groups[1]
			g.ID, g.Queue = q.Metadata.UID, q.Metadata.Name
			if node == 0 {
				g.Live = &status.Live{Leader: "n1", In: uint64(i % 7), Ready: uint64(i % 7)}
			}
			n.Facts[node].Groups = append(n.Facts[node].Groups, g)
		}
	}
	h := newHandler(n, Options{})
	h.overview.sampler.Now = func() time.Time { return n.now }
	n.h = h
	return n
}

func (n *clusterNode) Registry() status.Registry { return n.Cluster.Registry }

func (n *clusterNode) RegistryOfName(string) status.Registry { return n.Registry() }
func (n *clusterNode) LocalInFull() status.Facts             { return n.Facts[0] }
func (n *clusterNode) Local() status.Facts                   { return n.Facts[0] }

func (n *clusterNode) QueueFacts(ctx context.Context, _ []uint64) []status.Facts {
	return append([]status.Facts{n.Local()}, n.Others(ctx)...)
}

func (n *clusterNode) Others(ctx context.Context) []status.Facts {
	n.gathered++
	if ctx.Err() != nil {
		return nil
	}
	return n.Facts[1:]
}

func (n *clusterNode) GroupFacts(context.Context, uint64) []status.Facts { return n.Facts }

func (n *clusterNode) overview(after time.Duration, query string) status.Overview {
	n.t.Helper()
	n.now = n.now.Add(after)
	return decoded[status.Overview](n.t, n.want(http.StatusOK, "GET", "/v1/overview"+query, ""))
}

func TestOneQueueNeedsNoFactsOfOthers(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 12)
	q := decoded[status.Queue](t, n.want(http.StatusOK, "GET", "/v1/queues/q00003", ""))
	if q.Live == nil || q.Live.Ready != 3 || q.Status.Leader != "n1" || n.gathered != 0 {
		t.Errorf("the queue is %+v, after %d requests for the facts of all queues", q, n.gathered)
	}
}

func TestOverviewPages(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 12)
	n.QueueOn(1).Live = nil
	for query, want := range map[string]string{
		"limit=3":                      "0 of 13: a q00000 q00001",
		"limit=3&offset=11":            "11 of 13: q00010 q00011",
		"limit=3&offset=13":            "12 of 13: q00011",
		"limit=2&sort=-name":           "0 of 13: q00011 q00010",
		"limit=4&sort=-depth":          "0 of 13: q00006 q00005 q00004 q00011",
		"limit=3&sort=depth":           "0 of 13: a q00000 q00007",
		"search=Q0001&sort=-depth":     "0 of 2: q00011 q00010",
		"search=0001&offset=999999999": "0 of 3: q00001 q00010 q00011",
		"search=none&offset=5":         "0 of 0:",
	} {
		o := n.overview(0, "?"+query)
		got := fmt.Sprintf("%d of %d:", o.Offset, o.Matched)
		for _, q := range o.Queues {
			got += " " + q.Name
		}
		if got != want || o.QueueCount != 13 || o.Totals.Depth != 31 {
			t.Errorf("%s gives %q of %d queues with %d messages, want %q", query, got, o.QueueCount, o.Totals.Depth, want)
		}
	}
	for _, query := range []string{"sort=colour", "sort=-", "offset=-1", "offset=x", "limit=0", "limit=501", "page=2"} {
		n.refused(http.StatusBadRequest, "E5009", "GET", "/v1/overview?"+query, "")
	}
}

// A rate needs two samples that are close together, and counts that did not fall.
func TestOverviewRates(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 0)
	for i, step := range []struct {
		after time.Duration
		live  status.Live
		want  *status.Rates
	}{
		{0, status.Live{In: 10, Ready: 10}, nil},
		{2 * time.Second, status.Live{In: 30, Ready: 10, Unsettled: 2, Delayed: 3, Dead: 1}, &status.Rates{In: 10, Out: 7}},
		{time.Second, status.Live{In: 29, Ready: 15}, nil},
		{time.Second, status.Live{In: 29, Ready: 15}, &status.Rates{}},
		{time.Hour, status.Live{In: 5000}, nil},
	} {
		*n.QueueOn(1).Live = step.live
		o := n.overview(step.after, "")
		if load := o.Queues[0].Load; fmt.Sprint(load.Rates) != fmt.Sprint(step.want) || load.Depth != step.live.Present() {
			t.Errorf("step %d: depth %d and rates %v, want %v", i, load.Depth, load.Rates, step.want)
		}
		if step.want != nil && *o.Totals.Rates != *step.want {
			t.Errorf("step %d: the total is %v", i, o.Totals.Rates)
		}
	}
}

// Requests share a sample for a time that grows with the queues. The other routes of the page take none.
func TestOverviewSharesItsSample(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 1999)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	n.serve(sent("GET", "/v1/overview", nil).WithContext(gone))
	n.want(http.StatusOK, "GET", "/v1/latency", "")
	n.want(http.StatusOK, "GET", "/v1/overview/queues/a", "")
	o := n.overview(1999*time.Millisecond, "?sort=-depth")
	if n.gathered != 1 || !o.Healthy || o.AgeSeconds != 1.999 || o.RefreshSeconds != 2 || len(o.Queues) != overviewRows {
		t.Errorf("%d samples: %+v", n.gathered, o)
	}
	if o = n.overview(time.Millisecond, ""); n.gathered != 2 || o.AgeSeconds != 0 {
		t.Errorf("%d samples, the last %v s old", n.gathered, o.AgeSeconds)
	}
}

func TestOverviewProblems(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 30)
	n.QueueOn(1).Live.DeadLetterTrouble = "dlq is full"
	want := []status.OverviewProblem{{Object: "queue/a", State: "dead letters wait", Why: "dlq is full", Remedy: ""}}
	if o := n.overview(0, ""); !slices.Equal(o.Problems, want) {
		t.Errorf("%+v", o.Problems)
	}
	n.Down(3)
	o := n.overview(time.Second, "")
	if o.Healthy || o.ProblemCount != 34 || len(o.Problems) != 20 || o.Problems[0].Object != "node/n3" ||
		o.Problems[1].State != "degraded" || o.Queues[0].Health != status.Degraded || o.Queues[0].Leader != "n1" {
		t.Errorf("%+v", o)
	}
}

func TestQueueOverview(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 2)
	n.QueueOn(1).Live.Ready = 4
	n.Down(3)
	o := decoded[status.QueueOverview](t, n.want(http.StatusOK, "GET", "/v1/overview/queues/a", ""))
	want := []status.ReplicaRow{
		{Node: "n1", Number: 1, Reached: true, Role: "leader", InSync: true, Flushed: 20, Applied: 20},
		{Node: "n2", Number: 2, Reached: true, Role: "follower", InSync: true, Flushed: 20, Applied: 20},
		{Node: "n3", Number: 3},
	}
	if !slices.Equal(o.Replicas, want) || o.Group.Health != status.Degraded || len(o.Group.CommittedVoters) != 3 ||
		o.Queue.Live.Ready != 4 {
		t.Errorf("%+v", o)
	}
	n.refused(http.StatusNotFound, "E5004", "GET", "/v1/overview/queues/b", "")
}

// A queue's own view knows of a stall that an overview has seen.
func TestQueueOverviewOfAStall(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 0)
	n.QueueOn(1).Waiting = 3
	n.overview(0, "")
	n.Facts[0].At += 5000
	o := decoded[status.QueueOverview](t, n.want(http.StatusOK, "GET", "/v1/overview/queues/a", ""))
	if o.Group.Health != status.Unavailable {
		t.Errorf("%+v", o.Group)
	}
}

func TestLatencyOfEachNode(t *testing.T) {
	t.Parallel()
	n := newClusterNode(t, 0)
	n.Facts[0].Latency = map[string]status.Histogram{"stored:flushed": {Count: 7}}
	n.Down(3)
	l := decoded[status.LatencyList](t, n.want(http.StatusOK, "GET", "/v1/latency", "")).Nodes
	if len(l) != 3 || l[0].Why != "" || l[0].Levels["stored:flushed"].Count != 7 ||
		!strings.Contains(l[1].Why, "version") || l[2].Why != "connection refused" {
		t.Errorf("%+v", l)
	}
}

// BenchmarkOverview leaves out the cost of gathering the nodes' facts.
func BenchmarkOverview(b *testing.B) {
	for name, after := range map[string]time.Duration{"shared": 0, "new": 20 * time.Second} {
		b.Run(name, func(b *testing.B) {
			n := newClusterNode(new(testing.T), 10_000)
			for b.Loop() {
				n.overview(after, "?sort=-depth")
			}
		})
	}
}
