package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"weida/broker/client"
	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
	"weida/cmd/weida/internal/terminal"
	"weida/cmd/weida/internal/wording"
)

func newPurge() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "delete all waiting messages from a queue",
		Long: "Permanently deletes all ready, delayed and dead messages, and counts them as purged. Messages that\n" +
			"are being delivered, or moved to another queue, stay. Asks for confirmation; without a terminal,\n" +
			"--yes is required.",
		Example:           "  weida purge demo\n  weida purge demo --yes -o json",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	yes := cmd.Flags().Bool("yes", false, "skip the confirmation prompt")
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if err := messages.CheckNames(args[0], "", ""); err != nil {
			return err
		}
		question := fmt.Sprintf("Delete all ready, delayed and dead messages from %q permanently?", args[0])
		if err := terminal.Confirm(*yes, question); err != nil {
			return err
		}
		var p client.Purged
		err := messages.Request(cmd.Context(), remoteOf(cmd), args[0], func(c *client.Client) (err error) {
			p, err = c.Purge(cmd.Context(), args[0])
			return err
		})
		switch {
		case err != nil:
			return err
		case asJSON:
			return printJSON("queue", args[0], "purged", p.Count, "left", p.Left)
		}
		fmt.Printf("queue/%s purged: %d messages taken out, %d left under delivery\n", wording.Visible(args[0]),
			p.Count, p.Left)
		return nil
	})
}
