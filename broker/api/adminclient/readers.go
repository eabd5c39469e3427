package adminclient

import (
	"context"

	"weida/broker/api/status"
	"weida/broker/control"
)

// ReaderDetails describes the readers of a queue, with and without a name.
func (c *Client) ReaderDetails(ctx context.Context, queue string) (*status.ReaderDetails, error) {
	return get[status.ReaderDetails](ctx, c, Path(control.KindQueue, queue)+"/reader-details")
}

// CloseReader ends the reader that has a name. The stored position stays.
func (c *Client) CloseReader(ctx context.Context, queue, name string, dry bool) (*status.CloseResponse, error) {
	r := status.CloseReaderRequest{Name: name}
	return call[status.CloseResponse](ctx, c, postDry(Path(control.KindQueue, queue)+"/close-reader", dry, r))
}

// SetHistoryOrigin records the queue from whose backup a history is restored. It is safe to repeat.
func (c *Client) SetHistoryOrigin(ctx context.Context, queue string, origin status.HistoryOrigin) error {
	_, err := call[status.HistoryOrigin](ctx, c, postDry(Path(control.KindQueue, queue)+"/restored-from", false, origin))
	return err
}

// HistoryOrigins returns what a restore passes to SetHistoryOrigin for a backup of a queue.
func (c *Client) HistoryOrigins(ctx context.Context, queue string) (*status.HistoryOrigins, error) {
	return get[status.HistoryOrigins](ctx, c, Path(control.KindQueue, queue)+"/origins")
}
