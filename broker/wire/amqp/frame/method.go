package frame

import (
	"encoding/binary"
	"fmt"
)

// Method is a pointer to one of this package's methods, such as *BasicPublish.
type Method interface {
	ID() MethodID
	fields(c *codec)
}

// MethodID has a method's class in its upper half, and the method's number in its lower half.
type MethodID uint32

const (
	classConnection = 10
	classChannel    = 20
	classAccess     = 30
	classExchange   = 40
	classQueue      = 50
	classBasic      = 60
	classConfirm    = 85
	classTx         = 90
)

// String returns the method's name, such as basic.publish.
func (id MethodID) String() string {
	if m, ok := methods[id]; ok {
		return m.name
	}
	return fmt.Sprintf("method %d of class %d", uint16(id), id>>16)
}

// ParseMethod decodes the payload of a method frame. The result does not refer to the payload.
func ParseMethod(payload []byte) (Method, error) {
	if len(payload) < 4 {
		return nil, ConnectionError(FrameError, "a method frame has only %d bytes", len(payload))
	}
	id := MethodID(binary.BigEndian.Uint32(payload))
	known, ok := methods[id]
	if !ok {
		return nil, ConnectionError(NotImplemented, "%s is unknown", id)
	}
	m := known.create()
	c := codec{buf: payload[4:], decoding: true}
	m.fields(&c)
	if err := c.end(known.name); err != nil {
		c.err.Method = id
		return nil, err
	}
	return m, nil
}

type knownMethod struct {
	name   string
	create func() Method
}

func methodOf[T any, P interface {
	*T
	Method
}](name string) knownMethod {
	return knownMethod{name, func() Method { return P(new(T)) }}
}

func byID(list ...knownMethod) map[MethodID]knownMethod {
	index := make(map[MethodID]knownMethod, len(list))
	for _, m := range list {
		index[m.create().ID()] = m
	}
	return index
}

var methods = byID(
	methodOf[ConnectionStart]("connection.start"),
	methodOf[ConnectionStartOk]("connection.start-ok"),
	methodOf[ConnectionSecure]("connection.secure"),
	methodOf[ConnectionSecureOk]("connection.secure-ok"),
	methodOf[ConnectionTune]("connection.tune"),
	methodOf[ConnectionTuneOk]("connection.tune-ok"),
	methodOf[ConnectionOpen]("connection.open"),
	methodOf[ConnectionOpenOk]("connection.open-ok"),
	methodOf[ConnectionClose]("connection.close"),
	methodOf[ConnectionCloseOk]("connection.close-ok"),
	methodOf[ConnectionBlocked]("connection.blocked"),
	methodOf[ConnectionUnblocked]("connection.unblocked"),
	methodOf[ConnectionUpdateSecret]("connection.update-secret"),
	methodOf[ConnectionUpdateSecretOk]("connection.update-secret-ok"),
	methodOf[ChannelOpen]("channel.open"),
	methodOf[ChannelOpenOk]("channel.open-ok"),
	methodOf[ChannelFlow]("channel.flow"),
	methodOf[ChannelFlowOk]("channel.flow-ok"),
	methodOf[ChannelClose]("channel.close"),
	methodOf[ChannelCloseOk]("channel.close-ok"),
	methodOf[AccessRequest]("access.request"),
	methodOf[AccessRequestOk]("access.request-ok"),
	methodOf[ExchangeDeclare]("exchange.declare"),
	methodOf[ExchangeDeclareOk]("exchange.declare-ok"),
	methodOf[ExchangeDelete]("exchange.delete"),
	methodOf[ExchangeDeleteOk]("exchange.delete-ok"),
	methodOf[ExchangeBind]("exchange.bind"),
	methodOf[ExchangeBindOk]("exchange.bind-ok"),
	methodOf[ExchangeUnbind]("exchange.unbind"),
	methodOf[ExchangeUnbindOk]("exchange.unbind-ok"),
	methodOf[QueueDeclare]("queue.declare"),
	methodOf[QueueDeclareOk]("queue.declare-ok"),
	methodOf[QueueBind]("queue.bind"),
	methodOf[QueueBindOk]("queue.bind-ok"),
	methodOf[QueuePurge]("queue.purge"),
	methodOf[QueuePurgeOk]("queue.purge-ok"),
	methodOf[QueueDelete]("queue.delete"),
	methodOf[QueueDeleteOk]("queue.delete-ok"),
	methodOf[QueueUnbind]("queue.unbind"),
	methodOf[QueueUnbindOk]("queue.unbind-ok"),
	methodOf[BasicQos]("basic.qos"),
	methodOf[BasicQosOk]("basic.qos-ok"),
	methodOf[BasicConsume]("basic.consume"),
	methodOf[BasicConsumeOk]("basic.consume-ok"),
	methodOf[BasicCancel]("basic.cancel"),
	methodOf[BasicCancelOk]("basic.cancel-ok"),
	methodOf[BasicPublish]("basic.publish"),
	methodOf[BasicReturn]("basic.return"),
	methodOf[BasicDeliver]("basic.deliver"),
	methodOf[BasicGet]("basic.get"),
	methodOf[BasicGetOk]("basic.get-ok"),
	methodOf[BasicGetEmpty]("basic.get-empty"),
	methodOf[BasicAck]("basic.ack"),
	methodOf[BasicReject]("basic.reject"),
	methodOf[BasicRecoverAsync]("basic.recover-async"),
	methodOf[BasicRecover]("basic.recover"),
	methodOf[BasicRecoverOk]("basic.recover-ok"),
	methodOf[BasicNack]("basic.nack"),
	methodOf[ConfirmSelect]("confirm.select"),
	methodOf[ConfirmSelectOk]("confirm.select-ok"),
	methodOf[TxSelect]("tx.select"),
	methodOf[TxSelectOk]("tx.select-ok"),
	methodOf[TxCommit]("tx.commit"),
	methodOf[TxCommitOk]("tx.commit-ok"),
	methodOf[TxRollback]("tx.rollback"),
	methodOf[TxRollbackOk]("tx.rollback-ok"),
)
