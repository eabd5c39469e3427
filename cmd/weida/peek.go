package main

import (
	"bufio"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/client"
)

// peekCount is the default of --count.
const peekCount = 10

func newPeek() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "peek QUEUE",
		Short: "show messages without consuming them",
		Long: "Prints messages in queue order without delivering or settling them. The output has the format of\n" +
			"`sub`; attempt is the number of deliveries so far. Headers, a remaining delay or time to live,\n" +
			"and the reason why a message is dead go to standard error, or with -o json into the message's object.",
		Example: "  weida peek demo\n  weida peek demo --from 4211 --count 1 -o json\n" +
			"  weida peek demo --count 0 --out bodies",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(queueKind),
	}
	from := cmd.Flags().Uint64("from", 0, "start at this `OFFSET`")
	count := cmd.Flags().Uint64("count", peekCount, "show at most `N` messages; 0 shows all")
	dir := cmd.Flags().String("out", "-", "write each body to the file `DIR`/OFFSET; - is standard output")
	singleFlag(cmd)
	output := outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		asJSON, err := output()
		if err != nil {
			return err
		}
		if err := checkNames(args[0], "", ""); err != nil {
			return err
		}
		bodies, err := openOutDir(*dir, false)
		if err != nil {
			return err
		}
		waits := awaitQueue(cmd, args[0])
		c, err := dial(cmd)
		if err != nil {
			return waits.end(cmd.Context(), err)
		}
		defer c.Close()
		out := bufio.NewWriterSize(os.Stdout, 64<<10)
		o := client.PeekOptions{From: *from, Count: *count, States: true}
		for d, perr := range c.Peek(cmd.Context(), args[0], o) {
			if err = asRead(waits.end(cmd.Context(), perr)); err == nil {
				err = write(d, out, bodies, asJSON)
			}
			if err != nil {
				break
			}
		}
		_ = waits.end(cmd.Context(), nil) // in case the queue was empty
		if cmd.Context().Err() != nil {
			err = errors.New("interrupted; nothing was changed")
		}
		return errors.Join(err, out.Flush())
	}
	return cmd
}
