package weidaload

import (
	"context"
	"fmt"
	"io"

	"weida/broker/api/wording"
	"weida/broker/client"
)

// confirmSettles waits until the node has stored a consumer's settles. It fails if one had no effect.
func confirmSettles(ctx context.Context, k *client.Consumer) error {
	stale, err := k.Flush(ctx)
	if err == nil && len(stale) > 0 {
		err = fmt.Errorf("%s had no effect: %w", wording.Amount(uint64(len(stale)), "settle"), stale[0].Err)
	}
	return err
}

// settleAll reads and accepts each delivery, and then calls settled. The client compares a body with its digest.
func settleAll(ctx context.Context, k *client.Consumer, size int64, settled func()) error {
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, d.Body())
		if err != nil {
			return err
		}
		if n != size {
			return fmt.Errorf("a body has %d bytes, want %d", n, size)
		}
		if err := d.Accept(ctx); err != nil {
			return err
		}
		settled()
	}
	return nil
}
