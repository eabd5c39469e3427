package backup

import (
	"context"
	"slices"

	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
)

// A dead message with several targets stays in its queue until all have their copies. This file keeps a restore from
// sending it again to those that had theirs.

// saveCopies writes which of the backup's queues have copies of the queue's dead messages. Those queues are copied
// later, or during a hold of this one, so the backup has each such copy unless it was consumed.
func (c *queueCopy) saveCopies(ctx context.Context) error {
	var list []wire.Copies
	err := c.read(ctx, func() (err error) {
		list, err = c.client.Copies(ctx, c.name, c.uid)
		return err
	})
	for len(list) > 0 && err == nil {
		uid, copies := list[0].Target, archive.Copies{Target: c.names[list[0].Target]}
		for ; len(list) > 0 && list[0].Target == uid; list = list[1:] {
			copies.Offsets.Add(archive.Range{First: list[0].First, End: list[0].First + list[0].Count})
		}
		if copies.Target != "" {
			err = c.writer.Copies(copies)
		}
	}
	return err
}

// restoredCopies has the offsets of the dead messages that each restored queue has, by its uid in the cluster.
type restoredCopies map[uint64]archive.Ranges

// copiesOf leaves out the targets that are not restored, because only the backup has their copies.
func (r *restoreRun) copiesOf(s *restoreStep, queues []*restoreStep) restoredCopies {
	all := make(restoredCopies)
	for _, c := range s.queue.Copies {
		if i := slices.IndexFunc(queues, func(q *restoreStep) bool { return q.queue.Name == c.Target }); i >= 0 {
			all[queues[i].existing.Metadata.UID] = c.Offsets
		}
	}
	return all
}

// targets returns the uids of the queues that have the message at an offset, in rising order.
func (c restoredCopies) targets(offset uint64) (uids []uint64) {
	for uid, offsets := range c {
		if offsets.Has(offset) {
			uids = append(uids, uid)
		}
	}
	slices.Sort(uids)
	return uids[:min(len(uids), wire.CopiedToMax)]
}
