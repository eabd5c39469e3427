package amqp

import (
	"cmp"
	"context"
	"io"
	"strings"
	"sync"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/deaths"
	"weida/broker/wire/routing"
)

// Direct reply-to: a consumer of replyToName gets an address, which replaces that name in the reply-to property of its
// channel's messages. Whoever has the address may send it replies. A stored reply names its requester by a hash of
// the address's secret. Only a dead letter also has the address, in the record of its death.

const replyToName = "amq.rabbitmq.reply-to"

// requesting is the part of a channel that serves direct reply-to.
type requesting struct {
	*channelLink
	tags *deliveryTags

	replyTo string // guarded by conn.turn; the address of the last consumer

	mu        sync.Mutex
	requester *replyConsumer // changed under mu and conn.turn; nil without one
}

func (rq *requesting) consumes() bool { return rq.requester != nil }

func (rq *requesting) has(tag string) bool { return rq.requester != nil && rq.requester.tag == tag }

func (rq *requesting) describe() []status.AMQPConsumer {
	rq.mu.Lock()
	defer rq.mu.Unlock()
	if rq.requester == nil {
		return nil
	}
	return []status.AMQPConsumer{{Tag: rq.requester.tag, Queue: replyToName, NoAck: true}}
}

// replyConsumer is a channel's consumer of replyToName.
type replyConsumer struct {
	of      *requesting
	tag     string
	ctx     context.Context // ends with the consumer
	cancel  context.CancelFunc
	waiting waitingReplies
	address string // "" while the client is a viewer
	number  uint64 // see routing.RequesterOf
}

// replyTarget is where the messages to an address go.
type replyTarget struct {
	queue     string
	requester uint64 // 0 if the address is invalid, and so has no consumer
}

// parseReplyAddress returns false for a routing key that is no address.
func parseReplyAddress(key string) (replyTarget, bool) {
	if queue, requester, shared := routing.ParseReplyAddress(key); shared {
		return replyTarget{queue, requester}, true
	}
	return replyTarget{}, strings.HasPrefix(key, routing.ReplyAddressPrefix)
}

// replyAddress returns what the reply-to property replyToName becomes.
func (rq *requesting) replyAddress() (string, error) {
	if !rq.consumes() {
		return "", mismatch("a message with reply-to %s needs a consumer of that name on its channel", replyToName)
	}
	if rq.replyTo == replyToName {
		err := rq.giveAddress(rq.requester)
		return rq.replyTo, err
	}
	return rq.replyTo, nil
}

// giveAddress sets rq.replyTo. A viewer can send no request, so it gets no address and causes no queue.
func (rq *requesting) giveAddress(k *replyConsumer) error {
	if rq.conn.principal().Role == access.RoleViewer {
		rq.replyTo = replyToName
		return nil
	}
	ctx, cancel := context.WithTimeout(rq.ctx, declare.Timeout)
	defer cancel()
	err := rq.conn.server.addRequester(ctx, k)
	if err == nil {
		rq.replyTo = k.address
	}
	return err
}

// consume serves a basic.consume of replyToName.
func (rq *requesting) consume(m *frame.BasicConsume) error {
	tag := m.ConsumerTag
	switch {
	case !m.NoAck:
		return mismatch("a consumer of %s must use no-ack", replyToName)
	case rq.consumes():
		return mismatch("the channel has a consumer of %s already", replyToName)
	}
	k := &replyConsumer{of: rq, tag: tag}
	k.ctx, k.cancel = context.WithCancel(rq.ctx)
	if err := rq.giveAddress(k); err != nil {
		k.cancel()
		return err
	}
	rq.mu.Lock()
	defer rq.mu.Unlock()
	rq.requester = k
	return rq.reply(m.NoWait, &frame.BasicConsumeOk{ConsumerTag: tag})
}

// end ends the channel's replyConsumer, if it has one. The caller holds conn.turn.
func (rq *requesting) end() {
	if k := rq.requester; k != nil {
		rq.conn.server.replies.remove(k)
		rq.conn.limits.RemoveConsumer()
		k.cancel()
		rq.mu.Lock()
		defer rq.mu.Unlock()
		rq.requester = nil
	}
}

// replyCost returns the bytes that a reply counts until it is written.
func replyCost(d *client.Delivery) int64 { return d.Length + costOf(d) }

// takeMemory counts a reply, unless the client does not read or the node has no memory for it now.
func (k *replyConsumer) takeMemory(cost int64) bool {
	c := k.of.conn
	if (c.outgoing.Held() >= stalledPrefetchMax || c.server.o.Memory.Outgoing.Tight()) && !c.out.hasRoom(&k.of.outlet) {
		return false
	}
	ctx, cancel := context.WithTimeout(k.ctx, replyMemoryWait)
	defer cancel()
	return c.outgoing.Take(ctx, cost, 0) == nil
}

// deliver sends a reply for which cost is counted. It drops and counts the reply if the consumer has ended. The error
// is that of the body.
func (k *replyConsumer) deliver(d *client.Delivery, cost int64) error {
	c, body := k.of.conn, make([]byte, d.Length)
	if _, err := io.ReadFull(d.Body(), body); err != nil {
		c.outgoing.Release(cost)
		return err
	}
	m := content{properties: c.appendProperties(nil, d, deaths.Of(d.Headers)), body: body}
	m.written = func(error) { c.outgoing.Release(cost) }
	k.of.mu.Lock()
	defer k.of.mu.Unlock()
	m.method = &frame.BasicDeliver{ConsumerTag: k.tag, RoutingKey: k.address}
	if k.of.requester != k || !k.of.tags.send(m, unacked{}) {
		m.written(nil)
		c.server.counters.unroutableDropped.Add(1)
	}
	return nil
}

// checkRequester answers the declare of replyToName or of an address, which creates nothing. It tells a responder
// whether the requester still waits.
func (s *Server) checkRequester(ctx context.Context, name string) error {
	if to, isAddress := parseReplyAddress(name); isAddress {
		if state, err := s.requesterState(ctx, to); state == OwnerGone || err != nil {
			return cmp.Or[error](err, frame.ChannelError(frame.NotFound, "the reply address has no consumer"))
		}
	}
	return nil
}

// requesterState returns what has become of the consumer of an address.
func (s *Server) requesterState(ctx context.Context, to replyTarget) (OwnerState, error) {
	var q control.Queue
	found, err := s.declarer.Exists(ctx, func(state *control.State) (ok bool) {
		q, ok = state.Queue(to.queue)
		return ok
	})
	if err != nil {
		return OwnerUnknown, err
	}
	if !found || declare.IsDeleting(&q) {
		return OwnerGone, nil
	}
	ctx, cancel := context.WithTimeout(ctx, declare.CountTimeout)
	defer cancel()
	owner := q.Spec.Lifetime.Exclusive
	owner.Connection = to.requester
	return s.o.Owner(ctx, owner), nil
}
