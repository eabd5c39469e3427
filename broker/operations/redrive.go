package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/queue"
	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
)

// The times after which a request of a redrive begins no further part. A dry run gets longer, because each request
// compares only its own messages with the room of the targets.
const (
	redriveTime = 2 * time.Second
	dryRunTime  = 20 * time.Second
)

// Redrive implements admin.Node.
func (o *Node) Redrive(ctx context.Context, r status.Redrive) (status.RedriveResponse, error) {
	loads := make(map[string]capacity.Load)
	res, err := o.redriveParts(ctx, r, loads)
	for _, name := range slices.Sorted(maps.Keys(res.Targets)) {
		target := o.targetOf(name, r.AllowDrops)
		notes := target.MoveNotes()
		if r.DryRun && err == nil {
			losses, refused := o.previewTarget(ctx, target, loads[name])
			if refused != nil {
				err = refused
			}
			notes = append(notes, losses...)
		}
		for _, note := range notes {
			res.Notes = append(res.Notes, name+": "+note)
		}
	}
	return res, err
}

// redriveParts asks the queue's leader for one part after another. A dry run adds each target's load to loads.
func (o *Node) redriveParts(ctx context.Context, r status.Redrive, loads map[string]capacity.Load) (
	status.RedriveResponse, error,
) {
	k, _ := o.registry.QueueOf(r.Queue)
	res := status.RedriveResponse{
		Queue: k.Metadata.Name, Targets: map[string]uint64{}, Skipped: map[string]uint64{}, Next: r.Start, End: r.End,
		DryRun: r.DryRun,
	}
	if k.Spec.Stream {
		return res, &wire.Error{Code: wire.IsStream, Detail: "`weida replay` publishes its messages again"}
	}
	req := mover.RedriveRequest{
		To: r.To, Allowed: r.Allowed, Denied: r.Denied, From: r.From, DryRun: r.DryRun, AllowDrops: r.AllowDrops,
	}
	start, limit := time.Now(), redriveTime
	if r.DryRun {
		limit = dryRunTime
	}
	for progress := start; !res.Done && ctx.Err() == nil; {
		if req.Start, req.End = res.Next, res.End; r.Count != 0 {
			req.Count = r.Count - res.Moved
		}
		part := o.redriveAtLeader(ctx, r.Queue, req)
		addPart(&res, &part)
		for name := range part.Moved {
			loads[name] = loads[name].Plus(loadOf(&part, name))
		}
		res.Done = r.Count != 0 && res.Moved >= r.Count || part.Code == 0 && res.Next >= res.End
		switch {
		case part.Code != 0 && !retry.Has(part.Code, retry.LeaderMoved):
			res.Done = false
			return res, &wire.Error{Code: part.Code, Detail: part.Detail}
		case part.Code == 0 || len(part.Moved) > 0:
			if progress = time.Now(); progress.Sub(start) > limit {
				return res, nil
			}
		case time.Since(progress) > 2*registry.LeaderTimeout && ctx.Err() == nil:
			return res, &wire.Error{Code: wire.NoQuorum, Detail: "No node that answers leads the queue"}
		default:
			wait.Sleep(ctx, registry.RetryInterval)
		}
	}
	return res, nil
}

func (o *Node) targetOf(name string, allowDrops bool) capacity.Target {
	k, _ := o.registry.Queue(name) // a queue that is gone has no bounds
	return capacity.Target{Queue: &k, AllowDrops: allowDrops}
}

// loadOf returns what a dry run would add to a target.
func loadOf(res *mover.RedriveResult, target string) capacity.Load {
	load := loadOfCost(res.Moved[target], res.Bytes[target])
	load.HeaderBytes, load.Grouped = res.HeaderBytes[target], res.Grouped[target]
	return load
}

// loadOfCost is the inverse of capacity.Load.Cost.
func loadOfCost(messages, cost uint64) capacity.Load {
	return capacity.Load{Messages: messages, Bytes: cost - min(cost, messages*control.MessageOverhead)}
}

var bodyBytes = declareOnLeader(leaderCall[struct{}, uint64]{
	name:  "bodyBytes",
	serve: func(l ledQueue, _ context.Context, _ struct{}) (uint64, *wire.Error) { return l.q.BodyBytes(), nil },
})

// previewTarget returns what a target would lose at once, and the error with which the real run would end.
func (o *Node) previewTarget(ctx context.Context, t capacity.Target, added capacity.Load) ([]string, *wire.Error) {
	if meta := &t.Queue.Metadata; meta.DeletionTimestamp != 0 {
		return nil, &wire.Error{Code: wire.QueueClosing, Detail: fmt.Sprintf("The queue %q is being deleted", meta.Name)}
	}
	var has capacity.Contents
	if t.IsBounded() {
		has = capacity.ContentsOf(new(o.liveAnywhere(ctx, t.Queue.Metadata.UID)))
	}
	if t.Queue.Spec.Delivery.MaxLengthBytes != 0 && has.Backlog.Bytes > 0 {
		if n, err := bodyBytes.onLeader(ctx, o, t.Queue.Metadata.UID, struct{}{}); err == nil {
			has.Backlog = has.Backlog.WithBodyBytes(n)
		}
	}
	return append(t.GroupNotes(added), t.Losses(has, added)...), t.Check(has, added)
}

// liveAnywhere returns the counts of a queue's leader, or zeros if none answers.
func (o *Node) liveAnywhere(ctx context.Context, uid uint64) status.Live {
	for _, facts := range o.GroupFacts(ctx, uid) {
		for _, g := range facts.Groups {
			if g.ID == uid && g.Live != nil {
				return *g.Live
			}
		}
	}
	return status.Live{}
}

func addPart(res *status.RedriveResponse, part *mover.RedriveResult) {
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
func (o *Node) redriveAtLeader(ctx context.Context, uid uint64, req mover.RedriveRequest) mover.RedriveResult {
	k, found := o.registry.QueueOf(uid)
	if !found {
		return mover.RedriveResult{Code: wire.NoSuchResource, Detail: "The queue was deleted"}
	}
	for _, node := range o.leaderCandidates(&k) {
		if part := o.redriveAt(ctx, node, uid, req); part.Code != wire.LedElsewhere || len(part.Moved) > 0 {
			return part
		}
	}
	return mover.RedriveResult{Code: wire.LedElsewhere}
}

func (o *Node) redriveAt(ctx context.Context, node, uid uint64, req mover.RedriveRequest) mover.RedriveResult {
	part, err := redrive.forGroup(ctx, o, node, uid, req)
	var down *peer.DownError
	var refused *peer.StreamRefusedError
	switch {
	case err == nil:
		return part
	case req.DryRun || errors.As(err, &down) || errors.As(err, &refused):
		return mover.RedriveResult{Code: wire.LedElsewhere}
	}
	return mover.RedriveResult{
		Code:   wire.MutationIndeterminate,
		Detail: fmt.Sprintf("The node of a replica did not answer, and may have moved more messages: %v", err),
	}
}

var redrive = declare(nodeCall[mover.RedriveRequest, mover.RedriveResult]{
	name: "redrive",
	serve: func(o *Node, ctx context.Context, uid uint64, req mover.RedriveRequest) (mover.RedriveResult, error) {
		return o.redriveHere(ctx, uid, req), nil
	},
})

// redriveHere runs a part of a redrive if this node leads the queue.
func (o *Node) redriveHere(ctx context.Context, uid uint64, req mover.RedriveRequest) mover.RedriveResult {
	o.wake(ctx, uid)
	q := o.openQueue(uid)
	if q == nil {
		return mover.RedriveResult{Code: wire.LedElsewhere}
	}
	// The caller's registry may be ahead of this one, and a target that is unknown here would be skipped.
	wait, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if o.registry.AwaitIndex(wait, slices.Max(slices.Concat(req.Allowed, req.Denied, []uint64{req.To}))) != nil {
		return mover.RedriveResult{Code: wire.LedElsewhere}
	}
	req.AskDrops = o.askDrops
	return o.cluster.Movers.Redrive(ctx, q, req)
}

var countDrops = declareOnLeader(leaderCall[none, status.Drops]{
	name: "countDrops",
	serve: func(l ledQueue, ctx context.Context, _ none) (status.Drops, *wire.Error) {
		if err := l.confirmLeadership(ctx); err != nil {
			return status.Drops{}, err
		}
		return l.q.Drops(), nil
	},
})

// askDrops asks the leader of a move's target for its drops.
func (o *Node) askDrops(ctx context.Context, uid uint64) (status.Drops, *wire.Error) {
	drops, err := countDrops.onLeader(ctx, o, uid, none{})
	if coded, ok := errors.AsType[*wire.Error](err); ok || err == nil {
		return drops, coded
	}
	return drops, &wire.Error{Code: wire.NoQuorum, Detail: err.Error()}
}

// holdRequest asks a queue's leader to set the end of a hold on the queue's moves. It is safe to repeat.
type holdRequest struct {
	ID  uint64        `json:"id"`
	For time.Duration `json:"for"` // 0 ends the hold
}

var hold = declareOnLeader(leaderCall[holdRequest, uint64]{
	name: "hold", serve: ledQueue.holdMoves,
})

// HoldMoves implements admin.Node.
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
