package httpapi

import (
	"context"

	"weida/broker/api/status"
)

// ReaderOperations are what the message routes need for the readers of a queue. They ask its leader.
type ReaderOperations interface {
	// Readers describes the readers with and without a name.
	Readers(ctx context.Context, uid uint64, q status.ReadersQuery) (status.ReaderDetails, error)
	// LeaseReader takes, renews, uses or releases a lease on a name.
	LeaseReader(ctx context.Context, uid uint64, r status.ReaderLeaseCall) (status.ReaderLease, error)
}

// ReadersQueryOf returns the query of a request. Holders are shown only to those who may list a queue's consumers.
func ReadersQueryOf(c *Call) status.ReadersQuery {
	return status.ReadersQuery{Name: c.Reader, Holders: QueueViewer.Check(c.Caller.Who, c.Name) == nil}
}
