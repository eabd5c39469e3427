package amqp

import "weida/broker/internal/amqp/frame"

// dispatch handles a method on an open channel. The handler sends the reply, and its error is passed to channel.fail.
func (ch *channel) dispatch(m frame.Method) error {
	if ch.partial.method != nil {
		return frame.ConnectionError(frame.UnexpectedFrame, "%s came before the end of a message", m.ID())
	}
	switch m := m.(type) {
	case *frame.BasicPublish:
		ch.partial.method = m
		return nil
	case *frame.BasicAck:
		return ch.basicAck(m)
	case *frame.BasicNack:
		return ch.basicNack(m)
	case *frame.BasicReject:
		return ch.basicReject(m)
	case *frame.BasicCancelOk: // some clients answer the server's basic.cancel
		return nil
	case *frame.BasicGet:
		return ch.basicGet(m)
	}
	if err := ch.awaitEarlier(ch.ctx); err != nil || ch.ctx.Err() != nil {
		return err
	}
	return ch.dispatchSynchronous(m)
}

func (ch *channel) dispatchSynchronous(m frame.Method) error {
	switch m := m.(type) {
	case *frame.ConfirmSelect:
		return ch.confirmSelect(m)
	case *frame.BasicQos:
		return ch.basicQos(m)
	case *frame.BasicConsume:
		return ch.basicConsume(m)
	case *frame.BasicCancel:
		return ch.basicCancel(m)
	case *frame.BasicRecover:
		return ch.basicRecover(m)
	case *frame.BasicRecoverAsync:
		return ch.basicRecoverAsync(m)
	case *frame.QueueDeclare:
		return ch.queueDeclare(m)
	case *frame.QueueBind:
		return ch.queueBind(m)
	case *frame.QueueUnbind:
		return ch.queueUnbind(m)
	case *frame.QueuePurge:
		return ch.queuePurge(m)
	case *frame.QueueDelete:
		return ch.queueDelete(m)
	case *frame.ExchangeDeclare:
		return ch.exchangeDeclare(m)
	case *frame.ExchangeDelete:
		return ch.exchangeDelete(m)
	case *frame.ExchangeBind:
		return ch.exchangeBind(m)
	case *frame.ExchangeUnbind:
		return ch.exchangeUnbind(m)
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
	case *frame.TxSelect, *frame.TxCommit, *frame.TxRollback:
		return frame.ConnectionError(frame.NotImplemented, "transactions are not supported; use publisher confirms")
	}
	return frame.ConnectionError(frame.CommandInvalid, "a client cannot send %s on channel %d", m.ID(), ch.number())
}
