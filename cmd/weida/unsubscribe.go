package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
)

func newUnsubscribe() *cobra.Command {
	return manageCommand(&cobra.Command{
		Use:   "unsubscribe QUEUE ID",
		Short: "delete a durable subscription",
		Long: "Deletes a durable subscription. Its unsettled messages return to their positions in the queue, and\n" +
			"its consumer is notified. Succeeds if the subscription does not exist.",
		Example: "  weida unsubscribe demo billing",
	}, "subscription", "unsubscribed", (*client.Client).Unsubscribe)
}

func newRetire() *cobra.Command {
	return manageCommand(&cobra.Command{
		Use:   "retire QUEUE PRODUCER",
		Short: "delete a producer id",
		Long: "Deletes a producer id, which frees a slot for another id. A message that is resent under it is\n" +
			"refused. Any client may use the id again, from its next sequence number on. Succeeds if the id\n" +
			"does not exist.",
		Example: "  weida retire demo till-7",
	}, "producer", "retired", (*client.Client).Retire)
}

// manageCommand completes a command that deletes a subscription or producer by id.
func manageCommand(cmd *cobra.Command, what, result string,
	do func(*client.Client, context.Context, string, string) error,
) *cobra.Command {
	cmd.Args = cobra.ExactArgs(2)
	cmd.ValidArgsFunction = completeNames(control.KindQueue)
	singleFlag(cmd)
	var yes *bool
	if what == "subscription" {
		yes = yesFlag(cmd)
	}
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if err := messages.CheckNames(args[0], what, args[1]); err != nil {
			return err
		}
		if what == "subscription" {
			if err := consentTo(judgeReturns(cmd, args[0], args[1]), *yes, "Unsubscribe all the same?"); err != nil {
				return err
			}
		}
		err := messages.Request(cmd.Context(), remoteOf(cmd), args[0], func(c *client.Client) error {
			return do(c, cmd.Context(), args[0], args[1])
		})
		switch {
		case err != nil:
			return err
		case asJSON:
			return printJSON("queue", args[0], what, args[1], "result", result)
		}
		fmt.Printf("queue/%s %s %s %s\n", wording.Visible(args[0]), what, wording.Visible(args[1]), result)
		return nil
	})
}
