package amqp

import (
	"weida/broker/client"
	"weida/broker/wire/amqp/frame"
)

// dispatch handles a method on an open channel. The handler sends the reply, and its error is passed to channel.fail.
//
// A method with a reply first waits for its channel's earlier publishes and acks. A basic.get is stored together with
// the acks of earlier gets instead. A slow method delays only its own connection, but a wide fan-out competes with
// others for the CPU.
//
//	method                                  its time grows with
//	a close, a settle, basic.recover        the channel's open deliveries, which take about 1 KiB each
//	a declare, a bind, an unbind            its arguments; a change also takes commits of the control group
//	a deletion, a purge                     the bindings or the messages that it removes
//	basic.publish                           its size, its routing and its queues
//	basic.consume, basic.cancel, basic.get  commits of the queue
//	basic.qos                               the channel's consumers, if it changes their count
//	tx.commit, tx.rollback                  the publishes and settles of the transaction
func (ch *channel) dispatch(m frame.Method) error {
	if ch.publishing.partial.method != nil {
		return frame.ConnectionError(frame.UnexpectedFrame, "%s came before the end of a message", m.ID())
	}
	switch m := m.(type) {
	case *frame.BasicPublish:
		ch.publishing.partial.method = m
		return nil
	case *frame.BasicAck:
		return ch.settle(m.DeliveryTag, m.Multiple, (*client.Delivery).Accept, false)
	case *frame.BasicNack:
		return ch.settle(m.DeliveryTag, m.Multiple, ch.conn.server.nackVerb(m.Requeue), m.Requeue)
	case *frame.BasicReject:
		return ch.settle(m.DeliveryTag, false, refusalVerb(m.Requeue), m.Requeue)
	case *frame.BasicCancelOk: // some clients answer the server's basic.cancel
		return nil
	case *frame.BasicGet:
		if err := ch.publishing.awaitPublishes(ch.ctx); err != nil {
			return err
		}
		return ch.consuming.basicGet(m, ch.declaring.resolveQueue)
	}
	if err := ch.awaitEarlier(ch.ctx); err != nil || ch.ctx.Err() != nil {
		return err
	}
	defer ch.consuming.postponeQos(m)
	return ch.dispatchSynchronous(m)
}

// receiveContent handles a header or body frame. It publishes a complete message, or leaves it to the transaction.
func (ch *channel) receiveContent(f frame.Frame) error {
	p, err := ch.publishing.receiveContent(f)
	if p == nil {
		return err
	}
	defer ch.publishing.dropPartial() // the message stays counted while it waits for memory
	switch {
	case p.method.Immediate:
		return frame.ConnectionError(frame.NotImplemented,
			"immediate is not supported; to drop a message that no consumer takes, set its expiration")
	case ch.tx != nil:
		err = ch.tx.holdPublish(p)
	default:
		err = ch.publishing.publish(p)
	}
	if err != nil {
		_ = ch.publishing.awaitPublishes(ch.ctx) // earlier messages get their confirms, unless the channel closes anyway
	}
	return err
}

func (ch *channel) dispatchSynchronous(m frame.Method) error {
	switch m := m.(type) {
	case *frame.ConfirmSelect:
		if ch.tx != nil {
			return mismatch("cannot switch from tx to confirm mode")
		}
		return ch.publishing.confirmSelect(m)
	case *frame.BasicQos:
		return ch.consuming.basicQos(m)
	case *frame.BasicConsume:
		return ch.basicConsume(m)
	case *frame.BasicCancel:
		return ch.basicCancel(m)
	case *frame.BasicRecover:
		return ch.basicRecover(m.Requeue, false)
	case *frame.BasicRecoverAsync:
		return ch.basicRecover(m.Requeue, true)
	case *frame.QueueDeclare:
		return ch.declaring.queueDeclare(m)
	case *frame.QueueBind:
		return ch.declaring.queueBind(m)
	case *frame.QueueUnbind:
		return ch.declaring.queueUnbind(m)
	case *frame.QueuePurge:
		ch.conn.quota.expectRoom()
		return ch.declaring.queuePurge(m)
	case *frame.QueueDelete:
		ch.conn.quota.expectRoom()
		return ch.declaring.queueDelete(m)
	case *frame.ExchangeDeclare:
		return ch.declaring.exchangeDeclare(m)
	case *frame.ExchangeDelete:
		return ch.declaring.exchangeDelete(m)
	case *frame.ExchangeBind:
		return ch.declaring.exchangeBind(m)
	case *frame.ExchangeUnbind:
		return ch.declaring.exchangeUnbind(m)
	case *frame.ChannelFlow:
		if !m.Active {
			return frame.ConnectionError(frame.NotImplemented,
				"pausing a channel with channel.flow is not supported; set a prefetch count or cancel the consumer")
		}
		ch.send(&frame.ChannelFlowOk{Active: true})
		return nil
	case *frame.AccessRequest: // clients of AMQP 0-8 send it, and ignore the ticket
		ch.send(&frame.AccessRequestOk{Ticket: 1})
		return nil
	case *frame.TxSelect:
		return ch.txSelect()
	case *frame.TxCommit:
		return ch.tx.commit()
	case *frame.TxRollback:
		return ch.tx.rollback()
	}
	return frame.ConnectionError(frame.CommandInvalid, "a client cannot send %s on channel %d", m.ID(), ch.number())
}
