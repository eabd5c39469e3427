package client

import (
	"context"

	"weida/broker/wire"
	"weida/internal/cluster/feature"
)

// QueueInfo returns a queue's spec and counts. It needs the publish permission. Below cluster version 10, the error is
// wire.NeedsUpgrade.
func (c *Client) QueueInfo(ctx context.Context, queue string) (info wire.QueueInfo, err error) {
	if err := checkReader(queue, ""); err != nil {
		return info, err
	}
	err = c.persist(ctx, func() error {
		if err := c.requireVersion(ctx, queue, feature.AskQueue, 0); err != nil {
			return err
		}
		f, err := c.request(ctx, queue, true, &wire.AskQueue{Queue: queue})
		if err != nil {
			return err
		}
		answer, ok := f.(*wire.QueueInfo)
		if !ok {
			return frameError(f, "in response to ASK_QUEUE")
		}
		info = *answer
		return nil
	})
	return info, err
}
