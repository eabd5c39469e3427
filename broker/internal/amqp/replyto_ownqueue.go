package amqp

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/declare"
	"weida/internal/protocol/routing"
)

// Below feature.SharedReplyQueues, a responder's node may not know the addresses of a shared queue. Each consumer of
// replyToName then gets an exclusive queue. Its address is routing.ReplyAddressPrefix, a secret, a dot, and the prefix
// of the queue's name.

// ownReplyQueueExpiry deletes such a queue if its consumer has failed to open.
const ownReplyQueueExpiry = time.Minute

// ownReplyQueueName returns the name of such a queue, without the client's prefix.
func ownReplyQueueName(secret string) string {
	hash := sha256.Sum256([]byte(secret))
	return "amq.reply-" + hex.EncodeToString(hash[:16])
}

// consumeOwnQueue creates the queue and subscribes to it. The queue's lifetime deletes it after the consumer.
func (rq *requesting) consumeOwnQueue(m *frame.BasicConsume, queues *consuming) error {
	c := rq.conn
	if !c.server.declarer.MayChange {
		return declare.NeedsMayChange("below cluster version 8, direct reply-to")
	}
	ctx, cancel := context.WithTimeout(rq.ctx, declare.Timeout)
	defer cancel()
	secret := rand.Text()
	name := ownReplyQueueName(secret)
	prefix := c.scope().OwnPrefix(name)
	q, err := c.scope().CreateQueue(ctx, prefix+name, control.QueueSpec{
		Durability: control.Written, OmitDeliveryCount: true,
		Lifetime: control.Lifetime{AutoDelete: true, Expires: control.Duration(ownReplyQueueExpiry)},
	}, true, true)
	if err != nil {
		return err
	}
	if err := queues.consume(m, &q, 0); err != nil {
		return err
	}
	rq.own = queues.byTag[m.ConsumerTag]
	rq.replyTo = routing.ReplyAddressPrefix + secret + "." + prefix
	return nil
}
