package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"

	"weida/broker/admin"
	"weida/fuzz/internal/history"
	"weida/fuzz/internal/process"
)

// QueuePath returns the admin API path of a queue.
func QueuePath(name string) string { return "/v1/queues/" + url.PathEscape(name) }

// Ask sends a request to the node's admin API. A refusal is a Reply, not an error.
func (x *Node) Ask(ctx context.Context, method, path string, body any) (process.Reply, error) {
	if x.http != nil {
		return process.AskBy(ctx, x.http, x.Admin, method, path, body)
	}
	return process.Ask(ctx, x.Admin, method, path, body)
}

// read gets a document and decodes it.
func (x *Node) read(ctx context.Context, path string, into any) error {
	a, err := x.Ask(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	if a.Status >= http.StatusBadRequest {
		return fmt.Errorf("%v: %s", a.Code, a.Message)
	}
	return json.Unmarshal(a.Body, into)
}

// Queue returns the node's view of a queue. It fails if there is no such queue.
func (x *Node) Queue(ctx context.Context, name string) (q admin.Queue, err error) {
	return q, x.read(ctx, QueuePath(name), &q)
}

// Status returns the cluster status as this node collects it.
func (x *Node) Status(ctx context.Context) (s admin.ClusterStatus, err error) {
	return s, x.read(ctx, "/v1/cluster", &s)
}

// DataLosses converts a queue's latest data-loss events for a history.
func DataLosses(id history.Queue, l *admin.Live) (list []*history.DataLoss) {
	if l.DataLoss != nil {
		for _, e := range l.DataLoss.Events {
			list = append(list, &history.DataLoss{Queue: id, From: e.FromOffset, Term: e.Term})
		}
	}
	return list
}

// Counters converts a queue's live counters for a history.Audit.
func Counters(l *admin.Live) *history.Counters {
	return &history.Counters{
		In: l.In, Ready: l.Ready, Unsettled: l.Unsettled, Accepted: l.Accepted, Rejected: l.Rejected, Purged: l.Purged,
		Released: l.Released, Delayed: l.Delayed, Dead: l.Dead, DeadLettered: l.DeadLettered, Redriven: l.Redriven,
		Expired: l.Expired, Exhausted: l.Exhausted, TimedOut: l.TimedOut,
	}
}
