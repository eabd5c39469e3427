package amqp

import (
	"unicode/utf8"

	"weida/broker/api/status"
)

// ActiveConsumerOf describes the owner of a queue's active subscription. It returns nil if that is no AMQP consumer.
func ActiveConsumerOf(owner string) *status.ActiveConsumer {
	conn, valid := ParseOwner(owner)
	if !valid {
		return nil
	}
	tag := ConsumerOf(owner).Tag
	return &status.ActiveConsumer{
		Node: conn.Node, Connection: conn.Connection, Tag: tag, TagIsCut: len(tag) > ownerNameMax-utf8.UTFMax,
	}
}
