package main

import (
	"errors"

	"github.com/spf13/cobra"

	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
)

func newPub() *cobra.Command {
	var f messages.PubOptions
	cmd := &cobra.Command{
		Use:   "pub QUEUE [TEXT|-]",
		Short: "publish messages and print the evidence of each",
		Long: "Publishes TEXT, standard input (-), a file (--file) or each line of a file without its line ending\n" +
			"(--lines). Prints the evidence that was reached, which is at least what --want asks for, or the\n" +
			"reason for the failure.\n\n" +
			"With --producer, messages have sequence numbers that continue from the highest one the queue has\n" +
			"seen. A message resent with its original --seq is acknowledged but not stored twice.\n\n" +
			"With --idempotency-key, a message is not stored again while the queue remembers its key. With\n" +
			"--lines, or --count above 1, the messages get the keys KEY/1, KEY/2 and so on.\n\n" +
			"--exchange takes the place of QUEUE. Each queue that --key reaches gets a copy, and the evidence is\n" +
			"the weakest of all copies. If only some queues store a message, the exit status is 6. Run the command\n" +
			"again with its --idempotency-key, or its --producer and --seq, to add only the missing copies.\n\n" +
			"--header, --priority, --group, --delay and --ttl apply to every message of the run.",
		Example: "  weida pub demo hello --want stored:flushed\n" +
			"  weida pub demo --lines orders.txt -o json\n" +
			"  weida pub demo hello --header trace=4f1c --delay 10m --ttl 24h\n" +
			"  weida pub demo hello --idempotency-key order-17   # safe to run again\n" +
			"  weida pub demo hello --priority 9\n" +
			"  weida pub jobs hello --group acme\n" +
			"  weida pub --exchange orders --key order.eu.paid hello --want replicated:2:flushed\n" +
			"  weida pub demo hello --producer till-7\n" +
			"  weida pub demo hello --producer till-7 --seq 1   # safe retry",
		Args:              pubArgs,
		ValidArgsFunction: completePub,
	}
	cmd.Flags().StringVar(&f.File, "file", "", "publish the `FILE` as one message")
	cmd.Flags().StringVar(&f.Lines, "lines", "", "publish each line of the `FILE`, - for standard input")
	cmd.Flags().StringVar(&f.Want, "want", "stored:flushed",
		"required `EVIDENCE`: accepted, stored:written, stored:flushed, replicated:N[:flushed]; a queue of "+
			"durability written lowers the default to stored:written")
	cmd.Flags().IntVar(&f.Count, "count", 1, "publish TEXT `N` times")
	cmd.Flags().Float64Var(&f.Rate, "rate", 0, "publish at most `R` messages per second; 0 is unlimited")
	cmd.Flags().StringVar(&f.Producer, "producer", "", "producer `ID` for deduplicating retries; it belongs to the "+
		"first key that uses it")
	cmd.Flags().Uint64Var(&f.Seq, "seq", 0,
		"sequence number `N` of the first message, from 1; by default the producer's next one")
	key := cmd.Flags().String("idempotency-key", "", "`KEY` by which the queue recognizes a repeat of the message")
	cmd.Flags().DurationVar(&f.Within, "within", 0, "after the commit, wait up to `D` (at most 1m) for the replicas "+
		"that --want requires; 0 means 5s")
	cmd.Flags().StringArrayVar(&f.Headers, "header", nil, "add the header `KEY=VALUE`; may be repeated")
	cmd.Flags().DurationVar(&f.Delay, "delay", 0, "deliver a message no earlier than `D` after it is published")
	cmd.Flags().DurationVar(&f.TTL, "ttl", 0, "let a message expire `D` after it is published; 0 leaves it to the queue")
	cmd.Flags().IntVar(&f.Priority, "priority", 0, "priority `N` from 0 to 255; a queue delivers the highest first")
	cmd.Flags().StringVar(&f.Group, "group", "", "put the message into the message group `NAME`")
	exchange := cmd.Flags().String("exchange", "", "publish to `EXCHANGE` instead of a queue")
	cmd.Flags().StringVar(&f.RoutingKey, "key", "", "with --exchange: the routing `KEY`")
	cmd.Flags().BoolVar(&f.AllowUnroutable, "allow-unroutable", false,
		"with --exchange: drop a message that matches no queue, instead of refusing it")
	singleFlag(cmd)
	_ = cmd.RegisterFlagCompletionFunc("exchange", completeFlagNames(control.KindExchange))                  // it exists
	_ = cmd.RegisterFlagCompletionFunc("want", completeFlag("accepted", "stored:written", "stored:flushed")) // it exists
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		f.JSON = asJSON
		if f.Seq != 0 && f.Producer == "" || cmd.Flags().Changed("seq") && f.Seq == 0 {
			return errors.New("--seq must be at least 1 and requires --producer; nothing was sent")
		}
		if cmd.Flags().Changed("group") && f.Group == "" {
			return errors.New("--group is empty; name a group, or leave the flag out; nothing was sent")
		}
		if cmd.Flags().Changed("idempotency-key") {
			f.Key = key
		}
		switch f.ToExchange = cmd.Flags().Changed("exchange"); {
		case f.ToExchange && len(args) > 1:
			return errors.New("--exchange takes the place of QUEUE, so TEXT is the only argument; nothing was sent")
		case f.ToExchange:
			args = append([]string{exchangeName(*exchange)}, args...)
		case cmd.Flags().Changed("key"):
			return errors.New("--key is a routing key and requires --exchange; nothing was sent; to recognize a repeat, " +
				"use --idempotency-key")
		case f.AllowUnroutable:
			return errors.New("--allow-unroutable requires --exchange; nothing was sent")
		}
		f.Text, f.WantGiven = args[1:], cmd.Flags().Changed("want")
		err := messages.Publish(cmd.Context(), remoteOf(cmd), args[0], f)
		if f.ToExchange {
			return err
		}
		return explainExchange(cmd, args[0], err)
	})
}

// pubArgs needs a queue unless --exchange is given.
func pubArgs(cmd *cobra.Command, args []string) error {
	if cmd.Flags().Changed("exchange") {
		return cobra.MaximumNArgs(2)(cmd, args)
	}
	return cobra.RangeArgs(1, 2)(cmd, args)
}

func completePub(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if cmd.Flags().Changed("exchange") {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return completeNames(control.KindQueue)(cmd, args, prefix)
}
