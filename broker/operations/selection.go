package operations

import (
	"context"
	"slices"

	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/queue/mover"
	"weida/broker/wire"
)

// This file searches messages, and removes or moves selected ones.

var searchMessages = declareOnLeader(leaderCall[status.SearchQuery, status.SearchResult]{
	name: "search", serve: ledQueue.search,
})

// Search implements admin.Node.
func (o *Node) Search(ctx context.Context, uid uint64, q status.SearchQuery) (status.SearchResult, error) {
	return searchMessages.onLeader(ctx, o, uid, q)
}

func (l ledQueue) search(ctx context.Context, q status.SearchQuery) (r status.SearchResult, _ *wire.Error) {
	if err := l.needsBacklog("A search examines only a backlog"); err != nil {
		return r, err
	}
	term := l.q.Leadership().Term // first, so that a later data-loss event has a higher one
	r, err := l.node.searcher.Search(ctx, l.q, &q)
	if err != nil {
		return r, &wire.Error{Code: wire.BadRequest, Detail: err.Error()}
	}
	if l.term.Context().Err() != nil { // a replica that has stopped cannot read its bodies
		return r, notLeading()
	}
	r.UID, r.Term = uint64(l.q.ID()), uint64(term)
	return r, nil
}

// selectionReply also says what a move did before its error.
type selectionReply struct {
	status.SelectionResponse
	Code   wire.Code `json:"code,omitempty"`
	Detail string    `json:"detail,omitempty"`
}

var takeSelection = declareOnLeader(leaderCall[status.SelectionRequest, selectionReply]{
	name: "selection", serve: ledQueue.takeSelection,
	changes: func(r status.SelectionRequest) bool { return !r.DryRun },
})

// TakeSelection implements admin.Node.
func (o *Node) TakeSelection(ctx context.Context, uid uint64, r status.SelectionRequest) (
	status.SelectionResponse, error,
) {
	reply, err := takeSelection.onLeader(ctx, o, uid, r)
	if reply.Code != 0 {
		err = &wire.Error{Code: reply.Code, Detail: reply.Detail}
	}
	return reply.SelectionResponse, err
}

func (l ledQueue) takeSelection(ctx context.Context, r status.SelectionRequest) (a selectionReply, _ *wire.Error) {
	if err := l.needsBacklog("Single messages cannot be taken out of a history"); err != nil {
		return a, err
	}
	if err := l.confirmLeadership(ctx); err != nil {
		return a, err
	}
	x := &queue.Selection{
		Offsets: slices.Compact(slices.Sorted(slices.Values(r.Offsets))), Term: r.Term, SkipGone: r.SkipGone,
		SkipHeld: r.SkipHeld,
	}
	if x.Term == 0 {
		l.q.Read(func(s *queue.State) { x.Term = acknowledgedTerm(s) })
	}
	if r.To != 0 {
		return l.moveSelected(ctx, x, &r)
	}
	selected, err := l.q.Select(x)
	a.Count, a.Gone, a.Held = uint64(len(selected.Messages)), selected.Gone, selected.Held
	if err != nil || r.DryRun || a.Count == 0 {
		return a, err
	}
	switch e, err := l.ask(ctx, queue.Command{Kind: queue.Remove, Selection: x}); {
	case err != nil:
		return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
	case e.Kind == queue.Refused:
		return a, l.q.SelectionError(e)
	default: // consumers may have taken or returned some meanwhile
		a.Count, a.Held = e.Count, uint64(len(x.Offsets))-a.Gone-e.Count
	}
	return a, nil
}

// acknowledgedTerm returns the term of the last data-loss event that an operator has acknowledged, or 0.
func acknowledgedTerm(s *queue.State) uint64 {
	count, latest := s.Losses()
	if open := count - s.AcknowledgedLosses(); open < uint64(len(latest)) {
		return latest[len(latest)-1-int(open)].Term
	}
	return 0
}

func (l ledQueue) moveSelected(ctx context.Context, x *queue.Selection, r *status.SelectionRequest) (
	a selectionReply, _ *wire.Error,
) {
	selected, _ := l.q.Select(new(*x)) // the move reports any error
	res := l.node.redriveHere(ctx, uint64(l.q.ID()),
		mover.RedriveRequest{To: r.To, Selection: x, DryRun: r.DryRun, AllowDrops: r.AllowDrops})
	var target capacity.Target
	for name, n := range res.Moved { // it has at most one
		target = l.node.targetOf(name, r.AllowDrops)
		a.Count, a.Bytes, a.Notes = n, res.Bytes[name], moveNotes(selected.Messages, target)
	}
	a.Pending, a.Gone, a.Held = res.Pending, res.Skipped[mover.SkipGone], res.Skipped[mover.SkipHeld]
	switch {
	case res.Code == wire.LedElsewhere && a.Count == 0:
		return a, notLeading()
	case a.Pending > 0 && !slices.Contains([]wire.Code{wire.QueueFull, wire.TooLarge}, res.Code):
		a.Code, a.Detail = wire.MutationIndeterminate, "The target has not confirmed all messages; the queue's leader "+
			"completes their move"
	case res.Code == wire.LedElsewhere:
		a.Code, a.Detail = wire.MutationIndeterminate, "The queue's leader has changed during the move"
	case res.Code == 0 && r.DryRun && a.Count > 0:
		losses, err := l.node.previewTarget(ctx, target, withEarlier(loadOf(&res, target.Queue.Metadata.Name), r))
		a.Notes = append(a.Notes, losses...)
		return a, err
	default:
		a.Code, a.Detail = res.Code, res.Detail
	}
	return a, nil
}

// withEarlier adds the earlier parts of a dry run to a part. It assumes that headers have the same share in them.
func withEarlier(part capacity.Load, r *status.SelectionRequest) capacity.Load {
	earlier := loadOfCost(uint64(r.EarlierCount), r.EarlierBytes)
	earlier.HeaderBytes = uint64(float64(earlier.Bytes) * float64(part.HeaderBytes) / float64(max(part.Bytes, 1)))
	return part.Plus(earlier)
}

// moveNotes says how their target can drop some messages later.
func moveNotes(messages []queue.Message, target capacity.Target) []string {
	notes := target.MoveNotes()
	if slices.ContainsFunc(messages, func(m queue.Message) bool { return m.Expires != 0 }) {
		notes = append(notes, "times to live go on in the target: messages that reach their own "+
			capacity.FateOfDead(&target.Queue.Spec.Delivery))
	}
	isDelayed := func(m queue.Message) bool { return m.Due != 0 && m.Attempt == 0 }
	if target.Queue.Spec.Stream && slices.ContainsFunc(messages, isDelayed) {
		notes = append(notes, "the target is a stream: delayed messages lose their delay, and readers get them at once")
	}
	return notes
}
