package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
)

func newReplay() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replay QUEUE --from PLACE --to QUEUE",
		Short: "publish messages of a history again",
		Long: "Publishes messages of a queue's history to a queue, which may be the same one. They keep their order,\n" +
			"headers, group and priority. The range is fixed at the start. If the command is killed or fails, the\n" +
			"same command continues that range, and stores each message once.\n\n" +
			"The command stops before the target's policy would drop messages, and asks if that can delete them\n" +
			"later. It counts the repeats: messages that returned to QUEUE for a retry, and those that its workers\n" +
			"will still get.\n\n" + placeHelp,
		Example: "  weida replay orders --from 2h --to orders --dry-run\n" +
			"  weida replay orders --from 120 --until 180 --to jobs\n" +
			"  weida replay orders --last 10 --header tenant=acme --skip-repeats --to jobs",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	o := messages.ReplayOptions{Warnings: os.Stderr}
	cmd.Flags().StringVar(&o.From, "from", "", "start at this `PLACE`")
	cmd.Flags().StringVar(&o.Until, "until", "next", "stop before this `PLACE`; last includes the newest message")
	cmd.Flags().StringVar(&o.To, "to", "", "publish to `QUEUE`")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show the range without publishing")
	_ = cmd.RegisterFlagCompletionFunc("to", completeFlagNames(control.KindQueue)) // the flag exists
	cmd.Flags().BoolVar(&o.SkipRepeats, "skip-repeats", false, "leave out retries, and messages that are not yet settled")
	cmd.Flags().BoolVar(&o.SkipExpired, "skip-expired", false, "leave out messages whose AMQP expiration has passed")
	selector, allowDrops := historyFlags(cmd), allowDropsFlag(cmd)
	yes := yesFlag(cmd)
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) (err error) {
		o.Queue = args[0]
		o.AllowDrops = *allowDrops
		o.Yes = *yes
		if o.Selector, err = selector(); err != nil {
			return err
		}
		if (o.From == "" && o.Last == 0) || o.To == "" {
			return errors.New("replay needs --from PLACE or --last N, and --to QUEUE; nothing was sent")
		}
		return messages.Replay(cmd.Context(), remoteOf(cmd), o, func(r messages.Replayed) error {
			return printResult(r, nil, asJSON, printReplayed)
		})
	})
}

func printReplayed(r messages.Replayed) error {
	verb, offsets := "replayed", ""
	if r.DryRun {
		verb = "would replay"
	}
	if r.From < r.End {
		offsets = fmt.Sprintf(" · offsets %d to %d", r.From, r.End-1)
	}
	_, err := fmt.Printf("%s: %s %s to %s%s%s\n", wording.Printable(r.Queue), verb, wording.Amount(r.Count, "message"),
		wording.Printable(r.To), offsets, wording.UnlessZero(" · %d missed", r.Missed))
	return err
}
