package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/queue/engine"
	"weida/fuzz/testbed/inprocess"
)

// Metrics returns a node's metrics.
func (r *Cluster) Metrics(node int) string {
	r.T.Helper()
	text, err := r.Admin(node).Metrics(r.Ctx)
	r.Check(err)
	return text
}

// Request sends a request to a node's admin port, for a test of the answer's status or text.
func (r *Cluster) Request(node int, method, path, body string) (status int, answer string) {
	r.T.Helper()
	res, err := r.Admin(node).Do(r.Ctx, adminclient.Request{Method: method, Path: path, Body: []byte(body)})
	if res.Status == 0 {
		r.T.Fatal(err)
	}
	return res.Status, string(res.Body)
}

// Reported returns the counts of q as the first node's admin API reports them, or nil while no leader answers.
func (r *Cluster) Reported() *status.Live {
	r.T.Helper()
	q, err := r.Admin(0).Queue(r.Ctx, "q")
	if _, refused := errors.AsType[*adminclient.Error](err); refused {
		return nil
	}
	r.Check(err)
	return q.Live
}

// StatusOf is what GET /v1/cluster answers on a node.
func (r *Cluster) StatusOf(i int) status.ClusterStatus {
	n := r.Nodes[i]
	ctx, cancel := context.WithTimeout(r.Ctx, 2*time.Second)
	defer cancel()
	c := status.Cluster{Registry: n.Registry(), Facts: append([]status.Facts{n.Local()}, n.Others(ctx)...)}
	return c.Status()
}

// AwaitStatus waits until the status on a node is as wanted.
func (r *Cluster) AwaitStatus(i int, what string, ok func(status.ClusterStatus) bool) {
	r.T.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for s := r.StatusOf(i); !ok(s); s = r.StatusOf(i) {
		if time.Now().After(deadline) {
			r.T.Fatalf("waiting for %s: %+v", what, s)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (r *Cluster) AwaitNewestVersion() {
	r.T.Helper()
	for i, n := range r.Nodes {
		r.AwaitStatus(i, "the newest version", func(s status.ClusterStatus) bool {
			return ClusterVersionOf(n) == Newest && s.ClusterVersion.Current == Newest
		})
	}
}

// AwaitLive waits until the counts of a queue's leader are as wanted, and returns that node.
func (r *Cluster) AwaitLive(queue, what string, ok func(status.Live) bool) (leader int) {
	r.T.Helper()
	r.Until(queue+": "+what, func() bool {
		leader = slices.IndexFunc(r.Nodes, func(n *broker.Node) bool {
			return n != nil && slices.ContainsFunc(n.Local().Groups, func(g status.Group) bool {
				return g.Queue == queue && g.Live != nil && ok(*g.Live)
			})
		})
		return leader >= 0
	})
	return leader
}

func GetFrom[T any](c *inprocess.Cluster, node int, path string) (v T) {
	c.T.Helper()
	res, err := c.Admin(node).Do(c.Ctx, adminclient.Request{Method: http.MethodGet, Path: path})
	c.Check(err)
	c.Check(json.Unmarshal(res.Body, &v))
	return v
}

// RefusedAs reports whether the admin API has refused a request with that HTTP status.
func RefusedAs(err error, status int) bool {
	e, ok := errors.AsType[*adminclient.Error](err)
	return ok && e.Status == status
}

func HasLinkDown(n *broker.Node) bool {
	return slices.ContainsFunc(LinksOf(n), func(s peer.Stats) bool { return !s.Up })
}

// ScrapeAll returns the metrics of all nodes, with those of each queue.
func ScrapeAll(c *inprocess.Cluster) (text string) {
	for node := range c.Nodes {
		for _, path := range []string{"/metrics", "/metrics/queues"} {
			res, err := c.Admin(node).Do(c.Ctx, adminclient.Request{Method: http.MethodGet, Path: path})
			c.Check(err)
			text += string(res.Body)
		}
	}
	return text
}

// WantNotices checks that the status, the conditions, the console's overview and the metrics have a queue's notices.
// reasons are separated by spaces. text is a part of one message.
func WantNotices(c *inprocess.Cluster, queue, reasons, text string) {
	c.T.Helper()
	s, metrics := GetFrom[status.ClusterStatus](c, 0, "/v1/cluster"), ScrapeAll(c)
	list := slices.DeleteFunc(s.Notices, func(n status.Notice) bool { return n.Object != status.QueueGroup(queue) })
	q, err := c.Admin(0).Queue(c.Ctx, queue)
	c.Check(err)
	rows := GetFrom[status.Overview](c, 0, "/v1/overview").Queues
	row := rows[slices.IndexFunc(rows, func(r status.QueueRow) bool { return r.Name == queue })]
	want := strings.Fields(reasons)
	if !s.Healthy || !strings.Contains(fmt.Sprint(list), text) || (row.Notices != nil) != (len(want) > 0) ||
		!slices.EqualFunc(list, want, func(n status.Notice, r string) bool { return n.Reason == r }) ||
		!slices.EqualFunc(q.Status.Conditions, want, func(x control.Condition, r string) bool { return x.Reason == r }) {
		c.T.Errorf("%s: want %q with %q; healthy is %t\nnotices %v\nconditions %v\nrow %+v", queue, reasons, text,
			s.Healthy, list, q.Status.Conditions, row)
	}
	for _, reason := range want {
		for _, family := range []string{"weida_notice", "weida_queue_notice"} {
			if line := fmt.Sprintf("%s{queue=%q,reason=%q} 1\n", family, queue, reason); !strings.Contains(metrics, line) {
				c.T.Errorf("no node has %s", line)
			}
		}
	}
	troubled := strings.Contains(metrics, fmt.Sprintf("weida_queue_troubled{queue=%q} 1\n", queue))
	if troubled != slices.Contains(want, status.ReasonFull) {
		c.T.Errorf("%s: weida_queue_troubled is %t", queue, troubled)
	}
}

// Leads is the index of the node that leads a queue.
func (r *Cluster) Leads(queue string) (at int) {
	r.T.Helper()
	r.Until("somebody leads", func() bool {
		at = slices.IndexFunc(r.Nodes, func(n *broker.Node) bool {
			return n != nil && roleOf(n, queue) == status.RoleLeader
		})
		return at >= 0
	})
	return at
}

func roleOf(n *broker.Node, queue string) status.Role {
	for _, g := range n.Local().Groups {
		if g.Queue == queue {
			return g.Role
		}
	}
	return ""
}

// Serving waits until a node serves a queue, and returns its replica.
func (r *Cluster) Serving(name string) (q *engine.Queue) {
	r.T.Helper()
	r.Until("a node serves "+name, func() bool {
		return slices.ContainsFunc(r.Nodes, func(n *broker.Node) bool {
			if n == nil {
				return false
			}
			q = ReplicaOf(n, name)
			return q != nil && q.Leadership().Local != nil
		})
	})
	return q
}

func (r *Cluster) AwaitVoters(n int) {
	r.T.Helper()
	r.AwaitStatus(0, "the voters", func(s status.ClusterStatus) bool {
		return s.Healthy && len(s.Nodes) == n &&
			!slices.ContainsFunc(s.Nodes, func(m status.Member) bool { return !m.Status.Voter })
	})
}
