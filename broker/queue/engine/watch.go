package engine

// OnNextChange makes the queue call f with its uid once, when it has next applied an entry or learned of a leader. It
// replaces an earlier function. f runs on the shard, and must not block.
func (q *Queue) OnNextChange(f *func(uid uint64)) { q.watcher.Store(f) }

func (q *Queue) tellWatcher() {
	if q.watcher.Load() != nil { // a load costs a busy queue less than a swap
		(*q.watcher.Swap(nil))(uint64(q.o.ID))
	}
}
