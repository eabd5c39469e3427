package verify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"weida/broker/api/wording"
	"weida/broker/wire"
	"weida/internal/lists"
	"weida/workload/checker"
	"weida/workload/verdict"
)

// judgement is step 3.
type judgement struct {
	plan    *plan
	faults  faultFinder
	answers answers
	checker *checker.Checker

	gone                       []string          // queues
	unreadable, refused, taken map[string]remark // by queue; see note; taken leaves out the settles so far

	events  checker.Time      // so far; their order is all that counts, and the clock may have gone back
	sent    map[uint64]uint64 // the last sequence in the record, by uid
	audited map[uint64]bool   // by uid
	cut     bool              // a queue has a message from after the record's end
}

// judge reads a record twice: first for its faults, and then for its events. obstacles say why audits are missing.
func judge(path string, obstacles []string) (*Report, error) {
	j := &judgement{
		checker: checker.New(checker.Options{LinearMax: -1}), sent: make(map[uint64]uint64), audited: make(map[uint64]bool),
		unreadable: make(map[string]remark), refused: make(map[string]remark), taken: make(map[string]remark),
	}
	if _, err := readRecord(path, j.addNote, nil); err != nil {
		return nil, err
	}
	for i, q := range j.plan.Queues {
		ref := uint64(i)
		j.add("plan", &checker.Change{
			Ref: ref, Name: q.Name, Do: checker.Create, Replicas: q.Replicas, Durability: string(q.Durability), Node: q.Node,
		})
		j.add("plan", &checker.Changed{Ref: ref, Fate: checker.Done, UID: q.UID})
	}
	j.answers = newAnswers(j.plan)
	faults := j.faults.events()
	afterPoll := func(n *note) {
		j.answers.loadEnded = j.answers.loadEnded || n.LoadEnd
		if n.Poll == nil {
			return
		}
		j.answers.polls++
		for _, e := range faults[j.answers.polls] {
			j.add("polls", e)
		}
	}
	if _, err := readRecord(path, afterPoll, j.addEvent); err != nil {
		return nil, err
	}
	return j.report(obstacles), nil
}

func (j *judgement) addNote(n *note) {
	switch {
	case n.Plan != nil:
		j.plan = n.Plan
		j.faults.plan = n.Plan
	case n.Poll != nil:
		j.faults.add(n.Poll)
	case n.Gone != "":
		j.gone = append(j.gone, n.Gone)
	case n.Unreadable != nil:
		j.unreadable[n.Unreadable.Queue] = *n.Unreadable
	case n.Refused != nil:
		j.refused[n.Refused.Queue] = *n.Refused
	case n.Taken != nil:
		j.taken[n.Taken.Queue] = *n.Taken
	}
}

func (j *judgement) addEvent(e checker.Event) {
	switch e := e.(type) {
	case *checker.Publish:
		j.sent[e.UID] = e.Seq
	case *checker.Settle:
		if t := j.taken[e.Name]; t.Count > 1 {
			j.taken[e.Name] = remark{Count: t.Count - 1}
		} else {
			delete(j.taken, e.Name)
		}
	case *checker.Deliver:
		delete(j.refused, e.Name)
	case *checker.Audit:
		j.audited[e.UID] = true
		j.cut = j.cut || slices.ContainsFunc(e.Messages, func(s checker.Stored) bool {
			return s.Producer == producerID && s.Seq > j.sent[e.UID]
		})
	}
	j.answers.add(e)
	j.add(Tool, e)
}

// add passes an event to the checker. Its source keeps the checker from holding on to it.
func (j *judgement) add(client string, e checker.Event) {
	j.events++
	source := checker.Source{File: 1, Line: int(j.events)}
	j.checker.Add(&checker.Line{T: j.events, Client: client, Event: e, Source: source})
}

func (j *judgement) report(obstacles []string) *Report {
	r := &Report{
		Faults: append([]Fault{}, j.faults.faults...), Levels: []Level{}, Forgetful: []Forgetful{}, Failures: []string{},
		Unchecked: []string{}, NotCut: []string{}, NoPools: j.plan.NoPools,
	}
	for _, name := range slices.Sorted(maps.Keys(j.faults.nodes)) {
		if !slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.Node == name && j.answers.testsFlushes(f) }) {
			r.NotCut = append(r.NotCut, name)
		}
	}
	if j.cut { // without its last settles and publishes, the record would show losses and messages that nobody sent
		r.Unchecked = append(r.Unchecked, "the queues have messages from after the end of the record, so the record "+
			"was cut, or its own disk has lost flushed data")
		r.Verdict = verdict.Inconclusive
		return r
	}
	r.Unconfirmed = j.answers.unconfirmed()
	j.addViolations(r)
	j.countLevels(r)
	for _, node := range slices.Sorted(maps.Keys(j.faults.forgetful)) {
		r.Forgetful = append(r.Forgetful, Forgetful{node, j.faults.forgetful[node]})
	}
	r.Unchecked = append(r.Unchecked, j.unaudited(obstacles)...)
	r.final = len(r.Unchecked) == 0
	r.Unchecked = append(r.Unchecked, summarize(j.unreadable, "cannot be read")...)
	r.Unchecked = append(r.Unchecked, summarize(j.refused, "delivered nothing")...)
	for _, l := range r.Levels {
		if l.Confirmed == 0 {
			r.Unchecked = append(r.Unchecked, fmt.Sprintf("no message was confirmed as %s", l.Level))
		}
	}
	r.Verdict = verdict.Of(len(r.Failures)+len(r.Forgetful) > 0, len(r.Unchecked) > 0)
	return r
}

// addViolations adds the broken rules.
//
// It leaves out data-loss events without a power cut. Such an event breaks no promise, and follows a kill of nodes that
// have no watermark file.
func (j *judgement) addViolations(r *Report) {
	if len(j.gone) > 0 {
		r.Failures = append(r.Failures, fmt.Sprintf("the cluster has lost %s whose creation it had confirmed, such as %s",
			wording.Amount(uint64(len(j.gone)), "queue"), j.gone[0]))
	}
	for _, name := range j.faults.diverged {
		r.Failures = append(r.Failures, fmt.Sprintf("the replicas of %s have diverged; `%s status` says which", name,
			wording.Self()))
	}
	var others []string
	for _, v := range j.checker.Finish().Safety {
		switch v.Rule {
		case checker.Alarms:
		case checker.Loss:
			r.Failures = append(r.Failures, v.What)
		case checker.Form:
			r.Unchecked = append(r.Unchecked, "the record contradicts itself: "+v.What)
		default:
			others = lists.AppendNew(others, v.What)
		}
	}
	r.Failures = append(r.Failures, others...)
	for _, name := range slices.Sorted(maps.Keys(j.taken)) {
		taken := wording.Amount(j.taken[name].Count, "message")
		cause := fmt.Sprintf("a command, a policy or another consumer has removed %s from %s", taken, name)
		r.Failures = slices.Insert(r.Failures, 0, cause)
	}
}

// countLevels counts the outcomes. It also notes each node that came back without a flushed message of its own queue.
func (j *judgement) countLevels(r *Report) {
	levels := make(map[wire.Evidence]*Level)
	level := func(e wire.Evidence) *Level {
		levels[e] = cmp.Or(levels[e], &Level{Level: e.String()})
		return levels[e]
	}
	for _, q := range j.plan.Queues {
		for _, e := range q.Levels {
			level(e.Evidence)
		}
		var lostFlushed uint64
		for o := range j.checker.Outcomes(q.UID) {
			if !o.Level.IsZero() {
				level(o.Level).count(o)
			}
			if o.Lost && !o.LossAllowed && o.Level.Persistence == wire.Flushed {
				lostFlushed++
			}
		}
		if n := j.faults.nodes[q.Node]; lostFlushed > j.taken[q.Name].Count && n != nil && (n.restarted || len(j.gone) > 0) {
			j.faults.forgot(q.Node, "it lacks %s of %s", wording.Amount(lostFlushed, "flushed message"), q.Name)
		}
	}
	weakerFirst := func(a, b wire.Evidence) int {
		return cmp.Or(cmp.Compare(a.Replicas, b.Replicas), cmp.Compare(a.Persistence, b.Persistence))
	}
	for _, e := range slices.SortedFunc(maps.Keys(levels), weakerFirst) {
		r.Levels = append(r.Levels, *levels[e])
	}
}

// summarize returns one line for the queues of each text.
func summarize(remarks map[string]remark, what string) (lines []string) {
	queues := make(map[string][]string)
	for _, name := range slices.Sorted(maps.Keys(remarks)) {
		queues[remarks[name].Text] = append(queues[remarks[name].Text], name)
	}
	for _, text := range slices.Sorted(maps.Keys(queues)) {
		more := wording.UnlessZero(" and %d more", uint64(len(queues[text])-1))
		lines = append(lines, fmt.Sprintf("%s%s %s: %s", queues[text][0], more, what, text))
	}
	return lines
}

// unaudited says which nodes and queues the record has no last word on.
func (j *judgement) unaudited(obstacles []string) (list []string) {
	for _, node := range j.faults.missing() {
		if j.faults.awaited(node) && j.faults.forgetful[node] == "" {
			list = append(list, fmt.Sprintf("node %s has not come back; if it exits at its start, its log says whether its "+
				"disk has lost data", node))
		}
	}
	if len(obstacles) == 0 && len(j.audited)+len(j.unreadable) < len(j.plan.Queues) {
		return append(list, "some queues were not read")
	}
	return append(list, obstacles...)
}
