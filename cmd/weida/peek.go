package main

import (
	"os"

	"github.com/spf13/cobra"

	"weida/broker/client"
	"weida/broker/control"
	"weida/cmd/weida/internal/messages"
)

// peekCount is the default of --count.
const peekCount = 10

func newPeek() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "peek QUEUE",
		Short: "show messages without consuming them",
		Long: "Prints messages in queue order without delivering or settling them. The output has the format of\n" +
			"`sub`; attempt is the number of deliveries so far. The age of a message, its holder, its last\n" +
			"error, its headers, a remaining delay or time to live, and the reason why it is dead go to\n" +
			"standard error, or with -o json into the message's object.\n\n" +
			"With conditions, the queue's leader searches the messages, and only those that meet all conditions\n" +
			"are shown. Standard error then says how far the search has got.",
		Example: "  weida peek demo\n  weida peek demo --from 4211 --count 1 -o json\n" +
			"  weida peek demo --count 0 --out bodies\n  weida peek orders --group acme --header tenant=acme --contains 4711",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	from := cmd.Flags().Uint64("from", 0, "start at this `OFFSET`")
	count := cmd.Flags().Uint64("count", peekCount, "show at most `N` messages; 0 shows all")
	dir := cmd.Flags().String("out", "-", "write each body to the file `DIR`/OFFSET; - is standard output")
	conditions := addSearchFlags(cmd)
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		o := client.PeekOptions{From: *from, Count: *count, Details: true}
		query, filtered, err := conditions.query()
		if err != nil {
			return err
		}
		var search *messages.Search
		if filtered {
			query.From = *from
			search = &messages.Search{Queue: args[0], Query: query, Count: *count}
			if search.Admin, err = adminOf(cmd); err != nil {
				return err
			}
			defer search.Report(os.Stderr)
		}
		err = messages.Peek(cmd.Context(), remoteOf(cmd), args[0], o, search, *dir, asJSON)
		return explainExchange(cmd, args[0], err)
	})
}
