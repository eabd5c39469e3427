package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/internal/lists"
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
		return printResult(r, err, asJSON, func(r *status.CloseResponse) error {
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
	yes := yesFlag(cmd)
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		r, err := send(a, args, true)
		if err != nil {
			return err
		}
		var policy control.DeliveryPolicy
		if what == "consumer" {
			q, err := a.Queue(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			policy = q.Spec.Delivery
		}
		v := harm.Judge(harm.Change{Return: harm.ReturnOf(r, policy)}, harm.Facts{})
		if err := consentTo(v, *yes || *dry, "Close the "+what+"?"); err != nil {
			return err
		}
		if *yes || len(v.Harms) > 0 {
			cmd.SetContext(adminclient.WithConsent(cmd.Context()))
		}
		if warned := r.UnreachedQueues; !*dry {
			if r, err = send(a, args, false); err == nil {
				later := lists.Filter(r.UnreachedQueues, func(q string) bool { return !slices.Contains(warned, q) })
				printWarnings(harm.Judge(harm.Change{Return: &harm.Return{Unreached: later}}, harm.Facts{}).Sentences())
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
