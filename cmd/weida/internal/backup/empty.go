package backup

import (
	"context"
	"maps"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
)

// This file lets a backup save a dormant, empty queue without a read, which would open its replicas.
//
// One request covers a run of queues that follow each other in the backup's order. Its answer ends when another queue
// is read or held, because a dead letter may have moved to the run before that. No queue of the run can have moved one
// to another: each has had no message since it was listed.

// emptyRun says of each queue of a run, by uid, whether it is dormant and empty.
type emptyRun map[uint64]bool

// isEmpty reports whether the first of the remaining queues needs no read.
func (b *backupRun) isEmpty(ctx context.Context, queues []*adminclient.Resource) bool {
	uid := queues[0].Metadata.UID
	if _, asked := b.empty[uid]; asked {
		return b.empty[uid]
	}
	b.empty = make(emptyRun)
	var run []status.EmptyQueue
	for _, it := range queues[:min(len(queues), status.EmptyQueuesMax)] {
		if it.Live == nil || it.Live.Present() > 0 || it.Metadata.DeletionTimestamp != 0 ||
			specOf[control.QueueSpec](it.Spec).KeepsHistory() {
			break
		}
		run = append(run, status.EmptyQueue{UID: it.Metadata.UID, In: it.Live.In})
		b.empty[it.Metadata.UID] = false
	}
	if len(run) == 0 {
		return false
	}
	found, _ := b.api.EmptyQueues(ctx, run) // without an answer, the queues are read
	for _, q := range found {
		b.empty[q.UID] = true
	}
	return b.empty[uid]
}

// forgetEmpty is called after a queue is read or held. It keeps the queues that need a read anyway.
func (run emptyRun) forgetEmpty() {
	maps.DeleteFunc(run, func(_ uint64, empty bool) bool { return empty })
}
