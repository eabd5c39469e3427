package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
)

func newQuorumAcknowledge() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "acknowledge-loss QUEUE…|--all",
		Short: "stop reporting data-loss events that have been dealt with",
		Long: "Acknowledges the data-loss events of queues, and prints each. `status`, the web page and the alert no\n" +
			"longer show them; a later event shows again. The queue keeps the events, and still tells its clients.",
		Example: "  weida quorum acknowledge-loss orders\n  weida quorum acknowledge-loss --all --dry-run",
		Args:    cobra.ArbitraryArgs, ValidArgsFunction: completeNames(control.KindQueue),
	}
	all := cmd.Flags().Bool("all", false, "acknowledge the events of every queue")
	term := cmd.Flags().Uint64("term", 0, "acknowledge only the events up to term `N`; 0 is all")
	dry := dryFlag(cmd)
	return runWithOutput(cmd, func(names []string, asJSON bool) (err error) {
		switch {
		case *all == (len(names) > 0):
			return errors.New("name the queues, or use --all; nothing was changed")
		case *term != 0 && len(names) != 1:
			return errors.New("--term applies to one queue, because each has its own terms; nothing was changed")
		}
		k := lossAcknowledgement{term: *term, dry: *dry, json: asJSON}
		if k.api, err = adminOf(cmd); err != nil {
			return err
		}
		for i, name := range names {
			names[i] = strings.TrimPrefix(name, status.QueueGroup("")) // as `status` writes it
		}
		if *all {
			if names, err = k.candidates(cmd.Context()); err != nil {
				return err
			}
		}
		return k.run(cmd.Context(), names)
	})
}

// lossAcknowledgement is one run of `quorum acknowledge-loss`.
type lossAcknowledgement struct {
	api       *adminclient.Client
	term      uint64
	dry, json bool
}

// candidates returns the queues that have an unacknowledged event, or may have one because their leader did not answer.
func (k *lossAcknowledgement) candidates(ctx context.Context) (names []string, err error) {
	items, err := k.api.List(ctx, control.KindQueue)
	for _, it := range items {
		unknown := it.Live == nil && it.Status.ObservedGeneration > 0
		if unknown || it.Live != nil && it.Live.DataLoss != nil && it.Live.DataLoss.Acknowledged < it.Live.DataLoss.Count {
			names = append(names, it.Metadata.Name)
		}
	}
	if err == nil && len(names) == 0 {
		fmt.Fprintln(os.Stderr, "no queue has a data-loss event to acknowledge")
	}
	return names, err
}

// run tries every queue, and returns the worst result as an exit status.
func (k *lossAcknowledgement) run(ctx context.Context, names []string) error {
	worst := 0
	for _, name := range names {
		err := k.acknowledge(ctx, name)
		if err == nil {
			continue
		}
		fmt.Fprintf(os.Stderr, "queue/%s %s: %s\n", wording.Name(name), failed(err), wording.Error(err))
		worst = exit.Worse(worst, exit.Status(err))
		if exit.Status(err) == exit.Unreachable || ctx.Err() != nil {
			break // the others would fail too
		}
	}
	return exit.Silent(worst)
}

func (k *lossAcknowledgement) acknowledge(ctx context.Context, name string) error {
	answer, err := k.api.AcknowledgeLoss(ctx, name, k.term, k.dry)
	if err != nil {
		return err
	}
	if k.json {
		_, err := fmt.Printf("%s\n", wording.PrintableJSON(answer.JSON))
		return err
	}
	name = wording.Visible(name)
	result := "acknowledged"
	if k.dry {
		result = "would be acknowledged"
	}
	for _, e := range answer.Events {
		fmt.Printf("queue/%s %s: the loss from offset %d on, before term %d\n", name, result, e.FromOffset, e.Term)
	}
	if answer.Remaining > 0 {
		fmt.Printf("queue/%s has later events, which stay: %d\n", name, answer.Remaining)
	} else if len(answer.Events) == 0 {
		fmt.Printf("queue/%s has no data-loss event to acknowledge\n", name)
	}
	return nil
}
