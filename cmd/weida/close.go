package main

import (
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"weida/broker/control"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/status"
	"weida/internal/admin/wording"
)

func newClose() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "close",
		Short: "close a consumer, a named reader or an AMQP connection",
		Long: "The messages that it holds return at once. They are marked as redelivered, and use no attempt. Its\n" +
			"late settles have no effect. The client is told, and may connect again.",
	}
	cmd.AddCommand(newCloseConsumer(), newCloseReader(), newCloseConnection())
	return cmd
}

func newCloseConsumer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "consumer QUEUE HOLDER",
		Short: "close one consumer of a queue",
		Long: "HOLDER is a holder of `weida describe queue`, or an id of `weida get subscriptions`. A consumer tag, a\n" +
			"connection's name or an address will do if only one consumer of the queue has it. An AMQP client gets\n" +
			"basic.cancel, and any other the error E3006. The command needs the permission admin on QUEUE.",
		Example:           "  weida close consumer orders worker-7\n  weida close consumer orders 10.0.0.7:50312",
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	from := cmd.Flags().String("from", "", "close only what the holder has at `ADDRESS`, such as the leases of one host")
	return closeCommand(cmd, "consumer", func(a *adminclient.Client, args []string, dry bool) (
		*status.CloseResponse, error,
	) {
		if dry { // every run begins with one
			yes, _ := cmd.Flags().GetBool("yes")      // the flag exists
			only, _ := cmd.Flags().GetBool("dry-run") // likewise
			if err := consentTo(judgeReturns(cmd, args[0], false), yes || only, "Close it all the same?"); err != nil {
				return nil, err
			}
		}
		return a.CloseConsumer(cmd.Context(), args[0], status.CloseConsumerRequest{Holder: args[1], From: *from}, dry)
	})
}

func newCloseReader() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reader QUEUE NAME",
		Short: "close the reader that has a name",
		Long: "`weida get readers` shows who has NAME. The stored position stays, and a reader that waits for the name\n" +
			"goes on there. An AMQP client gets basic.cancel, and any other the error E3006. The command needs the\n" +
			"permission admin on QUEUE.",
		Example:           "  weida close reader orders audit",
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	dry := cmd.Flags().Bool("dry-run", false, "show what would be closed, and change nothing")
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		r, err := a.CloseReader(cmd.Context(), args[0], args[1], *dry)
		return printResult(r, explainOldNode(err, "to close a reader"), asJSON, func(r *status.CloseResponse) error {
			closed := "closed"
			if r.DryRun {
				closed = "would be closed"
			}
			fmt.Printf("reader %s %s (%s); its position stays\n", wording.Word(r.Name), closed,
				wording.Printable(r.Description))
			return nil
		})
	})
}

func newCloseConnection() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "connection NAME",
		Short: "close an AMQP connection",
		Long: "NAME is NODE/ID, from `weida get connections`. A connection's name or address will do if only one has\n" +
			"it. The client gets 320 CONNECTION_FORCED with the reason. The command needs the role admin.",
		Example: "  weida close connection n1/12 --reason hung\n  weida close connection billing-worker",
		Args:    cobra.ExactArgs(1),
	}
	reason := cmd.Flags().String("reason", "", "tell the client this `TEXT`")
	return closeCommand(cmd, "connection", func(a *adminclient.Client, args []string, dry bool) (
		*status.CloseResponse, error,
	) {
		return a.CloseConnection(cmd.Context(), status.CloseConnectionRequest{Name: args[0], Reason: *reason}, dry)
	})
}

// closeCommand completes a command that closes something. A dry run comes first, to find the messages
// that could be lost.
func closeCommand(cmd *cobra.Command, what string,
	send func(a *adminclient.Client, args []string, dry bool) (*status.CloseResponse, error),
) *cobra.Command {
	dry := cmd.Flags().Bool("dry-run", false, "show what would be closed and deleted, and change nothing")
	yes := cmd.Flags().Bool("yes", false, "do not ask if temporary queues are deleted, or messages may be dropped")
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		r, err := send(a, args, true)
		if err != nil {
			return explainOldNode(err, "to close a "+what)
		}
		for _, name := range r.TemporaryQueues {
			fmt.Fprintf(os.Stderr, "queue/%s is temporary, and goes with this %s; so do its messages\n",
				wording.Visible(name), what)
		}
		warned := r.UnreachedQueues
		warnUnreached(warned, nil)
		if !*dry {
			if err := terminal.Confirm(*yes || len(r.TemporaryQueues)+len(warned) == 0, "Close the "+what+"?"); err != nil {
				return err
			}
			if r, err = send(a, args, false); err == nil {
				warnUnreached(r.UnreachedQueues, warned)
			}
		}
		return printResult(r, err, asJSON, func(r *status.CloseResponse) error {
			closed, returned := "closed", "returned"
			if r.DryRun {
				closed, returned = "would be closed", "would return"
			}
			fmt.Printf("%s %s %s (%s); %s %s\n", what, wording.Word(r.Name), closed, wording.Printable(r.Description),
				wording.Amount(r.Returned, "message"), returned)
			return nil
		})
	})
}

// warnUnreached prints a line for each queue that is not among those warned of.
func warnUnreached(queues, warned []string) {
	for _, name := range queues {
		if !slices.Contains(warned, name) {
			fmt.Fprintf(os.Stderr, "queue/%s does not answer; its maximum length may drop the messages that return later\n",
				wording.Visible(name))
		}
	}
}
