package mover

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
)

// A hash gives each message to one queue. An auto-delete queue goes on taking them until it is known that its last
// consumer is gone. It hands those over to the queues that have their keys now, because it is about to be deleted.
//
// The leader hands over before it proposes control.Owners, so that later messages of a key stay behind. It does so
// again for the messages that were on their way meanwhile, and before the deletion. Only messages that a node has
// routed are handed over. A producer could otherwise name an exchange in a header, and reach its queues without the
// permission.

// HandOver moves the messages that a hash has given to this queue to its successors, while MayHandOver holds. It
// returns nil if it has left none that may have a successor. A target or a message that fails holds up no other.
func (m *Mover) HandOver(ctx context.Context) error {
	if f := m.handOver(ctx); f != nil {
		m.closeStream()
		return errors.New(f.text)
	}
	return nil
}

func (m *Mover) handOver(ctx context.Context) (first *moveFailure) {
	if m.q.MayHandOver() && !m.port.CatchUp(ctx) {
		return failure(wire.NotReady, "this node may not know the latest bindings")
	}
	failed := make(map[uint64]bool) // their later messages stay too, so that each key keeps its order
	for from, more := uint64(0), true; more && m.q.MayHandOver(); {
		var page []queue.Message
		page, from, more = m.q.Peek(from, queue.MoveMax)
		groups, staying, unfit := m.groupBySuccessor(page)
		first = cmp.Or(first, unfit)
		for _, g := range groups {
			if failed[g.target.Metadata.UID] {
				continue
			}
			if f := m.handOverGroup(ctx, g); f != nil {
				failed[g.target.Metadata.UID] = true
				first = cmp.Or(first, f)
			}
		}
		// These may have reached an alternate exchange too, and a later successor would get them behind newer ones.
		if len(staying) > 0 {
			forget := queue.Command{Kind: queue.ForgetRouted, Move: &queue.MoveRequest{Offsets: staying}}
			if _, f := m.commit(ctx, forget); f != nil {
				return f
			}
		}
	}
	return first
}

// groupBySuccessor returns the messages of each successor, and the offsets of those that have none. A message that
// cannot move now is in neither, so the next hand-over tries it again. unfit is the failure of the first such message.
func (m *Mover) groupBySuccessor(page []queue.Message) (groups []*redriveGroup, staying []uint64, unfit *moveFailure) {
	byUID := make(map[uint64]*redriveGroup)
	for i := range page {
		msg := &page[i]
		if !msg.Routed || msg.Open || msg.Dead != 0 {
			continue
		}
		target, found, f := m.successorOf(msg)
		if f != nil {
			unfit = cmp.Or(unfit, f)
			continue
		}
		if !found {
			staying = append(staying, msg.Offset)
			continue
		}
		g := byUID[target.Metadata.UID]
		if g == nil {
			// No offset is reused within a leader's term. A queue with a time to live of 0 never has room.
			x := &queue.Selection{Term: math.MaxUint64, Groups: []uint64{0}, SkipGone: true, SkipHeld: true}
			g = &redriveGroup{target: target, selection: x, allowDrops: target.Spec.Delivery.TTLZero}
			byUID[target.Metadata.UID] = g
			groups = append(groups, g)
		}
		g.messages = append(g.messages, msg)
	}
	return groups, staying, unfit
}

// successorOf returns the queue that gets a message. It fails if the message is unreadable or too large for that queue.
func (m *Mover) successorOf(msg *queue.Message) (target control.Queue, found bool, _ *moveFailure) {
	headers, err := m.source.headersOf(msg)
	if err != nil {
		return target, false, unreadable(msg.Offset, err)
	}
	keys, table := routingOf(headers), &properties.Table{Headers: headers}
	readable := routing.Message{
		Key: keys.key, FurtherKeys: routing.SplitKeys(keys.further), Header: table.Lookup, HeaderType: table.Type,
	}
	m.port.Registry(func(s *control.State) {
		routes := control.RoutesOf(s)
		exchange, _ := routes.Exchange(headers.Get(wire.HeaderExchange))
		if to, ok := routes.Successor(exchange, uint64(m.q.ID()), readable); ok {
			target, found = s.QueueOf(to.UID)
		}
	})
	if !found {
		return target, false, nil
	}
	if limit := m.source.exceededLimit(msg, &target); limit != "" {
		return target, false, failure(wire.TooLarge,
			"the message at offset %d is too large for the queue %q; raise its %s",
			msg.Offset, target.Metadata.Name, limit)
	}
	return target, true, nil
}

// handOverGroup moves as many of a group's messages as the target has room for. It fails unless those are all.
func (m *Mover) handOverGroup(ctx context.Context, g *redriveGroup) *moveFailure {
	req := &queue.MoveRequest{Target: g.target.Metadata.UID, Stamp: queue.MoveStamp{Routed: true, Restored: true}}
	if f := m.finish(ctx); f != nil && !f.takenBack { // an earlier move
		return f
	}
	if f := m.open(ctx, m.producerOn(&g.target, &req.Stamp)); f != nil {
		return f
	}
	offsets, noRoom := m.fitting(ctx, g)
	if len(offsets) == 0 {
		return noRoom
	}
	g.selection.Offsets = offsets
	if _, f := m.begin(ctx, req, g.selection); f != nil {
		return f
	}
	if f := cmp.Or(m.finish(ctx), noRoom); f != nil {
		return f
	}
	if slices.ContainsFunc(offsets, m.source.holds) { // the move was given up, or has not begun
		return failure(wire.NotReady, "the queue %q has not taken its messages yet", g.target.Metadata.Name)
	}
	return nil
}
