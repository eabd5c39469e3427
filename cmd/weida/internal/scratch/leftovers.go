package scratch

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"time"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/host/wait"
)

// RunPrefix matches the prefix of a run at the start of a name.
var RunPrefix = regexp.MustCompile(`^weida-(bench|verify)-\d{8}-\d{6}-[a-z2-7]{4}-`)

// absenceMax is the longest that a run which goes on has no consumer on its marker, as during a change of leader.
const absenceMax = 3 * time.Second

// otherRuns returns the prefixes of the tool's runs that have ended, and counts those that may still go on.
func (r *Run) otherRuns(ctx context.Context) (ended []string, running int, _ error) {
	pools, err := r.pools(ctx, toolPrefix(r.tool))
	if err != nil {
		return nil, 0, err
	}
	goesOn := make(map[string]bool)
	for _, p := range pools { // a run may have left only those
		if prefix := RunPrefix.FindString(p.Metadata.Name); prefix != "" {
			goesOn[prefix] = false
		}
	}
	list, _, err := r.Admin.QueuesWithPrefix(ctx, toolPrefix(r.tool))
	for _, q := range list {
		if prefix := RunPrefix.FindString(q.Metadata.Name); prefix != "" {
			held := q.Metadata.Name == prefix+markerPart && (q.Live == nil || q.Live.Consumers > 0)
			goesOn[prefix] = goesOn[prefix] || held
		}
	}
	for _, prefix := range slices.Sorted(maps.Keys(goesOn)) {
		if goesOn[prefix] {
			running++
		} else {
			ended = append(ended, prefix)
		}
	}
	return ended, running, err
}

// OfferCleaning names what earlier runs have left. On a terminal it offers to remove that.
func (r *Run) OfferCleaning(ctx context.Context) error {
	ended, _, err := r.otherRuns(ctx)
	if err != nil || len(ended) == 0 {
		return err
	}
	for _, prefix := range ended {
		r.Progress.Say("an earlier run has left the queues %s*", prefix)
	}
	question := "Remove them?"
	if r.tool == "verify" {
		question = "Remove them? Their records can then no longer be checked."
	}
	if !terminal.Is(os.Stdin) || terminal.Confirm(false, question) != nil {
		r.Progress.Say("`%s %s --clean` removes them", wording.Self(), r.tool)
		return nil
	}
	return r.removeEnded(ctx, ended)
}

// Clean removes what earlier runs have left.
func (r *Run) Clean(ctx context.Context) error {
	ended, running, err := r.otherRuns(ctx)
	if err != nil {
		return err
	}
	if running > 0 {
		r.Progress.Say("the queues of %s stay: a run counts as going on until some seconds after it was killed",
			wording.Amount(uint64(running), "run"))
	}
	if len(ended) == 0 {
		r.Progress.Say("no run that has ended has left a queue")
		return nil
	}
	return r.removeEnded(ctx, ended)
}

// removeEnded removes the queues and pools of those runs that still count as ended after absenceMax.
func (r *Run) removeEnded(ctx context.Context, ended []string) error {
	wait.Sleep(ctx, absenceMax)
	still, _, err := r.otherRuns(ctx)
	if err != nil {
		return err
	}
	for _, prefix := range ended {
		if !slices.Contains(still, prefix) {
			continue
		}
		if err := r.Delete(ctx, prefix); err != nil {
			return fmt.Errorf("remove the queues %s*: %w", prefix, err)
		}
		r.Progress.Say("removed the queues %s*", prefix)
	}
	return nil
}
