package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/cmd/weida/internal/apply"
)

func newDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete " + strings.Join(kinds.Texts(kinds.Applied, kinds.Row.Word), "|") + " NAME…|subscriptions QUEUE ID…|" +
			"producers QUEUE ID…|reader QUEUE NAME…",
		Short: "delete resources, or a queue's subscriptions, producer ids or named readers",
		Long: "Deletes resources. A deleted queue refuses new messages, and consumers can drain it until the\n" +
			"deadline. It is then removed with any remaining messages. Repeating the command can only shorten the\n" +
			"deadline. A client is deleted at once, which revokes its key. So is an exchange, with the bindings from\n" +
			"and to it. A queue's history is deleted with it. A pool can be deleted once its queues are gone.\n\n" +
			"The command asks before it deletes messages or ends a route. Without a terminal it changes nothing then,\n" +
			"unless it has --yes.\n\n" +
			"The command returns once the deletion is committed, after which it survives crashes. Use --wait to\n" +
			"wait until the resource is gone.\n\n" +
			"Subscriptions and producer ids are deleted by id, whoever holds them, or with --idle. The unsettled\n" +
			"messages of a subscription return to the queue. Any key may use a deleted producer id again, but a\n" +
			"message with one of its old sequence numbers is refused.",
		Example: "  weida delete queue orders --drain-deadline 10m\n" +
			"  weida delete queue orders --drain-deadline 0s --wait\n  weida delete queue orders --expected-version 12\n" +
			"  weida delete subscription orders billing\n  weida delete producers orders --idle 720h --dry-run\n" +
			"  weida delete reader orders audit",
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: withUsers(completeTarget(false)),
	}
	drain := cmd.Flags().Duration("drain-deadline", 0, "`TIME` that consumers get to drain the queue, such as 30s; "+
		"overrides the spec's drainDeadline")
	wait := cmd.Flags().Bool("wait", false, "wait until the resources are gone")
	idle := cmd.Flags().Duration("idle", 0, "delete the subscriptions or producer ids that are not connected and have "+
		"been idle for this `TIME`")
	change := changeFlags(cmd)
	var r review
	r.addFlags(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		d := deletion{wait: *wait, review: r}
		d.ChangeOptions = change()
		if k, ok := userKindOf(args[0]); ok {
			warnOfFlags(cmd, "on "+string(k.plural), "take-over", "stop")
			return (&userDeletion{kind: k, idle: *idle, dry: d.DryRun, json: asJSON, yes: *r.yes}).run(cmd, args[1:])
		}
		if cmd.Flags().Changed("idle") {
			return errors.New("--idle applies only to subscriptions and producers; nothing was changed")
		}
		if isReaderWord(args[0]) {
			return deleteReaders(cmd, args[1:], d.DryRun, asJSON)
		}
		if cmd.Flags().Changed("drain-deadline") {
			d.Drain = drain
		}
		return d.run(cmd, args, asJSON)
	})
}

// deletion holds the flags of `delete`.
type deletion struct {
	adminclient.DeleteOptions
	wait   bool
	review review
}

func (d deletion) run(cmd *cobra.Command, args []string, asJSON bool) error {
	t, err := parseTarget(args)
	switch {
	case err != nil:
		return err
	case t.kind == control.KindNode:
		return errors.New("delete does not apply to nodes; nothing was changed; use `node remove NAME`")
	case len(t.names) == 0:
		return errors.New("delete needs at least one name; nothing was changed; use `delete queue NAME`")
	case d.Expected != nil && len(t.names) > 1:
		return fmt.Errorf("--expected-version applies to one resource, but %d were given; nothing was changed",
			len(t.names))
	case d.Drain != nil && *d.Drain < 0:
		return errors.New("--drain-deadline must not be negative; nothing was changed")
	case (d.review.takeOver || d.review.stop) && t.kind != control.KindClient:
		return errors.New("--take-over and --stop apply only to clients; nothing was changed")
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	d.TakeOver, d.Stop = d.review.takeOver, d.review.stop
	if t.kind == control.KindDefinition {
		t.names = apply.DeletionOrder(cmd.Context(), a, t.names)
	}
	consented, err := d.review.deletions(cmd.Context(), a, t.kind, t.names, d.DeleteOptions)
	if err != nil {
		return err
	}
	r := &resultPrinter{out: os.Stdout, json: asJSON}
	atOnce := !kinds.Of(t.kind).Placed
	var under []*adminclient.Resource
	for _, name := range t.names {
		if cmd.Context().Err() != nil {
			break
		}
		ctx := cmd.Context()
		if shown, ok := consented[name]; ok {
			ctx = adminclient.WithConsent(ctx, shown...)
		}
		it, err := a.Delete(ctx, t.kind, name, d.DeleteOptions)
		result := "deleting"
		if atOnce {
			result = "deleted"
		}
		if d.DryRun {
			result = "would be deleted"
		}
		if it != nil && !asJSON && it.Metadata.DrainUntil != 0 && t.kind != control.KindPool {
			result += ", " + drainText(it)
		}
		if !r.print(t.kind, name, result, it, err) {
			break
		}
		if it != nil && !atOnce {
			under = append(under, it)
		}
		if it != nil {
			printWarnings(about(t.kind, name, it.Warnings))
		}
	}
	if t.kind == control.KindQueueDefaults && !d.DryRun {
		hintOutdatedQueues(cmd.Context(), a)
	}
	if d.wait && !d.DryRun {
		for i, it := range under {
			err := apply.WaitGone(cmd.Context(), a, it)
			if err != nil && cmd.Context().Err() != nil {
				return errors.New("interrupted; the deletion is committed and will still take effect")
			}
			if r.gaveUp(a, err, len(under)-i) {
				break
			}
			r.follow(t.kind, it.Metadata.Name, "deleted", nil, err)
		}
	}
	return r.end(cmd.Context(), len(t.names))
}

// drainText says until when consumers can drain a queue that is being deleted.
func drainText(it *adminclient.Resource) string {
	if it.DrainWasPaused() {
		return "its drain deadline counts from the end of its pause"
	}
	return "drains until " + when(it.Metadata.DrainUntil) + " at the latest"
}
