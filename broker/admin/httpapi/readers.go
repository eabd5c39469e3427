package httpapi

import (
	"context"

	"weida/broker/api/status"
)

// ReaderOperations are the operations of a node on the readers of a queue. All but LocalReaders ask its leader.
type ReaderOperations interface {
	// LocalReaders returns the named readers that the node's replica of a queue has.
	LocalReaders(uid uint64) []status.Reader
	// Readers describes the readers with and without a name.
	Readers(ctx context.Context, uid uint64, q status.ReadersQuery) (status.ReaderDetails, error)
	// CloseReader ends the stream or the lease that has a name.
	CloseReader(ctx context.Context, uid uint64, name string, dry bool) (status.CloseResponse, error)
	// LeaseReader takes, renews, uses or releases a lease on a name.
	LeaseReader(ctx context.Context, uid uint64, r status.ReaderLeaseCall) (status.ReaderLease, error)
	// HistoryOrigins lists the queues whose messages a history has, and last the queue itself.
	HistoryOrigins(ctx context.Context, uid uint64) (status.HistoryOrigins, error)
	// SetHistoryOrigin records the queue from whose backup a history is restored.
	SetHistoryOrigin(ctx context.Context, uid uint64, origin status.HistoryOrigin, dry bool) error
}

// ReadersQueryOf returns the query of a request. Holders are shown only to those who may list a queue's consumers.
func ReadersQueryOf(c *Call) status.ReadersQuery {
	return status.ReadersQuery{Name: c.Reader, Holders: QueueViewer.Check(c.Caller.Who, c.Name) == nil}
}
