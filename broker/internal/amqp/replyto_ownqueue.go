package amqp

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"weida/broker/client"
	"weida/broker/control"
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

// subscribeToOwnReplies creates the queue and subscribes to it. The queue's lifetime deletes it after the consumer.
func (con *consuming) subscribeToOwnReplies() (*subscription, error) {
	c := con.conn
	if !c.server.declarer.MayChange {
		return nil, declare.NeedsMayChange("below cluster version 8, direct reply-to")
	}
	ctx, cancel := context.WithTimeout(con.ctx, declare.Timeout)
	defer cancel()
	secret := rand.Text()
	name := ownReplyQueueName(secret)
	prefix := c.scope().OwnPrefix(name)
	q, err := c.scope().CreateQueue(ctx, prefix+name, control.QueueSpec{
		Durability: control.Written, OmitDeliveryCount: true,
		Lifetime: control.Lifetime{AutoDelete: true, Expires: control.Duration(ownReplyQueueExpiry)},
	}, true, true)
	if err != nil {
		return nil, err
	}
	s := con.newSubscription(&q)
	s.noAck = true
	if err = con.subscribe(s, client.ConsumerOptions{}); err == nil {
		s.replies, con.replyTo = true, routing.ReplyAddressPrefix+secret+"."+prefix
	}
	return s, err
}
