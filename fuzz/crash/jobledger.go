package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"

	"weida/internal/admin/status"
	"weida/internal/lists"
)

// jobLedger records what the publishers and workers of jobs have seen, and accounts for every job. No job is published
// twice, so any duplicate is the cluster's.
type jobLedger struct {
	mu      sync.Mutex
	jobs    []*job     // guarded by mu; by id
	batches []jobBatch // guarded by mu
}

type job struct {
	path                        *jobPath
	confirmed, nacked, returned bool
	delivered                   bool
	settled                     map[string]fate // by queue; a worker has sent the settle that ends it there
}

// jobBatch is the jobs with changingKey that one process has answered between two readings of its counters.
type jobBatch struct {
	ids              []int
	dropped, stopped int // what its counters of unroutable messages and of stopped bindings have gained
}

// jobQueueState is a queue after the drain. Its counters are replicated, so they outlast the nodes' processes.
type jobQueueState struct {
	live status.Live
	ids  []int // of the jobs that it holds
}

// add records a new job, and returns its id.
func (l *jobLedger) add(path *jobPath) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.jobs = append(l.jobs, &job{path: path, settled: make(map[string]fate)})
	return len(l.jobs) - 1
}

// find returns the id and the path of the job with a message id.
func (l *jobLedger) find(messageID string) (int, *jobPath, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id, err := strconv.Atoi(messageID)
	if err != nil || id < 0 || id >= len(l.jobs) {
		return 0, nil, fmt.Errorf("no job with the id %q was sent", messageID)
	}
	return id, l.jobs[id].path, nil
}

// update calls change with the record of a job.
func (l *jobLedger) update(id int, change func(*job)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(l.jobs[id])
}

func (l *jobLedger) addBatch(b jobBatch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batches = append(l.batches, b)
}

// The outcomes of the jobs with changingKey that reach no queue.
const (
	droppedUnroutable  = "unroutable, dropped and counted"
	returnedUnroutable = "unroutable, returned"
	nackedStopped      = "nacked by a stopped binding and counted"
	// droppedUnread is the only outcome that a run need not have.
	droppedUnread = "unroutable; the connection ended before the counter was read"
)

var unroutedOutcomes = []string{droppedUnroutable, returnedUnroutable, nackedStopped}

// unrouted returns the outcome of a job with changingKey that was not delivered, or "" if that is not known.
func (j *job) unrouted() string {
	switch {
	case j.path != changingPath || j.delivered:
		return ""
	case j.confirmed && j.returned:
		return returnedUnroutable
	case j.confirmed:
		return droppedUnroutable
	case j.nacked && j.returned:
		return nackedStopped
	}
	return ""
}

// jobReport is the result of a jobLedger's check.
type jobReport struct {
	sent, confirmed int
	taken           map[string]int // jobs, by the name of their path or by their unrouted outcome
	copies          map[fate]int
	rotations       int
	violations      []string
}

func (r *jobReport) violate(format string, args ...any) {
	r.violations = append(r.violations, fmt.Sprintf(format, args...))
}

// check accounts for all jobs. No job may be on its way between the queues.
func (l *jobLedger) check(queues map[string]jobQueueState) jobReport {
	l.mu.Lock()
	defer l.mu.Unlock()
	report := jobReport{sent: len(l.jobs), taken: make(map[string]int), copies: make(map[fate]int)}
	held := make(map[int]map[string]int) // copies, by job and queue
	for name, q := range queues {
		for _, id := range q.ids {
			if held[id] == nil {
				held[id] = make(map[string]int)
			}
			held[id][name]++
		}
	}
	due := make(map[jobEnd]int)      // the copies that must have ended so
	possible := make(map[jobEnd]int) // further ones that nobody would have seen
	for id, j := range l.jobs {
		if j.confirmed {
			report.confirmed++
		}
		switch {
		case j.returned && (j.path != changingPath || j.delivered):
			report.violate("job %d (%s) was returned, although its binding has to route it", id, j.path.name)
		case j.unrouted() != "": // checkUnrouted accounts for it
		case j.confirmed || j.delivered || held[id] != nil:
			report.checkEnds(id, j, held[id], due)
		case j.path.ends[0].fate == exhausted: // it can use up its attempts on the way to workers that die
			possible[j.path.ends[0]]++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		report.checkCounters(name, queues[name].live, due, possible)
	}
	l.checkUnrouted(&report)
	for _, name := range requiredPaths() {
		if report.taken[name] == 0 {
			report.violate("no job took the path %q", name)
		}
	}
	return report
}

func requiredPaths() []string {
	names := lists.Map(jobPaths, func(path *jobPath) string { return path.name })
	return append(names, unroutedOutcomes...)
}

// checkEnds checks a job that has entered its first queue, and adds its copies to due.
func (r *jobReport) checkEnds(id int, j *job, held map[string]int, due map[jobEnd]int) {
	before := len(r.violations)
	for _, end := range j.path.ends {
		switch copies := held[end.queue]; {
		case end.optional && copies == 0:
			continue
		case end.fate == stored && copies != 1:
			r.violate("job %d (%s) is stored %d times in queue %s", id, j.path.name, copies, end.queue)
		case (end.fate == handled || end.fate == rejected) && j.settled[end.queue] != end.fate:
			r.violate("job %d (%s) is lost: it was not %s in queue %s", id, j.path.name, end.fate, end.queue)
		}
		due[jobEnd{queue: end.queue, fate: end.fate}]++
		r.copies[end.fate]++
	}
	if len(r.violations) == before {
		r.taken[j.path.name]++
	}
}

// checkCounters compares a queue's counters with the jobs. That finds a copy too many or too few also where the copies
// are gone.
func (r *jobReport) checkCounters(queue string, live status.Live, due, possible map[jobEnd]int) {
	counted := map[fate]uint64{
		handled: live.Accepted, stored: live.Present(), rejected: live.Rejected, expired: live.Expired,
		exhausted: live.Exhausted,
	}
	for _, f := range fates {
		end := jobEnd{queue: queue, fate: f}
		if n := int(counted[f]); n < due[end] || n > due[end]+possible[end] {
			r.violate("queue %s counts %d messages as %s, but %d jobs must have ended so", queue, n, f, due[end])
		}
	}
}

// checkUnrouted compares the jobs that reached no queue with the counters of the process that answered them.
func (l *jobLedger) checkUnrouted(r *jobReport) {
	read := make(map[int]bool)
	for _, b := range l.batches {
		outcomes := make(map[string]int)
		for _, id := range b.ids {
			outcomes[l.jobs[id].unrouted()]++
			read[id] = true
		}
		if n := outcomes[droppedUnroutable]; n > b.dropped {
			r.violate("%d of the jobs %v were confirmed and are gone, but their node counts %d drops", n, b.ids, b.dropped)
		}
		if n := outcomes[nackedStopped]; n > b.stopped {
			r.violate("%d of the jobs %v met a stopped binding, but their node counts %d", n, b.ids, b.stopped)
		}
	}
	for id, j := range l.jobs {
		switch outcome := j.unrouted(); {
		case outcome == returnedUnroutable || outcome != "" && read[id]:
			r.taken[outcome]++
		case outcome == droppedUnroutable:
			r.taken[droppedUnread]++
		}
	}
}

// table shows how many jobs took each path.
func (r *jobReport) table() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "jobs sent, confirmed\t%d, %d\n", r.sent, r.confirmed)
	fmt.Fprintf(w, "rotations of their client\t%d\n", r.rotations)
	for _, name := range append(requiredPaths(), droppedUnread) {
		fmt.Fprintf(w, "path: %s\t%d\n", name, r.taken[name])
	}
	for _, f := range fates {
		fmt.Fprintf(w, "copies %s\t%d\n", f, r.copies[f])
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return b.String()
}
