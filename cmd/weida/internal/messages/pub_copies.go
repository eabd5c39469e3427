package messages

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/api/wording"
	"weida/broker/client"
)

// copyTally adds up the copies of a run's messages to an exchange, for the text output.
type copyTally struct {
	byQueue    map[string]*queueTally
	unroutable uint64 // messages that are ok without a copy
}

type queueTally struct {
	counts  map[client.Outcome]int
	repeats uint64
	last    client.Copy
}

func (t *copyTally) add(res client.Result) {
	copies := res.Copies()
	if len(copies) == 0 && res.Outcome == client.OK {
		t.unroutable++
	}
	for _, c := range copies {
		q := t.byQueue[c.Queue]
		if q == nil {
			q = &queueTally{counts: make(map[client.Outcome]int)}
			t.byQueue[c.Queue] = q
		}
		q.counts[c.Outcome]++
		if q.last = c; c.Repeat {
			q.repeats++
		}
	}
}

// lines returns a line for each queue, in order of name: its copy of a single message, or its counts.
func (t *copyTally) lines(messages int) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(t.byQueue)) {
		q := t.byQueue[name]
		if messages == 1 {
			fmt.Fprintf(&b, "\n  %s", copyLine(q.last))
			continue
		}
		fmt.Fprintf(&b, "\n  %s  %s%s", wording.Printable(name), outcomeCounts(q.counts), repeatCount(q.repeats))
	}
	return b.String()
}

func copyLine(c client.Copy) string {
	line := wording.Printable(c.Queue)
	if c.Committed {
		line += fmt.Sprintf("/%d", c.Offset)
	}
	var parts []string
	if !c.Evidence.IsZero() {
		parts = append(parts, words(c.Evidence))
	}
	if c.Committed {
		parts = append(parts, fmt.Sprint("term ", c.Term))
	}
	if c.Repeat {
		parts = append(parts, repeatNote)
	}
	if c.Err != nil {
		parts = append(parts, fmt.Sprintf("%s: %s", c.Outcome, wording.Error(c.Err)))
	}
	return line + "  " + strings.Join(parts, " · ")
}

// retryHint says how to complete the partial messages of a run.
func (f *PubOptions) retryHint() string {
	if f.Key != nil || f.Producer != "" {
		return "run the same command again to add only the missing copies"
	}
	return "the same command would store the message again where it is; publish it to the other queues directly, and " +
		"next time pass --idempotency-key, with which a second run adds only the missing copies"
}
