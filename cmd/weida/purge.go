package main

import (
	"errors"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/messages"
	"weida/cmd/weida/internal/terminal"
	"weida/cmd/weida/internal/wording"
)

func newPurge() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "delete all waiting messages from a queue, or its history",
		Long: "Permanently deletes all ready, delayed and dead messages, and counts them as purged. Messages that\n" +
			"are being delivered, or moved to another queue, stay. Asks for confirmation; without a terminal,\n" +
			"--yes is required.\n\n" +
			"The history keeps those messages. --history cuts the history instead, and leaves the waiting ones.",
		Example: "  weida purge demo\n  weida purge demo --yes -o json\n" +
			"  weida purge orders --history --before 120",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	yes := cmd.Flags().Bool("yes", false, "skip the confirmation prompt")
	history := cmd.Flags().Bool("history", false, "delete the messages of the history, not those that wait for workers")
	before := cmd.Flags().Uint64("before", 0, "with --history: delete only the messages below `OFFSET`")
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if err := messages.CheckNames(args[0], "", ""); err != nil {
			return err
		}
		question := fmt.Sprintf("Delete all ready, delayed and dead messages from %q permanently?", args[0])
		cut, left := wire.Cursor{Offset: math.MaxUint64}, "under delivery"
		if *history {
			question, left = fmt.Sprintf("Delete the whole history of %q permanently?", args[0]), "in the history"
		}
		if cmd.Flags().Changed("before") {
			if !*history {
				return errors.New("--before requires --history; nothing was changed")
			}
			cut.Offset = *before
			question = fmt.Sprintf("Delete the history of %q below offset %d permanently?", args[0], *before)
		}
		if err := terminal.Confirm(*yes, question); err != nil {
			return err
		}
		var p client.Purged
		err := messages.Request(cmd.Context(), remoteOf(cmd), args[0], func(c *client.Client) (err error) {
			if *history {
				p, err = c.CutHistory(cmd.Context(), args[0], cut)
			} else {
				p, err = c.Purge(cmd.Context(), args[0])
			}
			return err
		})
		switch {
		case err != nil:
			return err
		case asJSON:
			return printJSON("queue", args[0], "purged", p.Count, "left", p.Left)
		}
		fmt.Printf("queue/%s purged: %d messages taken out, %d left %s\n", wording.Visible(args[0]), p.Count, p.Left, left)
		return nil
	})
}
