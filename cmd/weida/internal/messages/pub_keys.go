package messages

import (
	"cmp"
	"context"
	"os"

	"weida/broker/client"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/internal/text/input"
)

// limitToKeys keeps a run within the number of idempotency keys that its queues remember. A longer run would push its
// own first keys out, and its repeat would store every message again.
func limitToKeys(src *source, f *PubOptions, keys uint64) error {
	tooMany := func(unsent string) error {
		return exit.Errorf(exit.Refused, "the run has more than the %d messages whose idempotency keys are remembered, so "+
			"a second run would store them again; %s; raise spec.deduplication.keys of the queue, or use --producer with "+
			"--seq instead", keys, unsent)
	}
	if max(uint64(f.Count), countLines(f.Lines)) > keys {
		return tooMany("nothing was sent")
	}
	next, sent := src.next, uint64(0)
	src.next = func() (client.Message, error) {
		m, err := next()
		sent++
		if err == nil && sent > keys {
			err = tooMany("the rest was not sent")
		}
		return m, err
	}
	return nil
}

// countLines returns the number of lines that can be sent from a regular file, and 0 for any other path.
func countLines(path string) (n uint64) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return 0
	}
	file, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer func() { _ = file.Close() }() // read only
	for lines := input.NewLines(file, lineMax); ; n++ {
		if _, err := lines.Next(); err != nil {
			return n
		}
	}
}

// rememberedKeys returns the fewest keys that a queue of the run remembers. It assumes the default if nobody tells.
func rememberedKeys(ctx context.Context, cluster remote.Cluster, c *client.Client, name string, f *PubOptions) uint64 {
	ctx, cancel := context.WithTimeout(ctx, remote.LookupTimeout)
	defer cancel()
	var keys uint64
	if !f.ToExchange {
		info, _ := askLeader(ctx, c, name)
		keys = info.Spec.Deduplication.Keys
	} else if api, err := cluster.Admin(); err == nil {
		if window, err := api.KeyWindow(ctx, name, f.RoutingKey); err == nil {
			keys = window.Keys
		}
	}
	return cmp.Or(keys, control.DeduplicationKeysDefault)
}
