// Package traffic has the AMQP 0-9-1 clients of ordinary applications. They use amqp091-go, and run against any broker.
//
// Each client has a connection of its own. The connections go to the nodes in turn, so most are forwarded to a leader.
// Durable queues are quorum queues, messages are persistent, and the size of each body is drawn from a range.
package traffic

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A Workload is one kind of traffic.
type Workload struct {
	Name string
	run  func(*session) error
}

// Figure is one result of a workload.
type Figure struct {
	Name  string
	Value float64
	Unit  string
}

// sizes is a range of body sizes, in bytes.
type sizes struct{ min, max int }

var (
	small  = sizes{60, 450}
	medium = sizes{200, 1800}
)

// Workloads are all workloads, in the order in which they run.
var Workloads = []Workload{
	{"confirm-each", func(s *session) error { return s.publishers(1, small) }},
	{"publishers-500", func(s *session) error { return s.publishers(500, small) }},
	{"bodies-100KB", func(s *session) error { return s.publishers(16, sizes{75_000, 125_000}) }},
	{"prefetch-1", func(s *session) error { return s.drain(3000, 1, 1, small) }},
	{"workers-50", func(s *session) error { return s.drain(30_000, 50, 1, small) }},
	{"backlog", func(s *session) error { return s.drain(200_000, 3, 300, medium) }},
	{"steady", (*session).steady},
	{"rpc", func(s *session) error { return s.calls(false) }},
	{"rpc-new-queue", func(s *session) error { return s.calls(true) }},
}

// timeout ends a workload that makes no progress.
const timeout = 3 * time.Minute

// Run runs a workload against the nodes at the URLs, and deletes its queues. scale multiplies its duration, its number
// of messages and its number of clients; the full size is 1.
func (w Workload) Run(ctx context.Context, urls []string, scale float64) ([]Figure, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := newSession(ctx, w.Name, urls, scale)
	err := s.finish(w.run(s))
	if err := errors.Join(err, s.deleteQueues()); err != nil {
		return nil, fmt.Errorf("%s: %w", w.Name, err)
	}
	return s.figures, nil
}
