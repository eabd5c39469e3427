package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/maintenance"
	"weida/cmd/weida/internal/messages"
)

// skipReasons explain why a redrive leaves a message where it is.
var skipReasons = map[string]string{
	"not-ready":        "being delivered, delayed or dead",
	"no-origin":        "no " + wire.HeaderOriginQueue + " header, which an earlier redrive removes; use --to QUEUE",
	"untrusted-origin": "a producer wrote the " + wire.HeaderOriginQueue + " header itself; check them, and use --to",
	"other-origin":     "not from the queue that --from names",
	"not-a-source":     "the origin does not exist or has another dead-letter queue; use --to",
	"not-allowed":      "this key may not publish to the origin",
	"too-large":        "larger than the target's limits allow",
	"unreadable":       "the stored message is damaged",
}

func newRedrive() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "redrive QUEUE",
		Short: "move dead letters back to their origin",
		Long: "Moves the ready messages that a dead-letter queue holds now back to the queues that they came from.\n" +
			"They lose their dead-letter headers, and their attempts start again. Each message is moved exactly\n" +
			"once, even if this command or a node dies; run the command again to move the rest.\n\n" +
			"Without --to, a message goes only to an origin that names QUEUE as its dead-letter queue, and only if\n" +
			"a node or an admin wrote that origin. The command needs the permissions admin and consume on QUEUE,\n" +
			"and publish on each target. It asks before it moves messages to a queue of --to that can delete them.",
		Example: "  weida redrive failed --dry-run\n  weida redrive failed --from orders --count 100\n" +
			"  weida redrive failed --to orders-v2",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	var o adminclient.RedriveOptions
	cmd.Flags().StringVar(&o.To, "to", "", "move the messages to `QUEUE` instead of their origin")
	cmd.Flags().StringVar(&o.From, "from", "", "move only the messages that came from the queue `ORIGIN`")
	cmd.Flags().Uint64Var(&o.Count, "count", 0, "move at most `N` messages; all if omitted")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "count the messages without moving any")
	allowDrops, yes := allowDropsFlag(cmd), yesFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		o.AllowDrops = *allowDrops
		if err := checkRedrive(cmd, args[0], o); err != nil {
			return err
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		var counted []string
		if o.AllowDrops && !o.DryRun { // only a dry run counts what is dropped
			dry := o
			dry.DryRun = true
			preview, _ := maintenance.Redrive(cmd.Context(), a, args[0], dry, func() {}) // the run reports its own errors
			counted = preview.Notes
		}
		var total *status.RedriveResponse
		err = withConsent(cmd.Context(), *yes, "Move them all the same?", func(ctx context.Context) (err error) {
			total, err = maintenance.Redrive(ctx, a, args[0], o, func() {
				fmt.Fprintln(os.Stderr, "lost contact with a node; trying again; the count of moved messages may be too low")
			})
			return err
		})
		total.Notes = capacity.MergeNotes(counted, total.Notes)
		printNotes(total.Notes)
		if err == nil || total.Moved > 0 {
			err = errors.Join(err, printResult(total, nil, asJSON, printRedrive))
		}
		return err
	})
}

func checkRedrive(cmd *cobra.Command, queue string, o adminclient.RedriveOptions) error {
	switch changed := cmd.Flags().Changed; {
	case changed("count") && o.Count == 0:
		return errors.New("--count must be at least 1; nothing was moved")
	case changed("to") && o.To == "" || changed("from") && o.From == "":
		return errors.New("--to and --from need the name of a queue; nothing was moved")
	case o.To == queue && o.To != "":
		return errors.New("--to names the queue itself; nothing was moved")
	}
	return messages.CheckNames(queue, "", "")
}

func printRedrive(t *status.RedriveResponse) error {
	queue := wording.Printable(t.Queue)
	moved, skipped := "moved", "skipped"
	if t.DryRun {
		moved, skipped = "would move", "would skip"
	}
	if t.Moved == 0 {
		fmt.Printf("%s: %s 0 messages\n", queue, moved)
	}
	for _, name := range slices.Sorted(maps.Keys(t.Targets)) {
		fmt.Printf("%s: %s %s to %s\n", queue, moved, wording.Amount(t.Targets[name], "message"), wording.Printable(name))
	}
	for _, reason := range slices.Sorted(maps.Keys(t.Skipped)) {
		fmt.Printf("%s: %s %s (%s): %s\n", queue, skipped, wording.Amount(t.Skipped[reason], "message"),
			wording.Printable(reason), skipReasons[reason])
	}
	if t.Pending > 0 {
		fmt.Printf("%s: the move of %s is not confirmed yet; the queue's leader completes it\n", queue,
			wording.Amount(t.Pending, "message"))
	}
	return nil
}
