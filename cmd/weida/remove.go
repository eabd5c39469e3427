package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/maintenance"
	"weida/cmd/weida/internal/messages"
	"weida/cmd/weida/internal/terminal"
)

const selectionHelp = "Give --offset, or the conditions of a search; those are first resolved to offsets. If a\n" +
	"consumer holds one of the messages, or an offset is gone, the command names it and changes nothing.\n" +
	"Pause a busy queue first."

func newRemove() *cobra.Command {
	return selectionCommand(&cobra.Command{
		Use:   "remove QUEUE",
		Short: "delete single messages",
		Long: "Deletes some messages of a queue permanently. They count as purged, and a history keeps them.\n\n" +
			selectionHelp + " The command needs the permission admin on QUEUE, and for conditions\nconsume too.",
		Example: "  weida remove orders --offset 17\n  weida remove orders --header tenant=acme --dry-run",
	}, new(string), new(bool))
}

func newMove() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move QUEUE --to TARGET",
		Short: "move single messages or a group to another queue",
		Long: "Moves some messages to another queue, once and in order. They keep their headers, group, priority,\n" +
			"time to live and delay, and their attempts start again. TARGET needs as many replicas as QUEUE.\n\n" +
			selectionHelp + " The command needs the permissions admin and consume on QUEUE, and\n" +
			"publish on TARGET. It asks only if TARGET can delete the messages, or is less durable.",
		Example: "  weida move orders --offset 17 --to parked\n  weida move orders --group acme --to parked\n" +
			"  weida move parked --all --to orders",
	}
	to := cmd.Flags().String("to", "", "move the messages to the queue `TARGET`; required")
	return selectionCommand(cmd, to, allowDropsFlag(cmd))
}

// messageFlags choose the messages of a removal or a move.
type messageFlags struct {
	*searchFlags
	offsets       []string
	term          uint64
	all, skipHeld bool
}

// selection checks the flags, and then runs their search if they have one.
func (f *messageFlags) selection(a *adminclient.Client, queue string) (x status.Selection, _ error) {
	q, filtered, err := f.query()
	switch {
	case err != nil:
		return x, err
	case filtered && f.all || (filtered || f.all) == f.cmd.Flags().Changed("offset"):
		return x, errors.New("give one of these: --offset, --all, or conditions such as --group; nothing was changed")
	case f.term != 0 && len(f.offsets) == 0:
		return x, errors.New("--term requires --offset; nothing was changed")
	case filtered || f.all:
		s := &messages.Search{Admin: a, Queue: queue, Query: q}
		if x, err = s.Select(f.cmd.Context()); err == nil {
			s.Report(os.Stderr)
		}
		return x, err
	}
	for _, text := range strings.Split(strings.Join(f.offsets, ","), ",") {
		offset, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
		if err != nil {
			return x, fmt.Errorf("--offset has %q; an offset is a whole number; nothing was changed", status.Clip(text))
		}
		x.Offsets = append(x.Offsets, offset)
	}
	slices.Sort(x.Offsets)
	x.Offsets, x.Term = slices.Compact(x.Offsets), f.term
	if f.cmd.Name() == "move" {
		x.Offsets, err = messages.InOrder(f.cmd.Context(), a, queue, x.Offsets)
	}
	return x, err
}

// selectionCommand completes a command that moves messages to the queue to, or removes them.
func selectionCommand(cmd *cobra.Command, to *string, allowDrops *bool) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), completeNames(control.KindQueue)
	f := &messageFlags{searchFlags: addSearchFlags(cmd)}
	cmd.Flags().StringArrayVar(&f.offsets, "offset", nil, "the message at `OFFSET`; repeatable, or a list with commas")
	cmd.Flags().Uint64Var(&f.term, "term", 0, "the `TERM` that peek shows in JSON for --offset; it is needed "+
		"after a data-loss event")
	cmd.Flags().BoolVar(&f.all, "all", false, "all messages that the queue has now")
	cmd.Flags().BoolVar(&f.skipHeld, "skip-held", false, "leave out the messages that consumers hold")
	dry := cmd.Flags().Bool("dry-run", false, "count the messages, and change nothing")
	yes := yesFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if cmd.Name() == "move" && (*to == "" || *to == args[0]) {
			return errors.New("--to must name another queue; nothing was changed")
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		x, err := f.selection(a, args[0])
		take := func(ctx context.Context, dry bool) (*status.SelectionResponse, error) {
			x.SkipHeld, x.AllowDrops = f.skipHeld, *allowDrops
			return maintenance.TakeSelection(ctx, a, args[0], *to, x, dry, func() {
				fmt.Fprintln(os.Stderr, "lost contact with a node; trying again; some messages may be counted as gone")
			})
		}
		var r *status.SelectionResponse
		if err == nil {
			r, err = take(cmd.Context(), true)
			printNotes(r.Notes)
		}
		if err != nil || *dry || r.Count == 0 {
			if err == nil {
				r.DryRun = *dry
			}
			return printResult(r, err, asJSON, printSelection)
		}
		if *to == "" {
			question := fmt.Sprintf("Delete %s from %q permanently?", wording.Amount(r.Count, "message"), r.Queue)
			if err := terminal.Confirm(*yes, question); err != nil {
				return err
			}
		}
		err = withConsent(cmd.Context(), *yes, "Move them all the same?", func(ctx context.Context) (err error) {
			r, err = take(ctx, false)
			return err
		})
		if err == nil || r.Count > 0 {
			err = errors.Join(err, printResult(r, nil, asJSON, printSelection))
		}
		return err
	})
}

func printSelection(r *status.SelectionResponse) error {
	verb, target := "remove", ""
	if r.To != "" {
		verb, target = "move", " to "+wording.Printable(r.To)
	}
	if r.DryRun {
		verb = "would " + verb
	} else {
		verb += "d"
	}
	fmt.Printf("%s: %s %s%s%s%s%s\n", wording.Printable(r.Queue), verb, wording.Amount(r.Count, "message"), target,
		wording.UnlessZero("; %d had left the queue", r.Gone), wording.UnlessZero("; %d are held, and stay", r.Held),
		wording.UnlessZero("; the queue's leader completes the move of the last %d", r.Pending))
	return nil
}
