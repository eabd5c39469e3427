package client

import (
	"context"

	"weida/broker/wire"
)

// QueueInfo returns a queue's spec and counts. It needs the publish permission.
func (c *Client) QueueInfo(ctx context.Context, queue string) (info wire.QueueInfo, err error) {
	if err := checkReader(queue, ""); err != nil {
		return info, err
	}
	err = c.persist(ctx, func() error {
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
	return info, unlessOlder(err)
}
