//go:build full

package main

import (
	"slices"
	"strings"
	"testing"

	"weida/fuzz/internal/ledger"
)

// jobRun is the records of a run in which one job has taken each path.
type jobRun struct {
	ledger jobLedger
	queues map[string]jobQueueState
}

func newJobRun() *jobRun {
	r := &jobRun{queues: make(map[string]jobQueueState)}
	for _, path := range jobPaths {
		id := r.add(path, jobFacts{confirmed: true, delivered: true})
		for _, end := range path.ends {
			r.ledger.Update(id, func(j *job) { j.State.settled[end.queue] = end.fate })
			r.count(id, end.queue, end.fate, 1)
		}
	}
	b := jobBatch{dropped: 1, stopped: 1}
	for _, j := range []jobFacts{{confirmed: true}, {confirmed: true, returned: true}, {nacked: true, returned: true}} {
		b.ids = append(b.ids, r.add(changingPath, j))
	}
	r.ledger.addBatch(b)
	return r
}

// jobFacts are what the publisher and the workers of a job have seen.
type jobFacts struct{ confirmed, nacked, returned, delivered bool }

func (r *jobRun) add(path *jobPath, facts jobFacts) int {
	id := r.ledger.add(path)
	r.ledger.Update(id, func(j *job) {
		j.Confirmed = facts.confirmed
		j.State.nacked = facts.nacked
		j.State.returned = facts.returned
		if facts.delivered {
			j.Deliveries[path.queue] = make([]ledger.Delivery, 1)
		}
	})
	return id
}

// count adds a job's copy to a queue, or with -1 removes it.
func (r *jobRun) count(id int, queue string, f fate, n int) {
	q := r.queues[queue]
	counter := map[fate]*uint64{
		handled: &q.live.Accepted, stored: &q.live.Ready, rejected: &q.live.Rejected, expired: &q.live.Expired,
		exhausted: &q.live.Exhausted,
	}[f]
	*counter = uint64(int(*counter) + n)
	if f == stored && n > 0 {
		q.ids = append(q.ids, id)
	} else if f == stored {
		q.ids = slices.DeleteFunc(q.ids, func(held int) bool { return held == id })
	}
	r.queues[queue] = q
}

func TestJobLedgerAccountsForEveryJob(t *testing.T) {
	plain, traced := publishedPaths[0], slices.Index(jobPaths, tracePath)
	limited := jobPaths[slices.IndexFunc(jobPaths, func(p *jobPath) bool { return p.queue == limitedQueue })]
	for name, c := range map[string]struct {
		change func(*jobRun)
		want   string // a part of the first violation; empty for none
	}{
		"all is well":          {func(*jobRun) {}, ""},
		"unanswered and gone":  {func(r *jobRun) { r.add(plain, jobFacts{}) }, ""},
		"confirmed and gone":   {func(r *jobRun) { r.add(plain, jobFacts{confirmed: true}) }, "is lost"},
		"delivered, then gone": {func(r *jobRun) { r.add(plain, jobFacts{delivered: true}) }, "is lost"},
		"its binding stopped":  {func(r *jobRun) { r.add(plain, jobFacts{nacked: true, returned: true}) }, "was returned"},
		"handled twice":        {func(r *jobRun) { r.count(0, plainLoop, handled, 1) }, "counts 2 messages as handled"},
		"a copy is missing":    {func(r *jobRun) { r.count(traced, keptQueue, stored, -1) }, "is stored 0 times"},
		"a copy is double":     {func(r *jobRun) { r.count(traced, keptQueue, stored, 1) }, "is stored 2 times"},
		"a queue was unbound":  {func(r *jobRun) { r.count(traced, changingQueue, stored, -1) }, ""},
		"double after a bind":  {func(r *jobRun) { r.count(traced, changingQueue, stored, 1) }, "is stored 2 times"},
		"in a foreign queue":   {func(r *jobRun) { r.count(0, keptQueue, stored, 1) }, "counts 3 messages as stored"},
		"an uncounted expiry":  {func(r *jobRun) { r.count(0, expiringQueue, expired, -1) }, "counts 1 messages as dropped"},
		"an uncounted reject":  {func(r *jobRun) { r.count(0, rejectingQueue, rejected, -1) }, "counts 0 messages"},
		"a drop without cause": {func(r *jobRun) { r.count(0, workQueue, rejected, 1) }, "but 0 jobs must"},
		"exhausted unseen":     {func(r *jobRun) { r.count(r.add(limited, jobFacts{}), limitedQueue, exhausted, 1) }, ""},
		"an uncounted limit":   {func(r *jobRun) { r.add(limited, jobFacts{confirmed: true}) }, "but 2 jobs must"},
		"an uncounted drop":    {func(r *jobRun) { r.ledger.batches[0].dropped = 0 }, "counts 0 drops"},
		"an uncounted nack":    {func(r *jobRun) { r.ledger.batches[0].stopped = 0 }, "met a stopped binding"},
		"no counter was read":  {func(r *jobRun) { r.ledger.batches = nil }, `no job took the path "unroutable, dropped`},
		"a path without a job": {func(r *jobRun) {
			r.ledger.Update(0, func(j *job) { *j = job{State: jobState{path: plain}} })
			r.count(0, workQueue, handled, -1)
		}, `no job took the path "handled at once"`},
	} {
		r := newJobRun()
		c.change(r)
		got := r.ledger.check(r.queues).violations
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) == 0 || !strings.Contains(got[0], c.want)) {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}
