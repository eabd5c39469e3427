package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/capacity"
	"weida/broker/api/filter"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/queue"
	"weida/broker/queue/mover"
	"weida/broker/wire"
)

// searchCountDefault is how many offsets a search without a count returns at most.
const searchCountDefault = 100

// selectionRoutes searches messages, and removes or moves selected ones.
type selectionRoutes struct {
	*queueRoutes
	messages *httpmsg.Server
}

func (s selectionRoutes) routes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(s.search, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/search", Needs: httpapi.QueueConsumer,
			Summary: "find the offsets of the messages that meet all conditions, as far as one request reads",
			Params: []httpapi.Param{
				{Name: "group", Doc: "the message group"},
				{Name: "header", Doc: "KEY=VALUE; it may be given up to 16 times", Repeats: true},
				{Name: "contains", Doc: "a part of the body; likewise", Repeats: true},
				{Name: "matches", Doc: "a regular expression of RE2 that matches a part of the body; likewise", Repeats: true},
				{Name: "count", Doc: "the most offsets to return; 100 by default, at most 10000"},
				{Name: "from", Doc: "the lowest offset; to continue, next of the previous response"},
				{Name: "end", Doc: "the offset after the highest one; to continue, end of the previous response"},
			},
		}),
		httpapi.JSON(func(c *httpapi.Call) (status.SelectionResponse, error) { return s.take(c, "remove") }, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/remove", Needs: httpapi.QueueAdmin,
			Summary: "delete up to 256 messages by their offsets", Params: []httpapi.Param{paramDryRun},
			Body: status.Selection{},
		}),
		httpapi.JSON(func(c *httpapi.Call) (status.SelectionResponse, error) { return s.take(c, "move") }, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/move", Needs: httpapi.QueueAdmin,
			Summary: "move up to 256 messages to another queue, once and in order",
			Params:  []httpapi.Param{{Name: "to", Doc: "the queue that gets the messages; required"}, paramDryRun, paramYes},
			Body:    status.Selection{},
		}),
	}
}

func (s selectionRoutes) search(c *httpapi.Call) (r status.SearchResult, err error) {
	c.Audit.Logged = true
	c.Note("verb", "search")
	c.Note("name", c.Name)
	q, err := parseSearch(c)
	if err = cmp.Or(err, s.messages.CheckServes(c)); err != nil { // a search reveals what messages contain
		return r, err
	}
	return askQueue(s.queueRoutes, c, searchMessages.with(s.ops, q))
}

func parseSearch(c *httpapi.Call) (q status.SearchQuery, err error) {
	values := c.URL.Query()
	for _, name := range []string{"group", "contains", "matches"} {
		if slices.Contains(values[name], "") {
			return q, httpapi.Bad("the parameter %s is empty, and would select every message; leave it out to mean that", name)
		}
	}
	count, countErr := c.Number("count", searchCountDefault, 1, status.SearchCountMax)
	from, fromErr := c.Number("from", 0, 0, math.MaxUint64)
	end, endErr := c.Number("end", 0, 1, math.MaxUint64)
	if err := cmp.Or(countErr, fromErr, endErr); err != nil {
		return q, err
	}
	q = status.SearchQuery{Group: []byte(c.Query["group"]), From: from, End: end, Count: int(count)}
	q.AddBodyConditions(values["contains"], values["matches"])
	for _, header := range values["header"] {
		q.Headers = append(q.Headers, []byte(header))
	}
	if _, err := filter.Compile(&q); err != nil {
		return q, httpapi.Bad("%v", err)
	}
	return q, nil
}

// take removes or moves the messages of a selection.
func (s selectionRoutes) take(c *httpapi.Call, verb string) (a status.SelectionResponse, err error) {
	c.Note("verb", verb)
	c.Note("name", c.Name)
	var r status.SelectionRequest
	if r.Selection, r.DryRun, err = readLever[status.Selection](c); err != nil {
		return a, err
	}
	if n := len(r.Offsets); n == 0 || n > status.SelectionMax {
		return a, httpapi.Bad("offsets has %d items; it must have 1 to %d", n, status.SelectionMax)
	}
	c.Note("offsets", fmt.Sprint(r.Offsets))
	if r.AllowDrops {
		if verb != "move" {
			return a, httpapi.Bad("allowDrops applies only to a move")
		}
		c.Note("allowDrops", "true")
	}
	if verb == "move" {
		if r.To, err = s.moveTarget(c); err != nil {
			return a, err
		}
	}
	if verb == "move" && !r.DryRun {
		if err := s.admitTransfer(c, true, r.AllowDrops); err != nil {
			return a, err
		}
	}
	a, err = changeQueue(s.queueRoutes, c, func(ctx context.Context, uid uint64) (status.SelectionResponse, error) {
		if r.UID != 0 && r.UID != uid {
			return a, httpapi.Refuse(http.StatusConflict, wire.MessageUnavailable,
				"the queue was deleted and created again after the search, so the offsets name other messages")
		}
		return s.ops.takeSelection(ctx, uid, r)
	})
	a.Queue, a.To, a.DryRun = c.Name, c.Query["to"], r.DryRun
	c.Note("count", strconv.FormatUint(a.Count, 10))
	c.Audit.Unchanged = a.Count == 0
	if no, refused := errors.AsType[*httpapi.Refusal](err); refused && a.Count > 0 {
		no.Now = &a // what was done before the error
	}
	return a, err
}

// moveTarget returns the uid of the queue that a move names. Only a caller with the permissions learns whether it
// exists.
func (s selectionRoutes) moveTarget(c *httpapi.Call) (uint64, error) {
	to := c.Query["to"]
	if to == "" || to == c.Name {
		return 0, httpapi.Bad("the parameter to must name another queue")
	}
	who, err := c.Principal()
	if err == nil {
		err = cmp.Or(needs("a move", who, access.Consume, c.Name), needs("a move", who, access.Publish, to))
	}
	if err != nil {
		return 0, err
	}
	return s.uidOfQueue(c, to)
}

var searchMessages = declareOnLeader(leaderCall[status.SearchQuery, status.SearchResult]{
	name: "search", serve: ledQueue.search,
})

func (l ledQueue) search(ctx context.Context, q status.SearchQuery) (r status.SearchResult, _ *wire.Error) {
	if err := l.needsBacklog("A search examines only a backlog"); err != nil {
		return r, err
	}
	term := l.Queue.Leadership().Term // first, so that a later data-loss event has a higher one
	r, err := l.node.searcher.Search(ctx, l.Queue, &q)
	if err != nil {
		return r, &wire.Error{Code: wire.BadRequest, Detail: err.Error()}
	}
	if l.Term.Context().Err() != nil { // a replica that has stopped cannot read its bodies
		return r, cluster.NotLeading()
	}
	r.UID, r.Term = uint64(l.Queue.ID()), uint64(term)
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

// takeSelection removes or moves messages. After an error, the response says what was done before it.
func (o *Operations) takeSelection(ctx context.Context, uid uint64, r status.SelectionRequest) (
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
	if err := l.ConfirmLeadership(ctx); err != nil {
		return a, err
	}
	x := &queue.Selection{
		Offsets: slices.Compact(slices.Sorted(slices.Values(r.Offsets))), Term: r.Term, SkipGone: r.SkipGone,
		SkipHeld: r.SkipHeld,
	}
	if x.Term == 0 {
		l.Queue.Read(func(s *queue.State) { x.Term = acknowledgedTerm(s) })
	}
	if r.To != 0 {
		return l.moveSelected(ctx, x, &r)
	}
	selected, err := l.Queue.Select(x)
	a.Count, a.Gone, a.Held = uint64(len(selected.Messages)), selected.Gone, selected.Held
	if err != nil || r.DryRun || a.Count == 0 {
		return a, err
	}
	switch e, err := l.Ask(ctx, queue.Command{Kind: queue.Remove, Selection: x}); {
	case err != nil:
		return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: cluster.CauseOf(err)}
	case e.Kind == queue.Refused:
		return a, l.Queue.SelectionError(e)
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
	selected, _ := l.Queue.Select(new(*x)) // the move reports any error
	res := l.node.redriveHere(ctx, uint64(l.Queue.ID()),
		mover.RedriveRequest{To: r.To, Selection: x, DryRun: r.DryRun, AllowDrops: r.AllowDrops})
	var target capacity.Target
	for name, n := range res.Moved { // it has at most one
		target = l.node.targetOf(name, r.AllowDrops)
		a.Count, a.Bytes, a.Notes = n, res.Bytes[name], moveNotes(selected.Messages, target)
	}
	a.Pending, a.Gone, a.Held = res.Pending, res.Skipped[mover.SkipGone], res.Skipped[mover.SkipHeld]
	switch {
	case res.Code == wire.LedElsewhere && a.Count == 0:
		return a, cluster.NotLeading()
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
