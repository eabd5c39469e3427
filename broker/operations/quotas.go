package operations

import (
	"context"
	"slices"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/dormant"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/quota"
	"weida/raftstore"
)

var reportSizes = nodeFunc("quotaSizes",
	func(o *Node, _ context.Context, since quota.Cursor) (quota.Report, error) {
		return o.c.Quotas.Report(since), nil
	})

// NewLedger returns the ledger of a node. node returns the node's operations, which need the ledger to be made.
func NewLedger(m *cluster.Manager, node func() *Node) *quota.Ledger {
	return quota.NewLedger(quota.Options{
		Registry: m.Registry,
		Sample: func(since quota.Position, covered func(string) bool) ([]quota.Size, quota.Position) {
			return node().sampleSizes(since, covered)
		},
		Peers: func() (numbers []uint64) {
			for _, other := range node().others() {
				if m.Peers != nil && m.Peers.Links().Reachable(raftstore.NodeID(other.Number())) {
					numbers = append(numbers, other.Number())
				}
			}
			return numbers
		},
		Ask: func(ctx context.Context, number uint64, since quota.Cursor) (quota.Report, error) {
			return reportSizes.on(ctx, node(), number, since)
		},
	})
}

// sampleSizes implements quota.Options.Sample. It wakes no queue.
func (o *Node) sampleSizes(since quota.Position, covered func(string) bool) (sizes []quota.Size, _ quota.Position) {
	open, nextOpen := o.cluster.Queues.ChangedSince(since.Open)
	closed := o.cluster.DormantSet.Since(dormant.Cursor(since.Dormant)) // second, for a replica that closes meanwhile
	for _, c := range closed.List {
		if s := c.Summary; o.cluster.Dormant(s.Group.ID) == s && covered(s.Group.Queue) {
			size := s.Size
			size.Term = max(s.Group.Term, 1) // a dormant follower has had its leader's whole log
			sizes = append(sizes, size)
		}
	}
	for _, q := range open {
		if l := q.Leadership(); (l.Local != nil || l.Leader.Node == 0) && covered(q.Name()) {
			sizes = append(sizes, sizeOf(q, l))
		}
	}
	return sizes, quota.Position{Open: nextOpen, Dormant: uint64(closed.Next)}
}

func sizeOf(q *engine.Queue, l engine.Leadership) quota.Size {
	size := quota.Size{UID: uint64(q.ID())}
	if l.Local != nil {
		size.Term = max(uint64(l.Term), 1)
	}
	q.Read(func(s *queue.State) {
		counts := s.Counts()
		size.Bytes, size.Cuts = int64(s.StoredBytes()), s.CutsAsItTakes()
		if size.Cuts && s.Policy().MaxLength != 0 && counts.Present() > 0 {
			size.Average = int64(counts.Bytes / counts.Present())
		}
		if counts.Unsettled > 0 {
			size.Unsettled = int64(counts.Bytes / counts.Present() * counts.Unsettled)
		}
		size.Consumed = s.Consumers() > 0 || s.Leased()
		size.Worked = counts.Unsettled > 0 || (size.Consumed && counts.Ready > 0)
	})
	return size
}

// withQuotaBytes adds the bytes to the quotas of a copy of the registry, whose lists are shared.
func (o *Node) withQuotaBytes(r status.Registry) status.Registry {
	r.Quotas = slices.Clone(r.Quotas)
	for i := range r.Quotas {
		q := &r.Quotas[i]
		used := *q.Status.Used
		used.Bytes = o.c.Quotas.Bytes(q.Metadata.UID)
		q.Status.Used = &used
	}
	return r
}
