package verify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"weida/broker/api/wording"
	"weida/broker/wire"
	"weida/internal/lists"
	"weida/workload/checker"
	"weida/workload/verdict"
)

// Report says what a run has proved.
type Report struct {
	Verdict     verdict.Verdict `json:"verdict"`
	Faults      []Fault         `json:"faults"`
	Levels      []Level         `json:"levels"`
	Unconfirmed Unconfirmed     `json:"unconfirmed"`
	Forgetful   []Forgetful     `json:"lostFlushed"`
	Failures    []string        `json:"failures"`  // the first broken guarantees
	Unchecked   []string        `json:"unchecked"` // why the run is incomplete
	// NotCut names the nodes that never lost power while they confirmed flushes.
	NotCut []string `json:"flushesNotTested"`
	// NoPools says why the run had no queue in a pool.
	NoPools string `json:"poolsNotTested,omitempty"`
	// Kept is the prefix of the run's queues, if they still exist.
	Kept string `json:"keptQueues,omitempty"`

	final  bool   // no later audit could change the verdict
	advice string // about the kept queues
}

// Level counts the messages that were confirmed with one level of evidence.
type Level struct {
	Level     string `json:"level"`
	Confirmed int    `json:"confirmed"`
	// LostAllowed and RepeatedAllowed count those of Lost and Repeated that the guarantees permit.
	Lost            int `json:"lost"`
	LostAllowed     int `json:"lostAllowed"`
	Repeated        int `json:"repeated"`
	RepeatedAllowed int `json:"repeatedAllowed"`
	Damaged         int `json:"damaged"`
}

// Unconfirmed counts the messages that got no evidence, so nothing was promised for them.
type Unconfirmed struct {
	Count int       `json:"count"`
	Code  wire.Code `json:"code,omitempty"` // the most frequent among those that are not Unanswered
	// Unanswered counts those of them that still waited when the load ended.
	Unanswered int `json:"unanswered,omitempty"`
}

// Forgetful is a node that has returned without something that it had flushed.
type Forgetful struct {
	Node string `json:"node"`
	What string `json:"what"`
}

func (l *Level) count(o checker.Outcome) {
	add := func(count *int, applies bool) {
		if applies {
			*count++
		}
	}
	l.Confirmed++
	add(&l.Lost, o.Lost)
	add(&l.LostAllowed, o.Lost && o.LossAllowed)
	add(&l.Repeated, o.Repeated)
	add(&l.RepeatedAllowed, o.Repeated && o.RepeatAllowed)
	add(&l.Damaged, o.Damaged)
}

// withQueues notes that the queues are kept. r may be nil.
func (r *Report) withQueues(p *plan, o Options) *Report {
	if r == nil {
		return nil
	}
	r.Kept = p.Prefix
	r.advice = fmt.Sprintf("`%s verify --clean` removes them", wording.Self())
	if !r.final {
		r.advice = fmt.Sprintf("`%s` tries again, and %s", checkCommand(o), r.advice)
	}
	return r
}

// linesMax limits the failures and the other reasons in the text.
const linesMax = 3

// Text returns the report for people.
func (r *Report) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "faults seen: %s\n\n", r.faultList())
	table := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "level\tconfirmed\tlost\trepeated\tdamaged")
	for _, l := range r.Levels {
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%d\n", l.Level, l.Confirmed, withAllowed(l.Lost, l.LostAllowed),
			withAllowed(l.Repeated, l.RepeatedAllowed), l.Damaged)
	}
	_ = table.Flush() // a strings.Builder cannot fail
	b.WriteString("\n")
	if n := r.Unconfirmed.Unanswered; n > 0 {
		fmt.Fprintf(&b, "%s had no answer yet when the load ended; the record does not tell why.\n",
			wording.Amount(uint64(n), "message"))
	}
	if u := r.Unconfirmed; u.Count > u.Unanswered {
		fmt.Fprintf(&b, "%s got no confirm; the most frequent cause is %v [E%[2]d].\n",
			wording.Amount(uint64(u.Count-u.Unanswered), "message"), u.Code)
	}
	for _, f := range r.Forgetful {
		fmt.Fprintf(&b, "node %s has returned without data that it had flushed: %s\n", f.Node, f.What)
	}
	writeFirst(&b, "failed", r.Failures)
	writeFirst(&b, "not checked", r.Unchecked)
	switch cuts := slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.Kind == PowerCut }); {
	case len(r.Forgetful) > 0:
		b.WriteString("A disk that ignores flushes does that; check its write cache, and that of a virtual machine's host.\n")
	case !cuts && slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.Kind == PossibleCut }):
		b.WriteString("No power cut is certain, so flushes were not tested; wait for `seen:` before the next fault.\n")
	case !cuts:
		b.WriteString("No node lost power, so flushes were not tested.\n")
	case len(r.NotCut) > 0:
		fmt.Fprintf(&b, "Flushes were not tested on %s, which lost no power under load.\n", wording.Join(r.NotCut, "and"))
	}
	if r.NoPools != "" {
		fmt.Fprintf(&b, "Pools were not tested: %s.\n", r.NoPools)
	}
	if r.Kept != "" {
		fmt.Fprintf(&b, "The queues %s* are kept; %s.\n", r.Kept, r.advice)
	}
	return wording.Visible(b.String() + r.Verdict.Line())
}

// faultList counts the faults of each kind, and names their nodes.
func (r *Report) faultList() string {
	var parts []string
	for _, kind := range faultKinds {
		faults := lists.Filter(r.Faults, func(f Fault) bool { return f.Kind == kind })
		nodes := slices.Compact(slices.Sorted(slices.Values(lists.Map(faults, func(f Fault) string { return f.Node }))))
		if len(faults) > 0 {
			parts = append(parts, fmt.Sprintf("%s (%s)", wording.Amount(uint64(len(faults)), string(kind)),
				strings.Join(nodes, ", ")))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

func withAllowed(all, allowed int) string {
	switch {
	case allowed == 0:
		return fmt.Sprint(all)
	case allowed == all:
		return fmt.Sprintf("%d (allowed)", all)
	}
	return fmt.Sprintf("%d (%d allowed)", all, allowed)
}

func writeFirst(b *strings.Builder, label string, lines []string) {
	for _, line := range lines[:min(len(lines), linesMax)] {
		fmt.Fprintf(b, "%s: %s\n", label, line)
	}
	if len(lines) > linesMax {
		fmt.Fprintf(b, "%s: more of this, which -o json lists\n", label)
	}
}
