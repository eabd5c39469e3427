package cluster

import (
	"slices"
	"sync"

	"weida/broker/queue/engine"
)

// changesKept is how many changes a changeJournal remembers at least.
const changesKept = 16_384

// changeJournal lists the open queues whose state or leader has changed. A queue enters it again only after a reader
// has seen it, so a busy queue costs nothing while nobody reads.
type changeJournal struct {
	mu   sync.Mutex
	uids []uint64 // guarded by mu; the oldest first
	end  uint64   // guarded by mu; how many there have been
}

func (j *changeJournal) add(uid uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.uids) == 2*changesKept {
		j.uids = slices.Delete(j.uids, 0, changesKept)
	}
	j.uids = append(j.uids, uid)
	j.end++
}

// skip forgets all changes, so that each reader looks at all queues.
func (j *changeJournal) skip() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.uids = nil
	j.end++
}

// since returns false if the journal has forgotten some of the changes.
func (j *changeJournal) since(cursor uint64) (uids []uint64, next uint64, complete bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if behind := j.end - cursor; behind <= uint64(len(j.uids)) {
		return slices.Clone(j.uids[len(j.uids)-int(behind):]), j.end, true
	}
	return nil, j.end, false
}

// QueueChanges are the queues that have changed after a cursor.
type QueueChanges struct {
	Open []*engine.Queue
	UIDs []uint64 // also has the members of pools that have closed
	All  bool     // any queue may have changed; Open then has all, and UIDs none
	Next uint64   // the next cursor
}

// ChangedSince returns at least the queues that have opened, applied an entry or changed their leader after a
// cursor. The first cursor is 0. A reader that keeps up thus visits no idle queue.
func (t *Queues) ChangedSince(cursor uint64) QueueChanges {
	uids, next, complete := t.changes.since(cursor)
	var list []*engine.Queue
	if !complete {
		list = t.Unsorted()
	}
	slices.Sort(uids)
	uids = slices.Compact(uids)
	for _, uid := range uids {
		if q := t.byGroup(uid); q != nil {
			list = append(list, q)
		}
	}
	add := t.changes.add
	for _, q := range list {
		q.OnNextChange(&add)
	}
	return QueueChanges{list, uids, !complete, next}
}
