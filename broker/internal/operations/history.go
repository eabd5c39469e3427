package operations

import (
	"weida/broker/engine"
	"weida/broker/wire"
	"weida/internal/admin/status"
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
	return status.HistoryOf(info, q.Readers(), o.cluster.Clocks.Own())
}

// LocalReaders implements httpapi.Operations.
func (o *Node) LocalReaders(uid uint64) []wire.ReaderInfo {
	if q := o.openQueue(uid); q != nil {
		return q.Readers()
	}
	return nil
}
