package main

import (
	"github.com/spf13/cobra"

	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
)

func newSub() *cobra.Command {
	var f messages.SubOptions
	cmd := &cobra.Command{
		Use:   "sub QUEUE",
		Short: "consume messages",
		Long: "Prints messages in queue order, each followed by a newline, and settles them. Without --count it\n" +
			"runs until interrupted. Headers go to standard error, or with -o json into the message's object.\n\n" +
			"If the queue has an ack timeout, a message that is not settled in time is delivered again. `sub`\n" +
			"goes on, and reports such messages when it ends. The wait for the reader of a pipe does not count,\n" +
			"if `sub` accepts or rejects.",
		Example: "  weida sub demo --count 10\n  weida sub demo --subscription billing -o json\n" +
			"  weida sub demo --out bodies --settle none\n  weida sub demo --count 1 --settle release --delay 5m",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	cmd.Flags().StringVar(&f.Subscription, "subscription", "",
		"`ID` of a durable subscription to create or resume; by default the subscription is temporary")
	cmd.Flags().StringVar(&f.Settle, "settle", "accept",
		"settle messages with `VERB`: accept, release, reject, or none to leave them unsettled, which uses up an attempt")
	cmd.Flags().DurationVar(&f.Delay, "delay", 0,
		"with --settle release: deliver the message again after `D`; 0 leaves it to the queue's backoff")
	cmd.Flags().StringVar(&f.Out, "out", "-", "write each body to the file `DIR`/OFFSET; - is standard output")
	cmd.Flags().Uint64Var(&f.Count, "count", 0, "stop after `N` messages; 0 is unlimited")
	cmd.Flags().IntVar(&f.Credit, "credit", 256,
		"allow `N` deliveries in flight; unless it is stated, a pipe gets one message at a time")
	singleFlag(cmd)
	_ = cmd.RegisterFlagCompletionFunc("settle", completeFlag("accept", "release", "reject", "none")) // the flag exists
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		f.JSON = asJSON
		f.StatesCredit = cmd.Flags().Changed("credit")
		return explainExchange(cmd, args[0], messages.Consume(cmd.Context(), remoteOf(cmd), args[0], f))
	})
}
