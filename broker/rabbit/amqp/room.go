package amqp

import (
	"context"
	"slices"
	"sync"

	"weida/broker/rabbit/amqp/credit"
	"weida/broker/session/exchange"
)

// Credit and messages reach a queue on different streams. A queue with a maximum length or a short time to live drops
// the messages for which no consumer has credit, so a message must not overtake the credit that a client has made.
//
// A time to live is short up to a second. These wait for the leaders to have the credit of some consumers:
//
//	what waits                                     for which consumers
//	basic.qos-ok that sets or ends a global count  all of the channel
//	any other basic.qos-ok                         those whose queue may drop messages
//	a publish to such a queue, or with an          the connection's consumers of that queue, after their earlier acks
//	expiration of 0
//
// Such a queue could also drop a message that returns to it. Its consumer therefore gets all its assigned messages
// before basic.cancel-ok, if it reads them within 5 s. It keeps them through a change of leader, and when its count
// falls. The same holds for a consumer that has had a message with a short expiration.

// settlers are the consumers of a connection whose settles no publish has waited for, by the uids of their queues.
type settlers struct {
	byQueue   map[uint64]subscriptionMarks
	hasUrgent bool // the channel of one has had a consumer with prefetch.urgent
}

// noteSettled records the consumers of some deliveries that the client settles. The caller holds conn.turn.
func (con *consuming) noteSettled(list unackedList) {
	con.conn.settlers.hasUrgent = con.conn.settlers.hasUrgent || con.hasUrgent.Load()
	for i := range list {
		if s := list[i].from; s != nil && !s.isSettler && con.byTag[s.tag] == s {
			con.conn.settlers.add(s)
		}
	}
}

func (t *settlers) add(s *subscription) {
	if t.byQueue == nil {
		t.byQueue = make(map[uint64]subscriptionMarks)
	}
	marks := t.byQueue[s.uid]
	marks.add(s)
	t.byQueue[s.uid] = marks
	s.isSettler = true
}

func (t *settlers) remove(s *subscription) {
	s.isSettler = false
	if delete(t.byQueue[s.uid], s); len(t.byQueue[s.uid]) == 0 {
		delete(t.byQueue, s.uid)
	}
}

// awaitRoom waits until the queues that may drop a message know of the room that the connection's settles have made.
func (con *consuming) awaitRoom(m *exchange.Message) {
	uids, settlers := m.ImmediateQueues(), &con.conn.settlers
	if uids == nil && !con.hasUrgent.Load() && !settlers.hasUrgent {
		return
	}
	var others sync.WaitGroup
	for uid := range m.UIDs {
		for s := range settlers.byQueue[uid] {
			if !s.prefetch.urgent.Load() && !slices.Contains(uids, uid) {
				break
			}
			if settlers.remove(s); s.prefetch.ch != con {
				others.Go(func() { s.prefetch.ch.awaitOwnRoom(m, uids) })
			}
		}
	}
	con.awaitOwnRoom(m, uids)
	others.Wait()
}

// awaitOwnRoom is awaitRoom for the settles of one channel. uids are the message's ImmediateQueues.
func (con *consuming) awaitOwnRoom(m *exchange.Message, uids []uint64) {
	immediate := func(s *subscription) bool { return slices.Contains(uids, s.uid) }
	if uids != nil {
		_ = con.awaitSettles(con.ctx, immediate) // after an error, the message takes its chance
	}
	con.awaitCredit(func(s *subscription) bool { return immediate(s) || (s.prefetch.urgent.Load() && m.Reaches(s.uid)) })
}

// awaitCredit waits up to replyDelayMax until the queues of some consumers have their credit.
func (con *consuming) awaitCredit(of func(*subscription) bool) {
	con.mu.Lock()
	list := con.unsynced.take(of)
	con.mu.Unlock()
	if len(list) == 0 {
		return
	}
	var syncs sync.WaitGroup
	for _, s := range list {
		syncs.Go(func() { s.syncCredit(con.ctx) })
	}
	syncs.Wait()
}

func (s *subscription) syncCredit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, replyDelayMax)
	defer cancel()
	_ = s.consumer.Sync(ctx) // after an error, the credit follows with the next stream
}

// advanceCredit gives the queues that may drop a transaction's messages the credit that its settles will make. The
// settles themselves must follow the messages. A transaction that requeues gets none, because the next message would
// overtake the requeued one.
func (tx *transaction) advanceCredit() {
	if len(tx.settles) == 0 || slices.ContainsFunc(tx.settles, func(h settlement) bool { return h.requeues }) {
		return
	}
	immediate := slices.ContainsFunc(tx.publishes, func(p *publication) bool {
		return p.refused == nil && p.routed.ImmediateQueues() != nil
	})
	con := tx.consuming
	con.mu.Lock()
	defer con.mu.Unlock()
	for _, held := range tx.settles {
		for i := range held.deliveries {
			if s := held.deliveries[i].from; s != nil && !s.prefetch.pulls && (con.hasUrgent.Load() || immediate) {
				con.stepLocked(s.change(credit.Committing))
			}
		}
	}
}
