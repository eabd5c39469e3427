package routing

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
)

// An address of AMQP's direct reply-to is ReplyAddressPrefix, the id of a node's reply queue, ReplySeparator and a
// secret.
const (
	ReplyAddressPrefix = "amq.rabbitmq.reply-to."
	ReplySeparator     = "@"
)

// RequesterOf returns the number of the consumer with a secret. It is above those of all connections.
func RequesterOf(secret string) uint64 {
	hash := sha256.Sum256([]byte(secret))
	return binary.BigEndian.Uint64(hash[:]) | 1<<63
}

// ParseReplyAddress returns the reply queue and the requester of an address, and false for another routing key.
func ParseReplyAddress(key string) (queue string, requester uint64, ok bool) {
	rest, prefixed := strings.CutPrefix(key, ReplyAddressPrefix)
	if !prefixed {
		return "", 0, false
	}
	id, secret, separated := strings.Cut(rest, ReplySeparator)
	if queue = ReplyQueuePrefix + id; !separated || !IsReplyQueue(queue) {
		return "", 0, false
	}
	return queue, RequesterOf(secret), true
}
