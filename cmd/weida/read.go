package main

import (
	"errors"

	"github.com/spf13/cobra"

	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
)

const placeHelp = "A PLACE is first, last, next, an offset such as 120, an age such as 2h, a time such as\n" +
	"2030-01-31T08:00Z, or a cursor from `read -o json`. A date or a time without a zone is local."

func newRead() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "read QUEUE",
		Short: "print the history of a queue or a stream",
		Long: "Prints the messages of a queue's history in order, as `sub` does, and removes nothing. It ends with the\n" +
			"last message that the queue has now, unless --follow is given. Messages that it misses are reported on\n" +
			"standard error. It then goes on, and ends with status 3.\n\n" + placeHelp,
		Example: "  weida read orders --from 2h\n  weida read orders --from next --follow -o json\n" +
			"  weida read orders --reader audit\n  weida read orders --last 10 --contains 4711",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	var o messages.ReadOptions
	cmd.Flags().StringVar(&o.From, "from", "first", "start at this `PLACE`")
	cmd.Flags().BoolVar(&o.Follow, "follow", false, "wait for new messages until interrupted")
	cmd.Flags().StringVar(&o.Reader, "reader", "", "store the position under `NAME`, and start at the one stored there")
	cmd.Flags().BoolVar(&o.Reset, "reset", false, "with --reader: start at --from even if a position is stored")
	cmd.Flags().Uint64Var(&o.Count, "count", 0, "stop after `N` messages; 0 is unlimited")
	cmd.Flags().StringVar(&o.Out, "out", "-", "write each body to the file `DIR`/OFFSET; - is standard output")
	_ = cmd.RegisterFlagCompletionFunc("from", completeFlag("first", "last", "next")) // the flag exists
	selector := historyFlags(cmd)
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) (err error) {
		o.Selector, err = selector()
		switch {
		case err != nil:
			return err
		case o.Reader == "" && cmd.Flags().Changed("reader"):
			return errors.New("--reader is empty; nothing was read")
		case o.Reader == "" && o.Reset:
			return errors.New("--reset requires --reader; nothing was read")
		}
		o.JSON, o.FromGiven = asJSON, cmd.Flags().Changed("from")
		return explainExchange(cmd, args[0], messages.Read(cmd.Context(), remoteOf(cmd), args[0], o))
	})
}
