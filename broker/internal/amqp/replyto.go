package amqp

import (
	"cmp"
	"context"
	"io"
	"strings"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/access"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/declare"
	"weida/internal/cluster/feature"
	"weida/internal/protocol/deaths"
	"weida/internal/protocol/routing"
)

// Direct reply-to: a consumer of replyToName gets an address, which replaces that name in the reply-to property of its
// channel's messages. Whoever has the address may send it replies. A stored reply names its requester by a hash of
// the address's secret. Only a dead letter also has the address, in the record of its death.

const replyToName = "amq.rabbitmq.reply-to"

// replyConsumer is a channel's consumer of replyToName.
type replyConsumer struct {
	of      *consuming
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
	requester uint64 // 0 if the consumer has the queue for itself
}

// parseReplyAddress returns false for a routing key that is no address.
func parseReplyAddress(key string) (replyTarget, bool) {
	if queue, requester, shared := routing.ParseReplyAddress(key); shared {
		return replyTarget{queue, requester}, true
	}
	rest, ok := strings.CutPrefix(key, routing.ReplyAddressPrefix)
	if !ok {
		return replyTarget{}, false
	}
	secret, prefix, _ := strings.Cut(rest, ".")
	return replyTarget{queue: prefix + ownReplyQueueName(secret)}, true
}

// replyAddress returns what the reply-to property replyToName becomes.
func (con *consuming) replyAddress() (string, error) {
	if con.replyTo == "" {
		return "", mismatch("a message with reply-to %s needs a consumer of that name on its channel", replyToName)
	}
	if con.replyTo == replyToName {
		err := con.giveAddress(con.requester)
		return con.replyTo, err
	}
	return con.replyTo, nil
}

// giveAddress sets con.replyTo. A viewer can send no request, so it gets no address and causes no queue.
func (con *consuming) giveAddress(k *replyConsumer) error {
	if con.conn.principal().Role == access.RoleViewer {
		con.replyTo = replyToName
		return nil
	}
	ctx, cancel := context.WithTimeout(con.ctx, declare.Timeout)
	defer cancel()
	err := con.conn.server.addRequester(ctx, k)
	if err == nil {
		con.replyTo = k.address
	}
	return err
}

// consumeReplies serves a basic.consume of replyToName. It returns false if the consumer needs a queue of its own.
func (con *consuming) consumeReplies(m *frame.BasicConsume, tag string) (served bool, _ error) {
	s := con.conn.server
	switch {
	case !m.NoAck:
		return true, mismatch("a consumer of %s must use no-ack", replyToName)
	case con.replyTo != "":
		return true, mismatch("the channel has a consumer of %s already", replyToName)
	case s.declarer.Reached(feature.SharedReplyQueues):
	case s.declarer.MayChange || !s.o.AwaitVersion(con.ctx, feature.SharedReplyQueues):
		return false, nil
	}
	k := &replyConsumer{of: con, tag: tag}
	k.ctx, k.cancel = context.WithCancel(con.ctx)
	if err := con.giveAddress(k); err != nil {
		k.cancel()
		return true, err
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	con.requester = k
	return true, con.reply(m.NoWait, &frame.BasicConsumeOk{ConsumerTag: tag})
}

// cancelReplies ends the channel's replyConsumer, if it has one. The caller holds conn.turn.
func (con *consuming) cancelReplies() {
	if k := con.requester; k != nil {
		con.conn.server.replies.remove(k)
		k.cancel()
		con.deliveryMu.Lock()
		defer con.deliveryMu.Unlock()
		con.requester, con.replyTo = nil, ""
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
	k.of.deliveryMu.Lock()
	defer k.of.deliveryMu.Unlock()
	m.method = &frame.BasicDeliver{ConsumerTag: k.tag, DeliveryTag: k.of.lastTag + 1, RoutingKey: k.address}
	if k.of.requester == k && k.of.sendContent(m) {
		k.of.lastTag++
	} else {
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
	if owner := q.Spec.Lifetime.Exclusive; to.requester != 0 {
		owner.Connection = to.requester
		return s.o.Owner(ctx, owner), nil
	}
	counts, _ := s.declarer.Count(ctx, &q, false) // the consumer is on the queue's node, so it is gone with that
	if counts.Consumers == 0 {
		return OwnerGone, nil
	}
	return OwnerConnected, nil
}
