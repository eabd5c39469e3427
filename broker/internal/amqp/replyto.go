package amqp

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/declare"
	"weida/internal/cluster/feature"
	"weida/internal/protocol/routing"
)

// Direct reply-to: a consumer of replyToName gets an address, which replaces that name in the reply-to property of its
// channel's messages. Whoever has the address may send it replies. A stored reply has only a hash of the address's
// secret, so a look at the node's reply queue allows no replies.

const (
	replyToName = "amq.rabbitmq.reply-to"
	// An address is replyAddressPrefix, the id of a node's reply queue, replySeparator and a secret.
	replyAddressPrefix = replyToName + "."
	replySeparator     = "@"
)

// replyConsumer is a channel's consumer of replyToName.
type replyConsumer struct {
	of      *consuming
	tag     string
	address string
	number  uint64 // see requesterOf
}

// requesterOf returns the number of the consumer with a secret. It is above those of all connections.
func requesterOf(secret string) uint64 {
	hash := sha256.Sum256([]byte(secret))
	return binary.BigEndian.Uint64(hash[:]) | 1<<63
}

// replyTarget is where the messages to an address go.
type replyTarget struct {
	queue     string
	requester uint64 // 0 if the consumer has the queue for itself
}

// parseReplyAddress returns false for a routing key that is no address.
func parseReplyAddress(key string) (replyTarget, bool) {
	rest, ok := strings.CutPrefix(key, replyAddressPrefix)
	if !ok {
		return replyTarget{}, false
	}
	if id, secret, shared := strings.Cut(rest, replySeparator); shared && !strings.Contains(id, ".") {
		return replyTarget{routing.ReplyQueuePrefix + id, requesterOf(secret)}, true
	}
	secret, prefix, _ := strings.Cut(rest, ".")
	return replyTarget{queue: prefix + ownReplyQueueName(secret)}, true
}

// replyAddress returns what the reply-to property replyToName becomes.
func (con *consuming) replyAddress() (string, error) {
	if con.replyTo == "" {
		return "", mismatch("a message with reply-to %s needs a consumer of that name on its channel", replyToName)
	}
	return con.replyTo, nil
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
	ctx, cancel := context.WithTimeout(con.ctx, declare.Timeout)
	defer cancel()
	k := &replyConsumer{of: con, tag: tag}
	if err := s.addRequester(ctx, k); err != nil {
		return true, err
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	con.requester, con.replyTo = k, k.address
	return true, con.reply(m.NoWait, &frame.BasicConsumeOk{ConsumerTag: tag})
}

// cancelReplies ends the channel's replyConsumer, if it has one. The caller holds conn.turn.
func (con *consuming) cancelReplies() {
	if k := con.requester; k != nil {
		con.conn.server.replies.remove(k)
		con.deliveryMu.Lock()
		defer con.deliveryMu.Unlock()
		con.requester, con.replyTo = nil, ""
	}
}

// takeMemory counts a reply, unless the client does not read or the node has no memory for it now.
func (k *replyConsumer) takeMemory(ctx context.Context, cost int64) bool {
	held := k.of.conn.outgoing
	if held.Held() >= stalledPrefetchMax && !k.of.conn.out.hasRoom() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, replyMemoryWait)
	defer cancel()
	return held.Take(ctx, cost, 0) == nil
}

// deliver sends a reply for which takeMemory has counted cost. It drops the reply if the consumer has ended.
func (k *replyConsumer) deliver(d *client.Delivery, body []byte, cost int64) {
	c := k.of.conn
	m := content{properties: c.appendProperties(nil, d, nil), body: body}
	m.written = func(error) { c.outgoing.Release(cost) }
	k.of.deliveryMu.Lock()
	defer k.of.deliveryMu.Unlock()
	m.method = &frame.BasicDeliver{ConsumerTag: k.tag, DeliveryTag: k.of.lastTag + 1, RoutingKey: k.address}
	if k.of.requester == k && k.of.sendContent(m) {
		k.of.lastTag++
	} else {
		m.written(nil)
	}
}

// checkRequester answers the declare of replyToName or of an address, which creates nothing. It tells a responder
// whether the requester still waits.
func (s *Server) checkRequester(ctx context.Context, name string) error {
	if to, isAddress := parseReplyAddress(name); isAddress {
		if waits, err := s.requesterWaits(ctx, to); !waits {
			return cmp.Or[error](err, frame.ChannelError(frame.NotFound, "the reply address has no consumer"))
		}
	}
	return nil
}

// requesterWaits reports whether the consumer of an address is still there.
func (s *Server) requesterWaits(ctx context.Context, to replyTarget) (bool, error) {
	var q control.Queue
	found, err := s.declarer.Exists(ctx, func(state *control.State) (ok bool) {
		q, ok = state.Queue(to.queue)
		return ok
	})
	if !found || declare.IsDeleting(&q) {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, declare.CountTimeout)
	defer cancel()
	if owner := q.Spec.Lifetime.Exclusive; to.requester != 0 {
		owner.Connection = to.requester
		return s.o.Owner(ctx, owner) != OwnerGone, nil
	}
	counts, _ := s.declarer.Count(ctx, &q, false) // the consumer is on the queue's node, so it is gone with that
	return counts.Consumers > 0, nil
}
