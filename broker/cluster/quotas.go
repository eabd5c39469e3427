package cluster

import (
	"context"

	"weida/broker/cluster/dormant"
	"weida/broker/nodecall"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/quota"
)

var reportSizes = nodecall.Declare(&calls, "quotaSizes",
	func(m *Manager, _ context.Context, since quota.Cursor) (quota.Report, error) {
		return m.Quotas.Report(since), nil
	})

// sampleSizes implements quota.Options.Sample. It wakes no queue.
func (m *Manager) sampleSizes(since quota.Position, covered func(string) bool) (sizes []quota.Size, _ quota.Position) {
	changed := m.Queues.ChangedSince(since.Open)
	closed := m.DormantSet.Since(dormant.Cursor(since.Dormant)) // second, for a replica that closes meanwhile
	for _, c := range closed.List {
		if s := c.Summary; m.Dormant(s.Group.ID) == s && covered(s.Group.Queue) {
			size := s.Size
			size.Term = max(s.Group.Term, 1) // a dormant follower has had its leader's whole log
			sizes = append(sizes, size)
		}
	}
	for _, p := range m.Queues.allPools() {
		sizes = append(sizes, p.closedSizes(changed.UIDs, changed.All, covered)...)
	}
	for _, q := range changed.Open {
		if l := q.Leadership(); reportsSize(l) && covered(q.Name()) {
			sizes = append(sizes, SizeOf(q, l))
		}
	}
	return sizes, quota.Position{Open: changed.Next, Dormant: uint64(closed.Next)}
}

// reportsSize reports whether a replica leads, or knows no leader that could report in its place.
func reportsSize(l engine.Leadership) bool { return l.Local != nil || l.Leader.Node == 0 }

// sizeTerm returns quota.Size.Term.
func sizeTerm(l engine.Leadership) uint64 {
	if l.Local == nil {
		return 0
	}
	return max(uint64(l.Term), 1)
}

// SizeOf returns what an open replica counts towards its quotas.
func SizeOf(q *engine.Queue, l engine.Leadership) quota.Size {
	size := quota.Size{UID: uint64(q.ID()), Term: sizeTerm(l)}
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

func (m *Manager) newLedger() *quota.Ledger {
	return quota.NewLedger(quota.Options{
		Registry: m.Registry, Sample: m.sampleSizes,
		Peers: func() (numbers []uint64) {
			for _, other := range m.Members.Others() {
				if m.Members.Reaches(other.Number()) {
					numbers = append(numbers, other.Number())
				}
			}
			return numbers
		},
		Ask: func(ctx context.Context, number uint64, since quota.Cursor) (quota.Report, error) {
			return reportSizes.On(ctx, m.Members, number, since)
		},
	})
}
