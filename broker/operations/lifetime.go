package operations

import (
	"context"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/control/feature"
	declarer "weida/broker/rabbit/declare"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

const (
	// heldRetry is how long a queue's expiry waits for a node that has not answered.
	heldRetry = time.Second
	// absentPatience limits that wait for a node without a link. A node that has only paused is back by then.
	absentPatience = 15 * time.Second
)

var askHeld = nodeFunc("held",
	func(o *Node, _ context.Context, queue string) (time.Duration, error) {
		return o.Ports.AMQP.Load().Held(queue), nil
	})

// Held returns how long the AMQP clients of all nodes still hold a queue; see declare.Declarer.Held. overdue is the
// time since the end of its lifetime.
func (o *Node) Held(ctx context.Context, k *control.Queue, overdue time.Duration) time.Duration {
	if !declarer.CanBeHeld(&k.Spec) {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, amqpAskTimeout)
	defer cancel()
	others := askAll(o.others(), func(member *control.Node) time.Duration {
		if !o.reaches(member.Number()) {
			return min(absentPatience-overdue, heldRetry)
		}
		left, err := askHeld.on(ctx, o, member.Number(), k.Metadata.Name)
		if err != nil {
			return heldRetry
		}
		return left
	})
	return slices.Max(append(others, o.Ports.AMQP.Load().Held(k.Metadata.Name)))
}

// endAbandoned may be repeated, because the queue's log decides.
var endAbandoned = declareOnLeader(leaderCall[none, bool]{
	name: "endAbandoned",
	serve: func(l ledQueue, ctx context.Context, _ none) (bool, *wire.Error) {
		term := l.q.Leadership().Local
		ended := l.node.cluster.EndAbandoned(ctx, l.q)
		if !ended && (term == nil || l.q.Leadership().Local != term) {
			return false, notLeading()
		}
		return ended, nil
	},
})

// DeleteAbandoned deletes a queue with DeleteOnCancel if it has no consumer and no unsettled message. It waits until no
// node routes to the queue any more. After a failure, the queue ends at its usual time.
func (o *Node) DeleteAbandoned(ctx context.Context, uid uint64) {
	if ended, _ := endAbandoned.onLeader(ctx, o, uid, none{}); !ended {
		return
	}
	var version uint64
	if o.registry.Await(ctx, func(s *control.State) bool {
		k, exists := s.QueueOf(uid)
		version = s.Version()
		return !exists || declarer.IsDeleting(&k)
	}) == nil {
		o.awaitOthers(ctx, version)
	}
}

// endConditions are those of a deletion over AMQP.
type endConditions struct {
	IfEmpty  bool `json:"ifEmpty"`
	IfUnused bool `json:"ifUnused"`
}

// endIf may be repeated, because the queue's log decides.
var endIf = declareOnLeader(leaderCall[endConditions, bool]{
	name: "endIf",
	serve: func(l ledQueue, ctx context.Context, c endConditions) (bool, *wire.Error) {
		ended, err := l.q.EndIf(ctx, c.IfEmpty, c.IfUnused)
		if retry.Is(err, retry.LeaderMoved) {
			err = notLeading()
		}
		return ended, err
	},
})

// EndQueueIf is declare.Options.EndIf.
func (o *Node) EndQueueIf(ctx context.Context, uid uint64, ifEmpty, ifUnused bool) (bool, error) {
	if o.cluster.Version() < feature.ConditionalEnds {
		return true, nil
	}
	return endIf.onLeader(ctx, o, uid, endConditions{ifEmpty, ifUnused})
}
