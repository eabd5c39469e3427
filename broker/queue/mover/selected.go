package mover

import (
	"context"

	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// This file moves the messages that an operator has selected. They keep their headers, their time to live and a delay
// that their producer has asked for. Either all of them fit into the target, or none is moved.
//
// BeginMove records where each message was: ready, delayed, dead, or behind others of its group. AbortMove puts it back
// there.

// moveSelected serves a RedriveRequest with a Selection.
func (m *Mover) moveSelected(ctx context.Context, req *RedriveRequest, res *RedriveResult) *moveFailure {
	g := &redriveGroup{allowDrops: req.AllowDrops, ask: req.AskDrops}
	if m.lookUpTarget(req, "", &g.target) != "" {
		return failure(wire.QueueDeleted, "the target was deleted")
	}
	x := *req.Selection
	selected, err := m.q.Select(&x)
	if err != nil {
		return &moveFailure{code: err.Code, text: err.Detail}
	}
	res.Skipped = map[string]uint64{SkipGone: selected.Gone, SkipHeld: selected.Held}
	x.Offsets = nil
	for i := range selected.Messages {
		g.messages, x.Offsets = append(g.messages, &selected.Messages[i]), append(x.Offsets, selected.Messages[i].Offset)
	}
	if f := m.checkSelected(g); f != nil {
		return f
	}
	if req.DryRun {
		m.countGroup(g, res)
		return nil
	}
	g.selection = &x
	begun, f := m.redriveGroup(ctx, g, res)
	if begun > 0 {
		res.Moved[g.target.Metadata.Name] = begun
	}
	if f == nil {
		res.Skipped[SkipHeld] += uint64(len(g.messages)) - begun // a consumer has taken them meanwhile
	}
	return f
}

// checkSelected returns why a target cannot take one of some messages, whatever its room.
func (m *Mover) checkSelected(g *redriveGroup) *moveFailure {
	name := g.target.Metadata.Name
	switch t := m.rate(&g.target); {
	case g.target.Metadata.DeletionTimestamp != 0:
		return targetFailure(name, &wire.Error{Code: wire.QueueClosing})
	case routing.IsOwnQueue(name) || !t.sufficient:
		return failure(wire.Unsafe, "the queue %q gives weaker evidence than this one; the target needs %d replicas that "+
			"vote (--replicas), and must outlast its connection", name, m.q.Spec().Replicas)
	}
	now := m.q.Time()
	for _, msg := range g.messages {
		if limit := m.source.exceededLimit(msg, &g.target); limit != "" {
			return failure(wire.TooLarge, "the message at offset %d exceeds %s of the queue %q", msg.Offset, limit, name)
		}
		delay := ownDelay(msg, now)
		if delay != 0 && msg.Scheduled == nil && expiresDuring(&g.target.Spec.Delivery, delay) {
			return failure(wire.OutOfRange, "the message at offset %d would expire in the queue %q before its delay ends",
				msg.Offset, name)
		}
	}
	return nil
}

// ownDelay returns what is left of the delay that a message was published with, in milliseconds.
func ownDelay(msg *queue.Message, now uint64) uint64 {
	if delay, _ := msg.Remaining(now); msg.Attempt == 0 {
		return min(delay, feature.LongTimeMaxMS)
	}
	return 0
}

// expiresDuring reports whether a policy's time to live ends during a delay in milliseconds.
func expiresDuring(p *control.DeliveryPolicy, delay uint64) bool {
	return p.TTL != 0 && control.Duration(engine.Duration(delay)) >= p.TTL
}

// selectedHeaders returns the headers with which a selected message reaches its target. A dead letter that returns to
// its origin is no dead letter any more, as after a redrive.
func selectedHeaders(m *queue.Message, own wire.Headers, target string) wire.Headers {
	switch {
	case !m.TrustedOrigin: // a redrive would trust the origin that a producer has written, because a mover has stored it
		return withoutOrigin(own)
	case own.Get(wire.HeaderOriginQueue) == target:
		return redrivenHeaders(own)
	}
	return own
}
