package listeners

import (
	"context"
	"slices"
	"time"

	"weida/broker/cluster"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/nodecall"
	"weida/broker/rabbit/declare"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

const (
	// heldRetry is how long a queue's expiry waits for a node that has not answered.
	heldRetry = time.Second
	// absentPatience limits that wait for a node without a link. A node that has only paused is back by then.
	absentPatience = 15 * time.Second
)

var askHeld = nodecall.Declare(&calls, "held",
	func(p *Peers, _ context.Context, queue string) (time.Duration, error) {
		return p.own().Held(queue), nil
	})

// Held returns how long the AMQP clients of all nodes still hold a queue; see declare.Declarer.Held. overdue is the
// time since the end of its lifetime.
func (p *Peers) Held(ctx context.Context, k *control.Queue, overdue time.Duration) time.Duration {
	if !declare.CanBeHeld(&k.Spec) {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, nodecall.ReadTimeout)
	defer cancel()
	others := nodecall.AskAll(p.members.Others(), func(member *control.Node) time.Duration {
		if !p.members.Reaches(member.Number()) {
			return min(absentPatience-overdue, heldRetry)
		}
		left, err := askHeld.On(ctx, p.members, member.Number(), k.Metadata.Name)
		if err != nil {
			return heldRetry
		}
		return left
	})
	return slices.Max(append(others, p.own().Held(k.Metadata.Name)))
}

// endAbandoned may be repeated, because the queue's log decides.
var endAbandoned = cluster.DeclareOnLeader("endAbandoned", nil,
	func(l cluster.LedQueue, ctx context.Context, _ nodecall.None) (bool, *wire.Error) {
		term := l.Queue.Leadership().Local
		ended := l.Cluster.EndAbandoned(ctx, l.Queue)
		if !ended && (term == nil || l.Queue.Leadership().Local != term) {
			return false, cluster.NotLeading()
		}
		return ended, nil
	})

// DeleteAbandoned deletes a queue with DeleteOnCancel if it has no consumer and no unsettled message. It waits until no
// node routes to the queue any more. After a failure, the queue ends at its usual time.
func (p *Peers) DeleteAbandoned(ctx context.Context, uid uint64) {
	if ended, _ := endAbandoned.OnLeader(ctx, p.cluster, uid, nodecall.None{}); !ended {
		return
	}
	var version uint64
	if p.registry.Await(ctx, func(s *control.State) bool {
		k, exists := s.QueueOf(uid)
		version = s.Version()
		return !exists || declare.IsDeleting(&k)
	}) == nil {
		p.routers.AwaitOthers(ctx, version)
	}
}

// endConditions are those of a deletion over AMQP.
type endConditions struct {
	IfEmpty  bool `json:"ifEmpty"`
	IfUnused bool `json:"ifUnused"`
}

// endIf may be repeated, because the queue's log decides.
var endIf = cluster.DeclareOnLeader("endIf", nil,
	func(l cluster.LedQueue, ctx context.Context, c endConditions) (bool, *wire.Error) {
		ended, err := l.Queue.EndIf(ctx, c.IfEmpty, c.IfUnused)
		if retry.Is(err, retry.LeaderMoved) {
			err = cluster.NotLeading()
		}
		return ended, err
	})

// EndQueueIf is declare.Options.EndIf.
func (p *Peers) EndQueueIf(ctx context.Context, uid uint64, ifEmpty, ifUnused bool) (bool, error) {
	if p.cluster.Version() < feature.ConditionalEnds {
		return true, nil
	}
	return endIf.OnLeader(ctx, p.cluster, uid, endConditions{ifEmpty, ifUnused})
}
