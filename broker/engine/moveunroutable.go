package engine

import (
	"context"
	"slices"
	"strings"
	"time"

	"weida/broker/queue"
	"weida/internal/cluster/feature"
)

// A maximum length asks the queue to discard messages. Its dead letters would undo that if they waited for a binding,
// so those that no binding matches are dropped. This node's registry may lack a binding that a client has made before
// the death. The Mover therefore lets the registry catch up, and routes the messages again.

// catchUpPause is how long unroutable messages wait after the registry has failed to catch up.
const catchUpPause = 10 * time.Second

// currentPort is a MovePort whose registry can catch up. With any other, no message is dropped.
type currentPort interface {
	// CatchUp waits until the registry has all that the control leader has, and reports whether it does.
	CatchUp(ctx context.Context) bool
}

// mayDrop reports whether a plan may drop unroutable messages now.
func (m *Mover) mayDrop(now time.Time) bool {
	spec := m.q.spec.Load()
	_, current := m.port.(currentPort)
	// Up to cluster version 8, only the ignored arguments record this strategy.
	keeps := spec.Delivery.KeepUnroutable ||
		strings.Contains(spec.IgnoredArguments, "x-dead-letter-strategy=at-least-once")
	return current && !keeps && spec.Delivery.HasMaxLength() && !now.Before(m.dropsFrom) &&
		m.q.proposer.reached(feature.UnroutableDrops)
}

func (p *deadLetterPlanner) isUnroutable(msg *queue.Message) bool {
	return p.drops && p.view.MayDrop(msg.Offset) && p.router.route(msg).unmatched && !p.m.source.isRestored(msg.Offset)
}

// dropUnroutable drops those of some dead messages that the current bindings do not match either. It returns the plan
// for the other messages.
func (m *Mover) dropUnroutable(ctx context.Context, offsets []uint64) (*deadLetterPlan, *moveFailure) {
	if port, ok := m.port.(currentPort); !ok || !port.CatchUp(ctx) {
		m.dropsFrom = m.q.o.Clock.Now().Add(catchUpPause)
	}
	plan := m.planDeadLetters()
	offsets = slices.DeleteFunc(offsets, func(offset uint64) bool { return !slices.Contains(plan.unroutable, offset) })
	if len(offsets) == 0 {
		return plan, nil
	}
	_, f := m.commit(ctx, queue.Command{Kind: queue.EndDead, Unroutable: true, Move: &queue.MoveRequest{Offsets: offsets}})
	return plan, f
}
