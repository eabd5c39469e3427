package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/engine"
	"weida/broker/internal/capacity"
	"weida/broker/internal/registry"
	"weida/broker/peer"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/internal/protocol/retry"
)

// The times after which a request of a redrive begins no further part. A dry run gets longer, because each request
// compares only its own messages with the room of the targets.
const (
	redriveTime = 2 * time.Second
	dryRunTime  = 20 * time.Second
)

// Redrive implements httpapi.Operations. It asks the queue's leader for one part after another.
func (o *Node) Redrive(ctx context.Context, r admin.Redrive) (admin.RedriveResponse, error) {
	k, _ := o.registry.QueueOf(r.Queue)
	res := admin.RedriveResponse{
		Queue: k.Metadata.Name, Targets: map[string]uint64{}, Skipped: map[string]uint64{}, Next: r.Start, End: r.End,
		DryRun: r.DryRun,
	}
	if !o.cluster.AwaitVersion(ctx, control.DeliveryVersion) {
		return res, o.needsUpgrade("A redrive", control.DeliveryVersion)
	}
	if k.Spec.Stream {
		return res, &wire.Error{Code: wire.IsStream, Detail: "`weida replay` publishes its messages again"}
	}
	req := engine.RedriveRequest{To: r.To, Allowed: r.Allowed, Denied: r.Denied, From: r.From, DryRun: r.DryRun}
	start, limit, bytes := time.Now(), redriveTime, make(map[string]uint64)
	if r.DryRun {
		limit = dryRunTime
	}
	for progress := start; !res.Done && ctx.Err() == nil; {
		if req.Start, req.End = res.Next, res.End; r.Count != 0 {
			req.Count = r.Count - res.Moved
		}
		part := o.redriveAtLeader(ctx, r.Queue, req)
		addPart(&res, &part)
		for name, n := range part.Bytes {
			bytes[name] += n
		}
		res.Done = r.Count != 0 && res.Moved >= r.Count || part.Code == 0 && res.Next >= res.End
		switch {
		case part.Code != 0 && !retry.Has(part.Code, retry.LeaderMoved):
			res.Done = false
			return res, &wire.Error{Code: part.Code, Detail: part.Detail}
		case part.Code == 0 || len(part.Moved) > 0:
			if progress = time.Now(); progress.Sub(start) > limit {
				return res, o.checkDryRun(ctx, &res, bytes)
			}
		case time.Since(progress) > 2*registry.LeaderTimeout && ctx.Err() == nil:
			return res, &wire.Error{Code: wire.NoQuorum, Detail: "No node that answers leads the queue"}
		default:
			wait.Sleep(ctx, registry.RetryInterval)
		}
	}
	return res, o.checkDryRun(ctx, &res, bytes)
}

// checkDryRun returns the error with which the real run would end, if res is that of a dry run.
func (o *Node) checkDryRun(ctx context.Context, res *admin.RedriveResponse, bytes map[string]uint64) error {
	if res.DryRun {
		if err := o.checkRoom(ctx, capacity.OfRedrive, res.Targets, bytes); err != nil {
			return err
		}
	}
	return nil
}

// checkRoom refuses a move that would add too many messages or bytes to a target. Both are by the target's name, and
// bytes includes the overhead of each message.
func (o *Node) checkRoom(ctx context.Context, boundsOf func(*control.QueueSpec) capacity.Target,
	messages, bytes map[string]uint64,
) *wire.Error {
	for _, name := range slices.Sorted(maps.Keys(messages)) {
		k, _ := o.registry.Queue(name)
		if k.Metadata.DeletionTimestamp != 0 {
			return &wire.Error{Code: wire.QueueClosing, Detail: fmt.Sprintf("The queue %q is being deleted", name)}
		}
		bounds := boundsOf(&k.Spec)
		if !bounds.IsBounded() {
			continue
		}
		live := o.liveAnywhere(ctx, k.Metadata.UID)
		added := bytes[name] - min(bytes[name], messages[name]*control.MessageOverhead)
		if !bounds.Holds(live.Present()+messages[name], live.Bytes+added) {
			return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf("The queue %q has no room for all of "+
				"them; consume its messages, raise its limits or its maximum length, or move fewer", name)}
		}
	}
	return nil
}

// liveAnywhere returns the counts of a queue's leader, or zeros if none answers.
func (o *Node) liveAnywhere(ctx context.Context, uid uint64) admin.Live {
	for _, facts := range o.GroupFacts(ctx, uid) {
		for _, g := range facts.Groups {
			if g.ID == uid && g.Live != nil {
				return *g.Live
			}
		}
	}
	return admin.Live{}
}

func addPart(res *admin.RedriveResponse, part *engine.RedriveResult) {
	for name, n := range part.Moved {
		res.Targets[name] += n
		res.Moved += n
	}
	for reason, n := range part.Skipped {
		res.Skipped[reason] += n
	}
	if part.Code == 0 || len(part.Moved) > 0 { // any earlier move has ended
		res.Pending = part.Pending
	}
	res.Next, res.End = max(res.Next, part.Next), max(res.End, part.End)
}

// redriveAtLeader offers a part to the nodes of the queue's replicas, until one leads.
func (o *Node) redriveAtLeader(ctx context.Context, uid uint64, req engine.RedriveRequest) engine.RedriveResult {
	k, found := o.registry.QueueOf(uid)
	if !found {
		return engine.RedriveResult{Code: wire.NoSuchResource, Detail: "The queue was deleted"}
	}
	for _, node := range o.leaderCandidates(&k) {
		if part := o.redriveAt(ctx, node, uid, req); part.Code != wire.LedElsewhere || len(part.Moved) > 0 {
			return part
		}
	}
	return engine.RedriveResult{Code: wire.LedElsewhere}
}

func (o *Node) redriveAt(ctx context.Context, node, uid uint64, req engine.RedriveRequest) engine.RedriveResult {
	part, err := redrive.forGroup(ctx, o, node, uid, req)
	var down *peer.DownError
	var refused *peer.StreamRefusedError
	switch {
	case err == nil:
		return part
	case req.DryRun || errors.As(err, &down) || errors.As(err, &refused):
		return engine.RedriveResult{Code: wire.LedElsewhere}
	}
	return engine.RedriveResult{
		Code:   wire.MutationIndeterminate,
		Detail: fmt.Sprintf("The node of a replica did not answer, and may have moved more messages: %v", err),
	}
}

var redrive = declare(nodeCall[engine.RedriveRequest, engine.RedriveResult]{
	name: "redrive", version: control.DeliveryVersion,
	serve: func(o *Node, ctx context.Context, uid uint64, req engine.RedriveRequest) (engine.RedriveResult, error) {
		return o.redriveHere(ctx, uid, req), nil
	},
})

// redriveHere runs a part of a redrive if this node leads the queue.
func (o *Node) redriveHere(ctx context.Context, uid uint64, req engine.RedriveRequest) engine.RedriveResult {
	q := o.openQueue(uid)
	if q == nil || o.cluster.Version() < control.DeliveryVersion {
		return engine.RedriveResult{Code: wire.LedElsewhere}
	}
	// The caller's registry may be ahead of this one, and a target that is unknown here would be skipped.
	wait, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if o.registry.AwaitIndex(wait, slices.Max(slices.Concat(req.Allowed, req.Denied, []uint64{req.To}))) != nil {
		return engine.RedriveResult{Code: wire.LedElsewhere}
	}
	return o.cluster.Movers.Redrive(ctx, q, req)
}

// holdRequest asks a queue's leader to set the end of a hold on the queue's moves. It is safe to repeat.
type holdRequest struct {
	ID  uint64        `json:"id"`
	For time.Duration `json:"for"` // 0 ends the hold
}

var hold = declareOnLeader(leaderCall[holdRequest, uint64]{
	name: "hold", version: control.MaintenanceVersion, what: "Holding dead letters", serve: ledQueue.holdMoves,
})

// HoldMoves implements httpapi.Operations.
func (o *Node) HoldMoves(ctx context.Context, uid, id uint64, d time.Duration) (moved uint64, _ error) {
	return hold.onLeader(ctx, o, uid, holdRequest{ID: id, For: d})
}

// holdMoves returns how many messages have left the queue by a move.
func (l ledQueue) holdMoves(ctx context.Context, r holdRequest) (moved uint64, _ *wire.Error) {
	e, err := l.ask(ctx, queue.Command{Kind: queue.HoldMoves, Token: r.ID, Delay: uint64(r.For.Milliseconds())})
	switch {
	case err == nil:
		return e.Count, nil
	case retry.Is(err, retry.LeaderMoved):
		return 0, notLeading()
	}
	return 0, &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
}
