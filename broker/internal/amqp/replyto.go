package amqp

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
)

// Direct reply-to: a consumer of replyToName gets an exclusive queue, and an address that replaces that name in the
// reply-to property of its channel's messages. Whoever has the address may publish to the queue. The queue's name has
// only a hash of the address's secret, so a list of the queues allows no replies.

const (
	replyToName = "amq.rabbitmq.reply-to"
	// An address is replyAddressPrefix, a secret, a dot, and the prefix of the queue's name.
	replyAddressPrefix = replyToName + "."
	replyQueuePrefix   = "amq.reply-"
	// replyQueueExpiry deletes a reply queue whose consumer has failed to open.
	replyQueueExpiry = time.Minute
)

// replyQueueName returns the name of a reply queue, without the client's prefix.
func replyQueueName(secret string) string {
	hash := sha256.Sum256([]byte(secret))
	return replyQueuePrefix + hex.EncodeToString(hash[:16])
}

// publishQueue returns the queue of a message to the default exchange. If reply is true, the routing key is a reply
// address, and the publisher needs no permission.
func (ch *channel) publishQueue(routingKey string) (queue string, reply bool) {
	if rest, ok := strings.CutPrefix(routingKey, replyAddressPrefix); ok {
		secret, prefix, _ := strings.Cut(rest, ".")
		return prefix + replyQueueName(secret), true
	}
	return ch.conn.prefix + routingKey, false
}

// replyAddress returns what a message's reply-to property becomes.
func (ch *channel) replyAddress(replyTo string) (string, error) {
	if replyTo != replyToName {
		return replyTo, nil
	}
	if ch.replyTo != "" {
		return ch.replyTo, nil
	}
	return "", mismatch("a message with reply-to %s needs a consumer of that name on its channel", replyToName)
}

// openReplyQueue creates the queue for a consumer of replyToName. Each consumer has its own, so that it never gets a
// reply to another channel's request, or a late one to its predecessor's.
func (ch *channel) openReplyQueue(noAck bool) (q control.Queue, err error) {
	c := ch.conn
	switch {
	case !c.server.o.DeclareAdmin:
		return q, needsDeclareAdmin("direct reply-to")
	case !noAck:
		return q, mismatch("a consumer of %s must use no-ack", replyToName)
	case ch.replyTo != "":
		return q, mismatch("the channel has a consumer of %s already", replyToName)
	}
	ctx, cancel := context.WithTimeout(ch.ctx, declareTimeout)
	defer cancel()
	secret := rand.Text()
	name := replyQueueName(secret)
	prefix := ownPrefix(c.principal(), c.prefix, name)
	r := &queueRequest{exclusive: true, spec: control.QueueSpec{
		Durability: control.Written,
		Lifetime:   control.Lifetime{AutoDelete: true, Expires: control.Duration(replyQueueExpiry)},
	}}
	if q, err = c.createQueue(ctx, prefix+name, r, true); err == nil {
		ch.replyTo = replyAddressPrefix + secret + "." + prefix
	}
	return q, err
}

// closeReplyQueue is called when the reply consumer has ended. The queue's lifetime deletes it.
func (ch *channel) closeReplyQueue() { ch.replyTo = "" }

// declareReplyTo creates nothing. With an address, it tells a responder whether the requester still waits.
func (ch *channel) declareReplyTo(ctx context.Context, m *frame.QueueDeclare) error {
	if name, isAddress := ch.publishQueue(m.Queue); isAddress {
		waits, err := ch.conn.server.hasConsumer(ctx, name)
		if err != nil {
			return err
		}
		if !waits {
			return frame.ChannelError(frame.NotFound, "the reply address has no consumer")
		}
	}
	return ch.reply(m.NoWait, &frame.QueueDeclareOk{Queue: m.Queue, ConsumerCount: 1})
}

func (s *Server) hasConsumer(ctx context.Context, name string) (bool, error) {
	var q control.Queue
	found, err := s.exists(ctx, func(state *control.State) (ok bool) {
		q, ok = state.Queue(name)
		return ok
	})
	if !found || isDeleting(&q) {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	counts, _ := s.o.Declare.Count(ctx, &q, false) // the consumer is on the queue's node, so it is gone with that
	return counts.Consumers > 0, nil
}
