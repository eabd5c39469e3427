package messages

import (
	"context"
	"fmt"
	"os"
	"time"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/internal/text/timestamp"
)

// History describes a queue's history and its named readers.
func History(ctx context.Context, cluster remote.Cluster, queue string) (client.History, error) {
	c, h, err := dialHistory(ctx, cluster, queue)
	if err == nil {
		c.Close()
	}
	return h, err
}

// dialHistory is History, and also returns the client, which the caller closes.
func dialHistory(ctx context.Context, cluster remote.Cluster, queue string) (
	c *client.Client, h client.History, err error,
) {
	if err := CheckNames(queue, "", ""); err != nil {
		return nil, h, err
	}
	waits := cluster.AwaitQueue(ctx, queue)
	if c, err = cluster.Dial(ctx); err == nil {
		if h, err = c.History(ctx, queue, ""); err != nil {
			c.Close()
		}
	}
	return c, h, wording.AsRead(waits.End(ctx, interruptedAs(ctx, err, "nothing was changed")))
}

// parsePlace reads a PLACE. It takes a time without a zone as local, and says so.
func parsePlace(flag, text string) (wire.Start, error) {
	place, err := client.ParseStart(text)
	if t, ok := timestamp.Parse(text, time.Local); ok && err != nil {
		fmt.Fprintf(os.Stderr, "--%s has no time zone, so the local one is assumed: %s\n", flag,
			t.Format(time.RFC3339+" (MST)"))
		place, err = client.ParseStart(t.Format(time.RFC3339Nano))
	}
	if err != nil {
		return place, fmt.Errorf("--%s: %w; nothing was read", flag, err)
	}
	return place, nil
}

func warnOfTruncation(start wire.Reading) {
	if start.Truncated {
		fmt.Fprintf(os.Stderr, "warning: some messages since that time are cut; the history begins at offset %d\n",
			start.First)
	}
}

// gapCount counts the offsets in the gaps that a command has reported.
type gapCount uint64

func (n *gapCount) report(queue string, gap *wire.Gap) {
	*n += gapCount(gap.End - gap.From)
	fmt.Fprintf(os.Stderr, "%s: gap: the offsets %d to %d were %v\n", wording.Printable(queue), gap.From, gap.End-1,
		gap.Reason)
}

func (n *gapCount) err() error {
	if *n == 0 {
		return nil
	}
	return exit.Errorf(exit.Refused, "the history had gaps of %s in all [E%d]", wording.Amount(uint64(*n), "message"),
		uint64(wire.HistoryGap))
}
