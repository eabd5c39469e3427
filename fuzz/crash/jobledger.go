package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"

	"weida/broker/api/status"
	"weida/fuzz/internal/ledger"
	"weida/internal/lists"
)

// jobLedger has the jobs with their paths, and accounts for every job.
//
//   - A job that was confirmed, or seen anywhere, reaches each of its ends with its body and headers. The workers'
//     records show that, and a peek at the queues that keep their messages.
//   - No queue gets a copy twice, and no other copy is dropped. Each queue's counts of accepted, present, rejected,
//     expired and exhausted messages equal those of the jobs. These counts are replicated, so they outlast a kill.
//   - No rotation stops a binding. So no mandatory job is returned, and no other is missing.
//   - A node counts the jobs that it drops as unroutable, or nacks for a stopped or an old binding. The test reads
//     weida_amqp_unroutable_dropped_total, weida_routed_stopped_total and weida_routed_outdated_total before and after
//     every two jobs.
//   - Each path is taken. The report has the number of jobs for each.
//
// These metrics restart with their process. A reading therefore counts only if the publisher's connection outlives it.
// Unroutable jobs without such a reading have their own row in the report, and are not checked. A job without an answer
// may use up its attempts before any worker sees it, so the count of exhausted messages may include such jobs.
type jobLedger struct {
	ledger.Ledger[jobState]

	mu      sync.Mutex
	batches []jobBatch // guarded by mu
}

type jobState struct {
	path             *jobPath
	nacked, returned bool
	settled          map[string]fate // by queue; a worker has sent the settle that ends it there
}

type job = ledger.Message[jobState]

// jobBatch is the jobs with changingKey that one process has answered between two readings of its counters.
type jobBatch struct {
	ids              []int
	dropped, stopped int // what its counters of unroutable messages and of stopped bindings have gained
	outdated         int // the same for the refusals of a node whose bindings may be old
}

// jobQueueState is a queue after the drain. Its counters are replicated, so they outlast the nodes' processes.
type jobQueueState struct {
	live status.Live
	ids  []int // of the jobs that it holds
}

// add records a new job, and returns its id.
func (l *jobLedger) add(path *jobPath) int {
	return l.Add(jobState{path: path, settled: make(map[string]fate)})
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
	nackedStopped      = "nacked for a stopped or old binding and counted"
	// droppedUnread is the only outcome that a run need not have.
	droppedUnread = "unroutable; the connection ended before the counter was read"
)

var unroutedOutcomes = []string{droppedUnroutable, returnedUnroutable, nackedStopped}

// unrouted returns the outcome of a job with changingKey that was not delivered, or "" if that is not known.
func unrouted(j *job) string {
	switch {
	case j.State.path != changingPath || j.Delivered() > 0:
		return ""
	case j.Confirmed && j.State.returned:
		return returnedUnroutable
	case j.Confirmed:
		return droppedUnroutable
	case j.State.nacked && j.State.returned:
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
	report := jobReport{taken: make(map[string]int), copies: make(map[fate]int)}
	report.sent, report.confirmed = l.Totals()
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
	for j := range l.All() {
		switch {
		case j.State.returned && (j.State.path != changingPath || j.Delivered() > 0):
			report.violate("job %d (%s) was returned, although its binding has to route it", j.Number, j.State.path.name)
		case unrouted(j) != "": // checkUnrouted accounts for it
		case j.Confirmed || j.Delivered() > 0 || held[j.Number] != nil:
			report.checkEnds(j, held[j.Number], due)
		case j.State.path.ends[0].fate == exhausted: // it can use up its attempts on the way to workers that die
			possible[j.State.path.ends[0]]++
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
func (r *jobReport) checkEnds(j *job, held map[string]int, due map[jobEnd]int) {
	before := len(r.violations)
	for _, end := range j.State.path.ends {
		switch copies := held[end.queue]; {
		case end.optional && copies == 0:
			continue
		case end.fate == stored && copies != 1:
			r.violate("job %d (%s) is stored %d times in queue %s", j.Number, j.State.path.name, copies, end.queue)
		case (end.fate == handled || end.fate == rejected) && j.State.settled[end.queue] != end.fate:
			r.violate("job %d (%s) is lost: it was not %s in queue %s", j.Number, j.State.path.name, end.fate, end.queue)
		}
		due[jobEnd{queue: end.queue, fate: end.fate}]++
		r.copies[end.fate]++
	}
	if len(r.violations) == before {
		r.taken[j.State.path.name]++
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
	l.mu.Lock()
	defer l.mu.Unlock()
	read := make(map[int]bool)
	for _, b := range l.batches {
		outcomes := make(map[string]int)
		for _, id := range b.ids {
			l.Update(id, func(j *job) { outcomes[unrouted(j)]++ })
			read[id] = true
		}
		if n := outcomes[droppedUnroutable]; n > b.dropped {
			r.violate("%d of the jobs %v were confirmed and are gone, but their node counts %d drops", n, b.ids, b.dropped)
		}
		if n := outcomes[nackedStopped]; n > b.stopped+b.outdated {
			r.violate("%d of the jobs %v met a stopped binding or old bindings, but their node counts %d and %d",
				n, b.ids, b.stopped, b.outdated)
		}
	}
	for j := range l.All() {
		switch outcome := unrouted(j); {
		case outcome == returnedUnroutable || (outcome != "" && read[j.Number]):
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
