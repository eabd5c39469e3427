package amqp

import (
	"context"
	"time"

	"weida/broker/control"
	"weida/broker/rabbit/amqp/credit"
	"weida/broker/rabbit/declare"
	"weida/internal/host/memory"
)

// This file runs a channel's credit.Flow, and performs its actions.

// emptyCheckTimeout limits the time for asking whether a queue is empty.
const emptyCheckTimeout = time.Second

// windowBytes returns how many bytes to fetch ahead for one of the connection's consumers.
func (c *connection) windowBytes() int64 {
	return min(
		credit.WindowBytesMax, c.outgoing.Room(), ConnectionPrefetchMax/max(c.consumers.Load(), 1),
		c.server.o.Memory.Part(memory.PoolDivisor)/max(c.server.consumers.Load(), 1))
}

func (con *consuming) conditions() credit.Conditions {
	c := con.conn
	return credit.Conditions{
		Now: time.Now(), WindowBytes: c.windowBytes(), Writable: c.out.hasRoom(&con.outlet), Writes: c.out.completedWrites(),
	}
}

// addToFlow decides the credit with which a consumer opens, so that it has that before basic.consume-ok.
func (con *consuming) addToFlow(s *subscription, q *control.Queue) {
	declarer := con.conn.server.declarer
	o := credit.Options{
		NoAck: s.noAck, Urgent: s.prefetch.urgent.Load(),
		Costly: q.Spec.Delivery.MaxAttempts > 0 || q.Spec.Delivery.AckTimeout > 0,
	}
	count, _ := con.prefetchCounts()
	if !o.Urgent && (o.NoAck || count == 0 || count > credit.FirstWindow) { // otherwise the answer changes nothing
		ctx, cancel := context.WithTimeout(con.ctx, emptyCheckTimeout)
		defer cancel()
		counts, _ := declarer.Count(ctx, q, declare.NoUse) // without an answer, the queue may be empty
		o.Empty = counts.Ready == 0
	}
	con.mu.Lock()
	defer con.mu.Unlock()
	first := con.flow.Add(con.conditions(), o)
	s.id = first.Consumer
	s.prefetch.forSmall.Store(first.ForSmall)
	if !con.conn.withholds(s.use) {
		s.prefetch.firstCredit = first.Total
	}
}

// change returns an event of the consumer.
func (s *subscription) change(kind credit.ChangeKind) credit.Change {
	return credit.Change{Consumer: s.id, Kind: kind}
}

func (con *consuming) step(e credit.Event) {
	con.mu.Lock()
	defer con.mu.Unlock()
	con.stepLocked(e)
}

func (con *consuming) stepLocked(e credit.Event) {
	for _, a := range con.flow.Step(con.conditions(), e) {
		con.performLocked(a)
	}
	due := con.flow.Deadline()
	switch {
	case due.IsZero() || due.Equal(con.timerDue):
	case con.timer == nil:
		con.timer = time.AfterFunc(time.Until(due), con.tick)
	default:
		con.timer.Reset(time.Until(due))
	}
	con.timerDue = due
}

func (con *consuming) tick() {
	con.mu.Lock()
	defer con.mu.Unlock()
	con.timerDue = time.Time{}
	con.stepLocked(credit.Tick{})
}

func (con *consuming) performLocked(a credit.Action) {
	s := con.byID[a.Consumer]
	switch a.Kind {
	case credit.Allow:
		if s.ctx.Err() != nil || s.prefetch.refused.Load() != 0 { // credit.Stopped or credit.Starved is on its way
			return
		}
		if a.ForSmall {
			s.prefetch.forSmall.Store(true)
		}
		if a.ByClient {
			con.unsynced.add(s)
		}
		if a.Keeps && s.prefetch.DropsReturned() {
			s.prefetch.consumer.AllowKeeping(a.Total)
		} else {
			s.consumer.Allow(a.Total)
		}
	case credit.Revoke:
		s.consumer.Allow(0)
	case credit.Admit, credit.Refuse:
		s.undecided = false
		s.admitted = a.Kind == credit.Admit
		con.mu.notify()
	case credit.Sync:
		go s.syncCredit(s.ctx)
	case credit.Unreserve:
		s.prefetch.unreserve()
	case credit.AwaitIdle:
		go func() {
			con.conn.turn.Lock()
			defer con.conn.turn.Unlock()
			con.step(credit.Idle{})
		}()
	}
}

// admit waits until the flow has decided on a delivery that has arrived, and reports whether that is open now.
func (con *consuming) admit(o openDelivery) bool {
	s, arrived := o.from, o.from.change(credit.Arrived)
	arrived.Cost = o.cost
	arrived.Urgent = s.prefetch.DropsReturned() && s.prefetch.isUrgent(o.delivery)
	con.mu.Lock()
	defer con.mu.Unlock()
	s.undecided = true
	arrived.Kept = s.prefetch.DropsReturned() && s.prefetch.consumer.Kept()
	con.stepLocked(arrived)
	if !con.mu.await(s.ctx, func() bool { return !s.undecided }) {
		con.stepLocked(s.change(credit.Stopped))
	}
	if s.admitted {
		s.open++
		s.holds++
	}
	return s.admitted
}

// noteDelayed tells the flow that a delivery waits for the socket.
func (con *consuming) noteDelayed(o openDelivery) {
	con.step(credit.Change{Consumer: o.from.id, Kind: credit.Delayed, Urgent: o.from.prefetch.isUrgent(o.delivery)})
}

// endDeliveries stops counting deliveries whose settles have been sent.
func (con *consuming) endDeliveries(list ...openDelivery) {
	con.mu.Lock()
	defer con.mu.Unlock()
	consumers := make([]credit.ID, 0, len(list))
	for _, o := range list {
		s := o.from
		if !s.prefetch.pulls {
			consumers = append(consumers, s.id)
		} else if o.noAck {
			con.getsWithoutAck--
		}
		if !o.noAck || s.prefetch.pulls {
			con.unflushed.add(s)
		}
		s.open--
		con.dropHoldLocked(s)
	}
	con.stepLocked(credit.Ended{Deliveries: consumers})
	con.mu.notify()
}
