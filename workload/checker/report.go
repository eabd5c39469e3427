package checker

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Report is the result of checking a history.
type Report struct {
	Counted  Counted
	Rules    map[Rule]Tally
	Safety   []Violation // the first violationsMax of each rule except Liveness
	Liveness []Violation
	Lost     []Losses
	// Unjudged describes what the history could not decide. These checks did not pass; they were not made.
	Unjudged []string
}

// Violation is one breach of a rule, with the events that show it.
type Violation struct {
	Rule   Rule
	What   string
	Events []Line   // if the history was checked live
	Places []Source // if it was read from files
}

func (v *Violation) Error() string { return fmt.Sprintf("%s: %s", v.Rule, v.What) }

// Tally counts how often a rule was checked and how often it was violated.
type Tally struct{ Judged, Broken int }

// Counted summarizes the events of a history.
type Counted struct {
	Events            int
	First, Last       Time
	Published, Resent int // sends, and how many of them repeated a message
	Repeats           int // answers that recognized an idempotency key
	// Confirmed, Below, Refused and Unknown count sends by outcome.
	Confirmed, Below, Refused, Unknown int
	// Written and Flushed count committed sends by persistence. Uncommitted counts those that were only accepted.
	Written, Flushed, Uncommitted int
	OverLimit                     int // sends refused because the queue was full or the message too large
	AcrossRestart                 int // sends that were confirmed after a node had restarted
	Found                         int // messages that a queue showed although their outcome was unknown
	Undone                        int // confirmed messages that a fault took from their offset
	DataLosses                    int // data-loss events
	Delivered, Redelivered        int
	// Settled counts confirmed settles, the sum of Accepted, Released and Rejected.
	Settled, Accepted, Released, Rejected, SettlesUnknown int
	Purges, Purged                                        int
	Changes, ChangesRefused, Created, Deleted             int
	Audits, Audited, Dumps, Entries                       int
	Faults                                                map[FaultKind]int

	// Routed counts the messages to an exchange. The counts above have each copy that an answer names.
	Routed            int
	Partial, Doubtful Retried // those messages that ended as partial or as indeterminate
	Binds             int     // changes of bindings that every node has applied
}

// Retried counts the messages that needed a retry, and those that a retry has completed.
type Retried struct{ Messages, Completed int }

// Part says where lost messages lie among a producer's surviving ones, which points at the cause.
type Part string

// The parts.
const (
	Prefix Part = "prefix" // before all survivors: the start of a log was trimmed or replaced
	Middle Part = "middle" // between survivors
	Suffix Part = "suffix" // after all survivors: the end of a log was cut off
	Whole  Part = "whole"  // there are no survivors
)

// Losses counts the lost messages of one producer in one queue.
type Losses struct {
	Queue    Queue
	Producer string // its id, or its stream if it has none
	Parts    map[Part]int
	Allowed  int // how many of the losses the evidence and the faults permit
}

// OK reports whether no rule was violated.
func (r *Report) OK() bool { return len(r.Safety) == 0 && len(r.Liveness) == 0 }

// Table formats the report without its violations.
func (r *Report) Table() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	row := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	n := &r.Counted
	row("events, duration\t%d, %v", n.Events, (n.Last - n.First).duration())
	row("published: confirmed, below request\t%d: %d, %d", n.Published, n.Confirmed, n.Below)
	row("refused, indeterminate\t%d, %d", n.Refused, n.Unknown)
	if n.Routed > 0 {
		row("messages to an exchange, changes of bindings\t%d, %d", n.Routed, n.Binds)
		row("of these partial, completed by a retry\t%d, %d", n.Partial.Messages, n.Partial.Completed)
		row("of these indeterminate, completed by a retry\t%d, %d", n.Doubtful.Messages, n.Doubtful.Completed)
	}
	row("delivered, redelivered, settled\t%d, %d, %d", n.Delivered, n.Redelivered, n.Settled)
	row("queue audits, disk dumps, log entries\t%d, %d, %d", n.Audits, n.Dumps, n.Entries)
	row("faults\t%s", r.faults())
	if n.DataLosses > 0 {
		row("data-loss events, confirmed messages undone\t%d, %d", n.DataLosses, n.Undone)
	}
	row("\t")
	row("rule\tchecks\tviolations\t")
	for _, x := range rules {
		switch t := r.Rules[x.Rule]; {
		case t.Broken > 0:
			row("%s  %s\t%d\tBROKEN %d\t", x.Rule, x.summary, t.Judged, t.Broken)
		case t.Judged > 0:
			row("%s  %s\t%d\t0\t", x.Rule, x.summary, t.Judged)
		case !x.optional:
			row("%s  %s\t0\tnot checked\t", x.Rule, x.summary)
		}
	}
	_ = w.Flush() // a strings.Builder cannot fail
	for _, l := range r.Lost {
		var parts []string
		for _, p := range []Part{Whole, Prefix, Middle, Suffix} {
			if n := l.Parts[p]; n > 0 {
				parts = append(parts, fmt.Sprintf("%s %d", p, n))
			}
		}
		fmt.Fprintf(&b, "lost from queue %s (uid %d), %s: %s; the evidence and the faults permit %d of these losses\n",
			l.Queue.Name, l.Queue.UID, l.Producer, strings.Join(parts, ", "), l.Allowed)
	}
	for _, u := range r.Unjudged {
		fmt.Fprintf(&b, "not checked: %s\n", u)
	}
	return b.String()
}

func (t Time) duration() time.Duration { return time.Duration(t).Round(time.Millisecond) }

func (r *Report) faults() string {
	var list []string
	for kind, n := range r.Counted.Faults {
		list = append(list, fmt.Sprintf("%s %d", kind, n))
	}
	if len(list) == 0 {
		return "none"
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// Text formats the violation with its events. files are the files of a stored history, or nil for a live one.
func (v *Violation) Text(files []string) string {
	quoted, err := Quote(files, v.Places)
	if err != nil {
		quoted = append(quoted, err.Error())
	}
	for i := range v.Events {
		quoted = append(quoted, fmt.Sprintf("%.600s", v.Events[i].String()))
	}
	return strings.Join(append([]string{v.Error()}, quoted...), "\n    ") + "\n"
}

// violationsMax bounds the violations kept per rule, because one bug usually causes many.
const violationsMax = 20

// findings collects the report. Every family of rules writes to it.
type findings struct {
	report Report
	line   *Line // the event being checked; nil between events
}

// mark refers to an event: by its position if it was read from a file, and otherwise directly.
type mark struct {
	source Source
	line   *Line
}

func (f *findings) now() Time { return f.line.T }

// here returns the mark of the event being checked.
func (f *findings) here() mark {
	if f.line.Source.File > 0 {
		return mark{source: f.line.Source}
	}
	return mark{line: f.line}
}

// checked counts one check of a rule.
func (f *findings) checked(rule Rule) {
	t := f.report.Rules[rule]
	t.Judged++
	f.report.Rules[rule] = t
}

// violate records a violation. The current event is added to those in shown.
func (f *findings) violate(rule Rule, shown []mark, format string, args ...any) {
	t := f.report.Rules[rule]
	t.Broken++
	if f.report.Rules[rule] = t; t.Broken > violationsMax {
		return
	}
	v := Violation{Rule: rule, What: fmt.Sprintf(format, args...)}
	if f.line != nil {
		shown = append(slices.Clip(shown), f.here())
	}
	for _, m := range shown {
		switch {
		case m.line != nil && !slices.ContainsFunc(v.Events, func(l Line) bool { return l.Event == m.line.Event }):
			v.Events = append(v.Events, *m.line)
		case m.source.File > 0 && !slices.Contains(v.Places, m.source):
			v.Places = append(v.Places, m.source)
		}
	}
	if rule == Liveness {
		f.report.Liveness = append(f.report.Liveness, v)
	} else {
		f.report.Safety = append(f.report.Safety, v)
	}
}

// unchecked records a check that the history does not allow.
func (f *findings) unchecked(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(f.report.Unjudged, text) {
		f.report.Unjudged = append(f.report.Unjudged, text)
	}
}
