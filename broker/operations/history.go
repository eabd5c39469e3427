package operations

import (
	"weida/broker/api/status"
	"weida/broker/queue/engine"
)

// historyOf returns nil if the queue keeps no history.
func (o *Node) historyOf(q *engine.Queue) *status.History {
	if !q.KeepsHistory() {
		return nil
	}
	info, _, refused := q.History()
	if refused != nil { // the spec has not reached the queue's log yet
		return nil
	}
	h := status.HistoryWith(info, describeReaders(q.ReaderLags(false), info), o.cluster.Clocks.Own())
	h.MissedRecently = q.MissedRecently()
	return h
}
