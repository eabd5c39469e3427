package backup

import (
	"context"
	"fmt"
	"maps"
	"path"
	"strconv"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
)

// This file fails a backup during which messages have moved to a queue that it did not copy afterwards.

// activityLag is more than the time by which a queue's record of a producer's last activity can be too early.
const activityLag = 5 * time.Second

// checkRedrives fails if messages were redriven or moved from a queue since before was listed. Such a message may have
// gone to a queue that was copied already, and be in no copy.
func (b *backupRun) checkRedrives(ctx context.Context, before []*adminclient.Resource) error {
	redriven := make(map[uint64]uint64) // by uid; a queue without counts is taken to have had none
	for _, it := range before {
		if it.Live != nil {
			redriven[it.Metadata.UID] = it.Live.Redriven
		} else if !neverPlaced(it) {
			redriven[it.Metadata.UID] = 0
		}
	}
	waiting := retrier{timeout: b.Timeout}
	return waiting.do(ctx, func() error {
		after, err := listWithDelays(ctx, b.api, control.KindQueue, adminclient.ListOptions{})
		for _, it := range after {
			n, copied := redriven[it.Metadata.UID]
			switch {
			case !copied || it.Status.Destroying:
			case it.Live == nil:
				err = countsUnknown(it)
			case it.Live.Redriven > n:
				return exit.Errorf(exit.Refused, "a redrive, a move or a hand-over took %s from queue/%s during the "+
					"backup, which may lack them; take the backup again",
					wording.Amount(it.Live.Redriven-n, "message"), it.Metadata.Name)
			default:
				delete(redriven, it.Metadata.UID)
			}
		}
		return err
	})
}

// copiedQueue is a queue as the backup has listed it, with its place in the order of the copies.
type copiedQueue struct {
	name     string
	live     status.Live // zero if the list had no counts
	position int
	// safeFrom is the position of the first copy that cannot miss this queue's dead letters. It is the next one, or the
	// one before which the queue's hold began.
	safeFrom int
}

// copyOrder has the queues whose messages the backup has read, by uid.
type copyOrder map[uint64]copiedQueue

func newCopyOrder(queues []*adminclient.Resource, toHold map[int][]*adminclient.Resource) copyOrder {
	order := make(copyOrder, len(queues))
	for i, it := range queues {
		if neverPlaced(it) {
			continue
		}
		q := copiedQueue{name: it.Metadata.Name, position: i, safeFrom: i + 1}
		if it.Live != nil {
			q.live = *it.Live
		}
		order[it.Metadata.UID] = q
	}
	for first, sources := range toHold {
		for _, it := range sources {
			if q, copied := order[it.Metadata.UID]; copied {
				q.safeFrom = min(q.safeFrom, first)
				order[it.Metadata.UID] = q
			}
		}
	}
	return order
}

// checkDeadLetters fails if dead letters or due messages have taken a way that the order did not foresee. A queue, a
// binding or a policy may have appeared after the list, and may be gone again. So it asks the targets who has moved
// messages to them.
func (b *backupRun) checkDeadLetters(ctx context.Context, order copyOrder) error {
	waiting := retrier{timeout: b.Timeout}
	return waiting.do(ctx, func() error {
		after, err := listCurrent(ctx, b.api, control.KindQueue, !b.AllowStale)
		if err != nil {
			return err
		}
		sources := order.sources(after)
		for _, it := range after {
			if len(sources) == 0 || neverPlaced(it) || !b.wouldTake(it) {
				continue
			}
			if err := b.checkTarget(ctx, it, order, sources); err != nil {
				return err
			}
		}
		return nil
	})
}

// sources returns the queues that may have moved dead letters between the backup's list and a later one.
func (order copyOrder) sources(after []*adminclient.Resource) copyOrder {
	sources := maps.Clone(order)
	for _, it := range after {
		if it.Live != nil && it.Live.DeadLettered == order[it.Metadata.UID].live.DeadLettered {
			delete(sources, it.Metadata.UID)
		}
	}
	return sources
}

// wouldTake reports whether a backup that began now would copy a queue.
func (b *backupRun) wouldTake(it *adminclient.Resource) bool {
	exclusive := adminclient.As[control.Queue](it).Spec.IsExclusive()
	if exclusive || it.Status.Destroying || (it.Metadata.DeletionTimestamp != 0 && b.takesDelays(it)) {
		return false
	}
	return b.selectsQueue(it)
}

// checkTarget fails if a queue has got messages from one of the sources after its own copy, or has no copy.
func (b *backupRun) checkTarget(ctx context.Context, it *adminclient.Resource, order, sources copyOrder) error {
	if it.Live == nil {
		return countsUnknown(it)
	}
	before, copied := order[it.Metadata.UID]
	if it.Live.In == before.live.In {
		return nil
	}
	producers, err := b.api.Users(ctx, it.Metadata.Name, status.Producers)
	if adminclient.HasCode(err, wire.NoSuchResource, wire.UnknownQueue, wire.QueueDeleted) {
		return nil // its messages were deleted with it
	}
	// Otherwise, a message that has left the queue was settled, and the backup need not have it.
	outlasts := (it.Live.History != nil && !b.SkipHistory) ||
		it.Live.DeadLettered+it.Live.Redriven > before.live.DeadLettered+before.live.Redriven
	for _, p := range producers {
		uid, _ := strconv.ParseUint(path.Base(p.ID), 10, 64) // no queue has the uid 0
		source, moved := sources[uid]
		switch {
		case !moved || !queue.IsMover(p.ID):
		case copied && source.safeFrom <= before.position:
		case p.IdleSeconds > (time.Since(b.listed) + activityLag).Seconds():
		case p.Messages > 0 || outlasts:
			return exit.Errorf(exit.Refused, "messages have moved from queue/%s to queue/%s on a way that was made during "+
				"the backup, which may lack them; take the backup again", source.name, it.Metadata.Name)
		}
	}
	return err
}

// countsUnknown returns the error that makes a check wait for the leader of a queue.
func countsUnknown(it *adminclient.Resource) error {
	return &wire.Error{Code: wire.NotReady, Detail: fmt.Sprintf(
		"The leader of queue/%s does not tell whether messages were moved during the backup", it.Metadata.Name)}
}
