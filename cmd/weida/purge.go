package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
	"weida/cmd/weida/internal/terminal"
)

func newPurge() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "delete all waiting messages from a queue, or its history",
		Long: "Permanently deletes all ready, delayed and dead messages, and counts them as purged. Messages that\n" +
			"are being delivered, or moved to another queue, stay. Asks for confirmation; without a terminal,\n" +
			"--yes is required.\n\n" +
			"The history keeps those messages. --history cuts the history instead, and leaves the waiting ones.\n\n" +
			placeHelp,
		Example: "  weida purge demo\n  weida purge demo --yes -o json\n" +
			"  weida purge orders --history --before 120\n  weida purge orders --history --before 7d --dry-run",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	yes := cmd.Flags().Bool("yes", false, "skip the confirmation prompt")
	history := cmd.Flags().Bool("history", false, "delete the messages of the history, not those that wait for workers")
	before := cmd.Flags().String("before", "", "with --history: delete only the messages before this `PLACE`")
	dry := cmd.Flags().Bool("dry-run", false, "count the messages, and change nothing")
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if err := messages.CheckNames(args[0], "", ""); err != nil {
			return err
		}
		ctx, p := cmd.Context(), &messages.Purge{Cluster: remoteOf(cmd), Queue: args[0], History: *history}
		if cmd.Flags().Changed("before") {
			if !*history {
				return errors.New("--before requires --history; nothing was changed")
			}
			if err := p.SetBefore(ctx, *before); err != nil {
				return err
			}
		}
		if n := p.Unread(ctx); n > 0 {
			fmt.Fprintf(os.Stderr, "warning: a named reader has not read %d of these messages\n", n)
		}
		if *dry {
			r, err := p.Preview(ctx)
			return printResult(r, err, asJSON, func(r *status.PurgeResponse) error {
				return printPurged(p, "would be purged", r.Purged, r.Left)
			})
		}
		if !*yes {
			if err := terminal.Confirm(false, p.Question(ctx)); err != nil {
				return err
			}
		}
		done, err := p.Run(ctx)
		switch {
		case err != nil:
			return err
		case asJSON:
			return printJSON("queue", args[0], "purged", done.Count, "left", done.Left)
		}
		return printPurged(p, "purged", done.Count, done.Left)
	})
}

func printPurged(p *messages.Purge, result string, count, left uint64) error {
	where := "under delivery"
	if p.History {
		where = "in the history"
	}
	_, err := fmt.Printf("queue/%s %s: %d messages taken out, %d left %s\n", wording.Visible(p.Queue), result, count, left,
		where)
	return err
}
