package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/nodecall"
	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
)

func (s *queueRoutes) redriveRoutes() []httpapi.Route {
	return []httpapi.Route{httpapi.JSON(s.redrive, httpapi.Route{
		Method: "POST", Path: "/v1/queues/{name}/redrive", Needs: httpapi.QueueAdmin,
		Summary: "move a dead-letter queue's ready messages back to their origin",
		Params: []httpapi.Param{
			{Name: "to", Doc: "the queue that gets all messages, instead of their origin"},
			{Name: "from", Doc: "move only the messages that came from this queue"},
			{Name: "count", Doc: "the most messages to move"},
			{Name: "start", Doc: "the lowest offset; to continue, next of the previous response"},
			{Name: "end", Doc: "the offset after the highest one; to continue, end of the previous response"},
			{Name: "allowDrops", Doc: "1 goes on although a target's policy then drops messages"},
			paramDryRun, paramYes,
		},
	})}
}

func (s *queueRoutes) redrive(c *httpapi.Call) (res status.RedriveResponse, err error) {
	r, err := parseRedrive(c)
	if err != nil {
		return res, err
	}
	if err := s.findTargets(c, &r); err != nil {
		return res, err
	}
	if r.To != 0 && !r.DryRun { // otherwise each message returns to the queue that its publisher has chosen
		if err := s.admitTransfer(c, false, r.AllowDrops); err != nil {
			return res, err
		}
	}
	if err := s.changes.begin(c); err != nil {
		return res, err
	}
	defer s.changes.end(c)
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	res, err = s.redriver.Redrive(ctx, r)
	c.Note("moved", strconv.FormatUint(res.Moved, 10))
	c.Audit.Unchanged = res.Moved == 0
	if err != nil {
		no := refusedByQueue(err, wire.QueueFull, wire.QueueClosing, wire.QueueDeleted, wire.TooLarge, wire.BadRequest,
			wire.OutOfRange)
		no.Now = &res // what was done before the error
		return res, no
	}
	return res, nil
}

func parseRedrive(c *httpapi.Call) (r status.Redrive, err error) {
	for _, p := range []struct {
		name  string
		least uint64
		into  *uint64
	}{{"count", 1, &r.Count}, {"start", 0, &r.Start}, {"end", 1, &r.End}} {
		if text, given := c.Query[p.name]; given {
			if *p.into, err = strconv.ParseUint(text, 10, 64); err != nil || *p.into < p.least {
				return r, httpapi.Bad("parameter %s is a whole number, %d or more, not %q", p.name, p.least, status.Clip(text))
			}
		}
	}
	for _, name := range []string{"to", "from"} {
		if c.Given(name) && c.Query[name] == "" {
			return r, httpapi.Bad("parameter %s is empty; name a queue, or leave it out", name)
		}
	}
	if c.Query["to"] == c.Name {
		return r, httpapi.Bad("to names the queue itself")
	}
	r.From = c.Query["from"]
	if r.AllowDrops, err = c.Flag("allowDrops"); err != nil {
		return r, err
	}
	if r.AllowDrops {
		c.Note("allowDrops", "true")
	}
	r.DryRun, err = c.Flag("dryRun")
	return r, err
}

// findTargets sets the uids of a redrive. It checks a permission before it tells whether a queue exists.
func (s *queueRoutes) findTargets(c *httpapi.Call, r *status.Redrive) error {
	who, err := c.Principal()
	if err != nil {
		return err
	}
	to := c.Query["to"]
	if err = needs("a redrive", who, access.Consume, c.Name); err == nil && to != "" {
		err = needs("a redrive", who, access.Publish, to)
	}
	if err != nil {
		return err
	}
	reg := s.node.Registry()
	if r.Queue, err = uidOf(&reg, c.Name); err != nil {
		return err
	}
	if to != "" {
		r.To, err = uidOf(&reg, to)
		return err
	}
	for i := range reg.Queues {
		switch q := &reg.Queues[i]; {
		case q.Spec.Delays, q.Spec.Delivery.DeadLetterQueue != c.Name && q.Spec.Delivery.DeadLetterExchange == "":
		case who.May(access.Publish, q.Metadata.Name):
			r.Allowed = append(r.Allowed, q.Metadata.UID)
		default:
			r.Denied = append(r.Denied, q.Metadata.UID)
		}
	}
	return nil
}

// The times after which a request of a redrive begins no further part. A dry run gets longer, because each request
// compares only its own messages with the room of the targets.
const (
	redriveTime = 2 * time.Second
	dryRunTime  = 20 * time.Second
)

// redriver does the work of a redrive. Tests replace it.
type redriver interface {
	Redrive(context.Context, status.Redrive) (status.RedriveResponse, error)
}

// Redrive works for a few seconds at most, unless one message takes longer. After an error, the response says what was
// done before it.
func (o *Operations) Redrive(ctx context.Context, r status.Redrive) (status.RedriveResponse, error) {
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
func (o *Operations) redriveParts(ctx context.Context, r status.Redrive, loads map[string]capacity.Load) (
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

func (o *Operations) targetOf(name string, allowDrops bool) capacity.Target {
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
	serve: func(l ledQueue, _ context.Context, _ struct{}) (uint64, *wire.Error) { return l.Queue.BodyBytes(), nil },
})

// previewTarget returns what a target would lose at once, and the error with which the real run would end.
func (o *Operations) previewTarget(ctx context.Context, t capacity.Target, added capacity.Load) (
	[]string, *wire.Error,
) {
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
func (o *Operations) liveAnywhere(ctx context.Context, uid uint64) status.Live {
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
func (o *Operations) redriveAtLeader(ctx context.Context, uid uint64, req mover.RedriveRequest) mover.RedriveResult {
	k, found := o.registry.QueueOf(uid)
	if !found {
		return mover.RedriveResult{Code: wire.NoSuchResource, Detail: "The queue was deleted"}
	}
	for _, node := range o.cluster.LeaderCandidates(&k) {
		if part := o.redriveAt(ctx, node, uid, req); part.Code != wire.LedElsewhere || len(part.Moved) > 0 {
			return part
		}
	}
	return mover.RedriveResult{Code: wire.LedElsewhere}
}

func (o *Operations) redriveAt(ctx context.Context, node, uid uint64, req mover.RedriveRequest) mover.RedriveResult {
	part, err := redrive.ForGroup(ctx, o.members, node, uid, req)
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

var redrive = nodecall.DeclareForGroup(&calls, "redrive",
	func(o *Operations, ctx context.Context, uid uint64, req mover.RedriveRequest) (mover.RedriveResult, error) {
		return o.redriveHere(ctx, uid, req), nil
	})

// redriveHere runs a part of a redrive if this node leads the queue.
func (o *Operations) redriveHere(ctx context.Context, uid uint64, req mover.RedriveRequest) mover.RedriveResult {
	o.cluster.Wake(ctx, uid)
	q := o.cluster.Queue(uid)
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

var countDrops = declareOnLeader(leaderCall[nodecall.None, status.Drops]{
	name: "countDrops",
	serve: func(l ledQueue, ctx context.Context, _ nodecall.None) (status.Drops, *wire.Error) {
		if err := l.ConfirmLeadership(ctx); err != nil {
			return status.Drops{}, err
		}
		return l.Queue.Drops(), nil
	},
})

// askDrops asks the leader of a move's target for its drops.
func (o *Operations) askDrops(ctx context.Context, uid uint64) (status.Drops, *wire.Error) {
	drops, err := countDrops.onLeader(ctx, o, uid, nodecall.None{})
	if coded, ok := errors.AsType[*wire.Error](err); ok || err == nil {
		return drops, coded
	}
	return drops, &wire.Error{Code: wire.NoQuorum, Detail: err.Error()}
}
