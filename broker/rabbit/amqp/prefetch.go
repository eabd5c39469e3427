package amqp

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/internal/ownconsumer"
	"weida/broker/rabbit/amqp/credit"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// This file bounds the memory of the deliveries that are fetched ahead. Credit counts messages, whose size is known
// only when they arrive. So each delivery takes its memory on arrival. If there is none, the delivery returns to its
// queue without using an attempt, and the consumer pauses until there is.

const (
	// ConnectionPrefetchMax limits the bytes that are fetched ahead for all consumers of a connection.
	ConnectionPrefetchMax = 32 << 20
	// stalledPrefetchMax is what a connection that does not read may keep of those while memory is plentiful.
	stalledPrefetchMax = 4 << 20
	// deliveryOverhead is about what a delivery takes in memory beyond its body and headers.
	deliveryOverhead = 512
	// streamedBodyCost is what the buffers of a large body take between the queue and the socket.
	streamedBodyCost = 3 * wholeBodyMax
	// giveBackAfter is how long a delivery waits for the socket before the messages that were fetched ahead may return.
	giveBackAfter = time.Second
	// urgentTTL is the time to live up to which a message may expire before a consumer can renew its credit.
	urgentTTL = time.Second
)

// costOf returns the bytes that a delivery counts until the writer has taken it.
func costOf(d *client.Delivery) int64 {
	cost := d.Length
	if cost > copiedBodyMax {
		cost = min(2*cost, streamedBodyCost)
	}
	for _, h := range d.Headers {
		cost += int64(len(h.Key) + len(h.Value))
	}
	return cost + deliveryOverhead
}

// prefetch is the gate of a subscription. Its consumer calls it with a lock held that comes after consuming.mu,
// so the fields that change are atomic.
type prefetch struct {
	ch          *consuming
	s           *subscription
	pulls       bool // the subscription serves basic.get
	firstCredit uint64
	consumer    ownconsumer.Consumer[*client.Delivery]

	urgent    atomic.Bool  // see dropsWithoutCredit
	forSmall  atomic.Bool  // the credit assumes small messages, and none has arrived yet
	sawUrgent atomic.Bool  // a delivery has been urgent
	reserved  atomic.Int64 // the bytes that were taken for the next delivery
	refused   atomic.Int64 // the cost of a delivery that Keep has refused, until pause or pull takes it; or 0
}

// Keep implements ownconsumer.Gate.
func (p *prefetch) Keep(d *client.Delivery) bool {
	cost, held, reserved := costOf(d), p.ch.conn.outgoing, p.reserved.Swap(0)
	if !p.DropsReturned() && p.isUrgent(d) {
		p.sawUrgent.Store(true)
	}
	switch {
	case p.forSmall.Swap(false) && cost > credit.FirstCostMax && !p.isUrgent(d):
		// The credit was meant for small messages. Large ones would be kept from other consumers for long.
	case cost <= reserved:
		held.Release(reserved - cost)
		return true
	case held.Held() < ConnectionPrefetchMax && held.TryTake(cost-reserved):
		return true
	}
	held.Release(reserved)
	earlier := p.refused.Swap(cost)
	if earlier == 0 && !p.pulls {
		go p.pause()
	}
	return false
}

// Open implements ownconsumer.Gate. A client without acks expects no message twice, so its accepts must not wait long.
func (p *prefetch) Open(k ownconsumer.Consumer[*client.Delivery]) ownconsumer.Opening {
	p.consumer = k
	return ownconsumer.Opening{
		Credit: p.firstCredit, Owner: p.owner(), HandsOver: p.s.handsOver,
		DelaysLonger: !p.s.noAck && !p.pulls,
	}
}

// owner returns the owner of the subscription. That of basic.get has no names, so an operator's name selects only
// consumers.
func (p *prefetch) owner() string {
	if p.pulls {
		return p.ch.ownerText()
	}
	return p.ch.consumerOwner(p.s.tag)
}

// Window implements ownconsumer.Gate. A delivery may cost twice its size.
func (p *prefetch) Window() uint64 {
	if p.pulls { // the leader does not pace basic.get
		return 0
	}
	return uint64(max(p.ch.conn.windowBytes()/2, 1))
}

// Drop implements ownconsumer.Gate.
func (p *prefetch) Drop(d *client.Delivery) { p.ch.conn.outgoing.Release(costOf(d)) }

// DropsReturned implements ownconsumer.Gate.
func (p *prefetch) DropsReturned() bool { return p.urgent.Load() || p.sawUrgent.Load() }

// isUrgent reports whether messages such as d may die unless a consumer has credit for them when they are published.
func (p *prefetch) isUrgent(d *client.Delivery) bool {
	if p.urgent.Load() {
		return true
	}
	raw := d.Headers.Get(wire.HeaderAMQPProperties)
	if len(raw) < 2 || binary.BigEndian.Uint16([]byte(raw[:2]))&uint16(frame.HasExpiration) == 0 {
		return false
	}
	properties, err := frame.ParseProperties([]byte(raw))
	if err != nil {
		return false
	}
	ttl, _ := timeToLive(&properties) // 0 after an error
	return ttl > 0 && ttl <= urgentTTL
}

// reserve waits until the client reads and there is memory for the next delivery.
func (p *prefetch) reserve(ctx context.Context, cost int64) error {
	c := p.ch.conn
	if err := c.out.awaitRoom(ctx, &p.ch.outlet); err != nil {
		return err
	}
	if err := c.outgoing.Take(ctx, cost, 0); err != nil {
		return err
	}
	p.reserved.Add(cost)
	if ctx.Err() != nil { // the subscription may have closed
		p.unreserve()
	}
	return ctx.Err()
}

func (p *prefetch) unreserve() { p.ch.conn.outgoing.Release(p.reserved.Swap(0)) }

// pause keeps a consumer without credit until there is memory for the delivery that Keep has refused.
func (p *prefetch) pause() {
	p.ch.mu.Lock()
	cost := p.refused.Swap(0)
	p.ch.stepLocked(p.s.change(credit.Starved))
	p.ch.mu.Unlock()
	p.resume(cost)
}

// resume ends a pause once there is memory for a delivery.
func (p *prefetch) resume(cost int64) {
	if p.reserve(p.s.ctx, cost) == nil {
		p.ch.step(credit.Change{Consumer: p.s.id, Kind: credit.Resumed, Cost: cost})
	}
}

// awaitSocket waits until a delivery may be sent. It gives the delivery back and returns false if the consumer halts,
// or if the client does not read and its memory is needed. The consumer then pauses until the client reads again.
func (con *consuming) awaitSocket(o openDelivery) bool {
	c, s := con.conn, o.from
	for !c.out.hasRoom(&con.outlet) {
		con.noteDelayed(o)
		writes := c.out.completedWrites()
		ctx, cancel := context.WithTimeout(s.ctx, giveBackAfter)
		err := c.out.awaitRoom(ctx, &con.outlet)
		cancel()
		needed := c.server.o.Memory.Outgoing.Tight() || c.outgoing.Held() > stalledPrefetchMax
		switch {
		case err == nil:
			return true
		case s.ctx.Err() != nil:
			con.giveBack(o, nil)
			return false
		case c.out.completedWrites() == writes && needed:
			con.step(s.change(credit.Stalled))
			con.giveBack(o, nil)
			go s.prefetch.resume(o.cost)
			return false
		}
	}
	return true
}
