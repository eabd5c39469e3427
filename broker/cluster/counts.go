package cluster

import (
	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/queue/engine"
)

// CountsOf returns the part of a queue's live state that its engine knows.
func CountsOf(q *engine.Queue) status.Live {
	live := status.Live{
		Consumers: q.Stats().Consumers, OldestAgeSeconds: q.OldestAge().Seconds(),
		OldestReadyAgeSeconds: q.OldestReadyAge().Seconds(),
	}
	now := q.Time()
	q.Read(func(s *queue.State) {
		keys := s.Keys(now)
		live.Keys = keys.Remembered
		live.Repeats = keys.Repeats
		live.KeyWindowSeconds = float64(keys.Window) / 1000
		setCounts(&live, s.Counts())
		live.Subscriptions = s.Subscriptions()
		live.Producers = s.Producers()
		live.MessageGroups = s.MessageGroups()
		live.Consumers += s.BusyPolls()
		live.RaisedTTL = s.OutlivesPublishTTL()
		live.DataLoss = DataLossOf(s)
	})
	return live
}

func setCounts(live *status.Live, k queue.Counts) {
	live.In = k.In
	live.Ready = k.Ready
	live.Blocked = k.Blocked
	live.Unsettled = k.Unsettled
	live.Delayed = k.Delayed
	live.Dead = k.Dead
	live.Bytes = k.Bytes - queue.MessageCost*k.Present()
	live.Accepted = k.Accepted
	live.Rejected = k.Rejected
	live.Purged = k.Purged
	live.Released = k.Released
	live.TimedOut = k.TimedOut
	live.Dropped = k.Dropped
	live.DeadLettered = k.DeadLettered
	live.Redriven = k.Redriven
	live.Expired = k.Expired
	live.Exhausted = k.Exhausted
	live.Streamed = k.Streamed
}

// DataLossOf returns the data-loss events of a queue, or nil if it has had none.
func DataLossOf(s *queue.State) *status.DataLoss {
	count, latest := s.Losses()
	if count == 0 {
		return nil
	}
	d := &status.DataLoss{Count: count, Acknowledged: s.AcknowledgedLosses()}
	for _, l := range latest {
		d.Events = append(d.Events, status.LossEvent(l))
	}
	return d
}
