package mover

import (
	"cmp"
	"context"
	"slices"

	"weida/broker/api/capacity"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// RedriveRequest asks for a part of a redrive: the ready messages among the next queue.MoveMax go back to their origin.
type RedriveRequest struct {
	To uint64 `json:"to,omitempty"` // the uid of the queue that gets all messages, whatever their origin
	// Without To, a message goes only to an origin in Allowed. Denied lists the other queues that name this one as their
	// dead-letter queue. Both are uids.
	Allowed []uint64 `json:"allowed,omitempty"`
	Denied  []uint64 `json:"denied,omitempty"`
	From    string   `json:"from,omitempty"`  // selects the messages of one origin
	Start   uint64   `json:"start,omitempty"` // the lowest offset
	End     uint64   `json:"end,omitempty"`   // the offset after the highest one; 0 is the queue's end now
	Count   uint64   `json:"count,omitempty"` // the most messages to move; 0 is no limit
	DryRun  bool     `json:"dryRun,omitempty"`
	// AllowDrops lets the messages push others out of their target.
	AllowDrops bool `json:"allowDrops,omitempty"`

	// Selection, with To, moves these messages in place of the ready ones; see selected.go.
	Selection *queue.Selection `json:"-"`
	// AskDrops returns engine.Queue.Drops of a target. If it is nil, drops are not noticed.
	AskDrops askDrops `json:"-"`
}

// RedriveResult says what a RedriveRequest did. After an error the same request can be made again.
type RedriveResult struct {
	// Moved counts, by the name of the target, the messages whose move has begun. Pending of them are not confirmed yet;
	// this leader or the next completes their move, or takes back those that the target refuses.
	Moved   map[string]uint64 `json:"moved,omitempty"`
	Pending uint64            `json:"pending,omitempty"`
	Bytes   map[string]uint64 `json:"bytes,omitempty"`   // of a dry run: what Moved adds to a target with limits.bytes
	Skipped map[string]uint64 `json:"skipped,omitempty"` // by reason; empty after an error
	Next    uint64            `json:"next,omitempty"`    // the Start of the next part; End if there is none
	End     uint64            `json:"end,omitempty"`

	// A dry run also counts the headers among Bytes, and the messages whose group has no effect in their target.
	HeaderBytes map[string]uint64 `json:"headerBytes,omitempty"`
	Grouped     map[string]uint64 `json:"grouped,omitempty"`

	// Code is that of the error that ended the part. MutationIndeterminate says that Moved may be too low.
	Code   wire.Code `json:"code,omitempty"`
	Detail string    `json:"detail,omitempty"`
}

// The reasons why a redrive leaves a message where it is.
const (
	SkipNotReady    = "not-ready"    // it is being delivered, delayed or dead
	SkipNoOrigin    = "no-origin"    // it has no header that names its origin
	SkipOtherOrigin = "other-origin" // its origin is not RedriveRequest.From
	SkipNotASource  = "not-a-source" // its origin does not exist, or has another dead-letter queue
	SkipNotAllowed  = "not-allowed"  // the caller may not publish to its origin
	SkipTooLarge    = "too-large"    // it alone exceeds a limit of the target
	SkipUnreadable  = "unreadable"   // it is damaged
	// SkipUntrustedOrigin is for a message whose origin neither a mover nor an admin has written.
	SkipUntrustedOrigin = "untrusted-origin"
	// SkipGone and SkipHeld are for the messages that a Selection leaves out.
	SkipGone, SkipHeld = "gone", "held"
)

// redriveGroup is the messages of one part that have the same target, in order.
type redriveGroup struct {
	target     control.Queue
	messages   []*queue.Message
	selection  *queue.Selection // nil unless an operator has selected them
	allowDrops bool
	ask        askDrops // may be nil
}

// Redrive moves a part of the queue's messages back. Each leaves this queue by a move, so it reaches its target exactly
// once whether or not the caller learns of it.
//
// A target that does not answer is opened in the background, while dead letters go on. The redrive fails after 8 s.
func (m *Mover) Redrive(ctx context.Context, req RedriveRequest) RedriveResult {
	res := RedriveResult{Moved: make(map[string]uint64), Bytes: make(map[string]uint64), Next: req.Start, End: req.End}
	if req.DryRun {
		res.HeaderBytes, res.Grouped = make(map[string]uint64), make(map[string]uint64)
	}
	m.redriving = true
	defer func() { m.redriving = false }()
	if f := m.redrive(ctx, &req, &res); f != nil {
		m.closeStream()
		res.Code, res.Detail = f.code, f.text
	}
	return res
}

func (m *Mover) redrive(ctx context.Context, req *RedriveRequest, res *RedriveResult) *moveFailure {
	if m.q.Delivery().GroupConcurrency != 0 && req.Selection == nil {
		return failure(wire.BadRequest, "a queue with delivery.groupConcurrency cannot be redriven, because its messages "+
			"leave only in the order of their groups; use `weida move`, and give a dead-letter queue no such setting")
	}
	if !req.DryRun {
		if f := m.finish(ctx); f != nil && !f.takenBack {
			f.text = "an earlier move is not finished: " + f.text
			return f
		}
	}
	if req.Selection != nil {
		return m.moveSelected(ctx, req, res)
	}
	if res.End == 0 {
		res.End = read(m.q, (*queue.State).Next)
	}
	if m.needsOrder(req, res.End) {
		return m.redriveInOrder(ctx, req, res)
	}
	page, next, _ := m.q.Peek(req.Start, queue.MoveMax)
	rest, f := m.redrivePage(ctx, req, page, res)
	switch {
	case f != nil:
	case len(page) == 0:
		res.Next = res.End
	case len(rest) > 0:
		res.Next = min(rest[0].Offset, res.End)
	default:
		res.Next = min(next, res.End)
	}
	return f
}

// redrivePage moves or skips some messages. It returns those that are beyond the end or the count of the request.
func (m *Mover) redrivePage(ctx context.Context, req *RedriveRequest, page []queue.Message, res *RedriveResult) (
	rest []queue.Message, _ *moveFailure,
) {
	skipped := make(map[string]uint64)
	var groups []*redriveGroup
	var selected uint64
	for i := range page {
		msg := &page[i]
		if msg.Offset >= res.End || req.Count != 0 && selected == req.Count {
			rest = page[i:]
			break
		}
		if reason := m.selectTarget(req, msg, &groups); reason != "" {
			skipped[reason]++
		} else {
			selected++
		}
	}
	for _, g := range groups {
		if req.DryRun {
			m.countGroup(g, res)
		} else if f := m.moveGroup(ctx, g, res, skipped); f != nil {
			return nil, f
		}
	}
	res.Skipped = skipped
	return rest, nil
}

// selectTarget adds a message to the group of its target, or returns why it is skipped.
func (m *Mover) selectTarget(req *RedriveRequest, msg *queue.Message, groups *[]*redriveGroup) (reason string) {
	var headers wire.Headers
	var err error
	if req.To == 0 || req.From != "" {
		headers, err = m.source.headersOf(msg)
	}
	origin := headers.Get(wire.HeaderOriginQueue)
	switch {
	case err != nil && m.source.holds(msg.Offset):
		return SkipUnreadable
	case err == nil && req.From != "" && origin != req.From:
		return SkipOtherOrigin
	case err != nil || msg.Open || msg.Due != 0 || msg.Dead != 0 || msg.Moving:
		return SkipNotReady
	case req.To == 0 && origin == "":
		return SkipNoOrigin
	case req.To == 0 && !msg.TrustedOrigin:
		return SkipUntrustedOrigin
	}
	i := slices.IndexFunc(*groups, func(g *redriveGroup) bool { return req.To != 0 || g.target.Metadata.Name == origin })
	if i < 0 {
		g := &redriveGroup{allowDrops: req.AllowDrops, ask: req.AskDrops}
		if reason := m.lookUpTarget(req, origin, &g.target); reason != "" {
			return reason
		}
		i, *groups = len(*groups), append(*groups, g)
	}
	g := (*groups)[i]
	if m.source.exceededLimit(msg, &g.target) != "" {
		return SkipTooLarge
	}
	g.messages = append(g.messages, msg)
	return ""
}

// lookUpTarget finds the queue for the messages of an origin, or returns why they are skipped.
func (m *Mover) lookUpTarget(req *RedriveRequest, origin string, target *control.Queue) (reason string) {
	var found bool
	m.port.Registry(func(s *control.State) {
		if req.To != 0 {
			*target, found = s.QueueOf(req.To)
		} else {
			*target, found = s.Queue(origin)
		}
	})
	switch uid := target.Metadata.UID; {
	case found && (uid == req.To || slices.Contains(req.Allowed, uid)):
		return ""
	case found && slices.Contains(req.Denied, uid):
		return SkipNotAllowed
	}
	return SkipNotASource
}

// countGroup adds a group to the result of a dry run.
func (m *Mover) countGroup(g *redriveGroup, res *RedriveResult) {
	name := g.target.Metadata.Name
	for _, msg := range g.messages {
		if res.Moved[name]++; g.bounds().CountsBytes() {
			load := m.loadOf(msg, g.bounds())
			res.Bytes[name] += load.Cost()
			res.HeaderBytes[name] += load.HeaderBytes
		}
		if g.target.Spec.Delivery.GroupConcurrency == 0 {
			if headers, err := m.source.headersOf(msg); err == nil && headers.Get(wire.HeaderGroup) != "" {
				res.Grouped[name]++
			}
		}
	}
}

// moveGroup moves a group, and counts its messages as moved or skipped. It goes on after a message that is unfit.
func (m *Mover) moveGroup(ctx context.Context, g *redriveGroup, res *RedriveResult, skipped map[string]uint64,
) *moveFailure {
	left := uint64(len(g.messages))
	for {
		begun, f := m.redriveGroup(ctx, g, res)
		if left -= begun; begun > 0 {
			res.Moved[g.target.Metadata.Name] += begun
		}
		if f == nil {
			break
		}
		if !f.takenBack || !f.unfit() {
			return f
		}
		if left--; f.code == wire.TooLarge {
			skipped[SkipTooLarge]++
		} else {
			skipped[SkipUnreadable]++
		}
		g.messages = slices.DeleteFunc(g.messages, func(msg *queue.Message) bool {
			return msg.Offset == f.offset || !m.source.holds(msg.Offset)
		})
	}
	if left > 0 { // a consumer has taken them meanwhile
		skipped[SkipNotReady] += left
	}
	return nil
}

// redriveGroup moves the messages of a group that fit into the target, and returns how many it has begun to move.
func (m *Mover) redriveGroup(ctx context.Context, g *redriveGroup, res *RedriveResult) (begun uint64, f *moveFailure) {
	if len(g.messages) == 0 {
		return 0, nil
	}
	if read(m.q, func(s *queue.State) bool { return s.Parked(g.target.Metadata.UID) }) {
		return 0, failure(wire.NotReady, "dead letters wait for the queue %q to answer; try again when it has them",
			g.target.Metadata.Name)
	}
	if f = m.open(ctx, m.producerOn(&g.target, new(queue.MoveStamp))); f != nil {
		return 0, f
	}
	offsets, noRoom := m.fitting(ctx, g)
	if len(offsets) == 0 || (g.selection != nil && noRoom != nil) {
		return 0, noRoom
	}
	checkDrops, f := g.watchDrops(ctx)
	if f != nil {
		return 0, f
	}
	req := &queue.MoveRequest{Target: m.target.UID}
	if g.selection == nil {
		req.Offsets = offsets
	}
	req.Stamp.MarksReturns = g.target.Spec.KeepsHistory()
	if begun, f = m.begin(ctx, req, g.selection); f != nil {
		if f.code != wire.LedElsewhere && f.code != wire.MessageUnavailable { // the entry may be in the log
			f.code = wire.MutationIndeterminate
		}
		return 0, f
	}
	before := m.q.Counts().Redriven
	f = m.finish(ctx)
	done := m.q.Counts().Redriven - before
	switch {
	case f != nil && f.takenBack:
		return done, f
	case f != nil:
		res.Pending = begun - done
	case done < begun:
		return done, failure(wire.QueueDeleted, "the queue %q was deleted during the move", g.target.Metadata.Name)
	default:
		f = cmp.Or(checkDrops(), noRoom)
	}
	return begun, f
}

func (g *redriveGroup) bounds() capacity.Target {
	return capacity.Target{Queue: &g.target, AllowDrops: g.allowDrops, InParts: g.selection == nil}
}

// loadOf returns what a message counts against the bounds of its target.
func (m *Mover) loadOf(msg *queue.Message, bounds capacity.Target) capacity.Load {
	load := capacity.Load{Messages: 1, Bytes: engine.PayloadLength(msg)}
	if bounds.CountsHeaders() {
		load.Bytes = m.source.movedLength(msg)
	}
	return load.WithBodyBytes(engine.PayloadLength(msg))
}

// contents returns what the open target has, as far as its bounds need that.
func (m *Mover) contents(ctx context.Context, bounds capacity.Target) (has capacity.Contents, err *wire.Error) {
	spec := &bounds.Queue.Spec
	if bounds.IsBounded() && !spec.Stream {
		has.Backlog.Messages, has.Backlog.Bytes, err = m.stream.Room(ctx)
	}
	if err != nil {
		return has, err
	}
	if spec.Delivery.MaxLengthBytes != 0 {
		if n, ok := m.stream.BodyBytes(ctx); ok {
			has.Backlog = has.Backlog.WithBodyBytes(n)
		}
	}
	if spec.History.Bytes != 0 {
		err = m.stream.ReadHistory(ctx, &has)
	}
	return has, err
}

// fitting returns the offsets of the first messages of a group, as many as the target has room for. The others would
// be neither in the target nor available here until it has.
func (m *Mover) fitting(ctx context.Context, g *redriveGroup) (offsets []uint64, _ *moveFailure) {
	bounds := g.bounds()
	has, err := m.contents(ctx, bounds)
	if err != nil {
		return nil, targetFailure(m.target.Name, err)
	}
	var added capacity.Load
	for _, msg := range g.messages {
		added = added.Plus(m.loadOf(msg, bounds))
		if err := bounds.Check(has, added); err != nil {
			return offsets, refusalOf(err)
		}
		offsets = append(offsets, msg.Offset)
	}
	return offsets, nil
}

// finish advances the move under way until it has ended or a step fails.
func (m *Mover) finish(ctx context.Context) *moveFailure {
	for {
		var moving, held bool
		if m.q.Read(func(s *queue.State) { moving, held = s.Moving() != 0, s.MovesHeld() }); held {
			return failure(wire.NotReady, "a backup or a restore holds the moves of this queue; try again when it is done")
		} else if !moving {
			return nil
		}
		if f := m.advance(ctx); f != nil && f.takenBack {
			return f
		} else if f != nil {
			m.failed(ctx, f)
			return &moveFailure{code: f.code, text: f.text}
		}
	}
}
