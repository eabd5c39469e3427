package amqp

import "weida/broker/internal/amqp/frame"

// dispatch handles a method on an open channel. The handler sends the reply, and its error is passed to channel.fail.
func (ch *channel) dispatch(m frame.Method) error {
	if ch.publishing.partial.method != nil {
		return frame.ConnectionError(frame.UnexpectedFrame, "%s came before the end of a message", m.ID())
	}
	switch m := m.(type) {
	case *frame.BasicPublish:
		ch.publishing.partial.method = m
		return nil
	case *frame.BasicAck:
		return ch.consuming.basicAck(m)
	case *frame.BasicNack:
		return ch.consuming.basicNack(m)
	case *frame.BasicReject:
		return ch.consuming.basicReject(m)
	case *frame.BasicCancelOk: // some clients answer the server's basic.cancel
		return nil
	case *frame.BasicGet:
		return ch.consuming.basicGet(m)
	}
	if err := ch.awaitEarlier(ch.ctx); err != nil || ch.ctx.Err() != nil {
		return err
	}
	return ch.dispatchSynchronous(m)
}

func (ch *channel) dispatchSynchronous(m frame.Method) error {
	switch m := m.(type) {
	case *frame.ConfirmSelect:
		return ch.publishing.confirmSelect(m)
	case *frame.BasicQos:
		return ch.consuming.basicQos(m)
	case *frame.BasicConsume:
		return ch.consuming.basicConsume(m)
	case *frame.BasicCancel:
		return ch.consuming.basicCancel(m)
	case *frame.BasicRecover:
		return ch.consuming.basicRecover(m)
	case *frame.BasicRecoverAsync:
		return ch.consuming.basicRecoverAsync(m)
	case *frame.QueueDeclare:
		return ch.declaring.queueDeclare(m)
	case *frame.QueueBind:
		return ch.declaring.queueBind(m)
	case *frame.QueueUnbind:
		return ch.declaring.queueUnbind(m)
	case *frame.QueuePurge:
		return ch.declaring.queuePurge(m)
	case *frame.QueueDelete:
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
