package amqp

import (
	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
)

type (
	serverDeclaring     struct{}
	connectionDeclaring struct{}
	declaring           struct{}
)

func (ch *channel) queueDeclare(m *frame.QueueDeclare) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) queueBind(m *frame.QueueBind) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) queueUnbind(m *frame.QueueUnbind) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) queuePurge(m *frame.QueuePurge) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) queueDelete(m *frame.QueueDelete) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) exchangeDeclare(m *frame.ExchangeDeclare) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) exchangeDelete(m *frame.ExchangeDelete) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) exchangeBind(m *frame.ExchangeBind) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) exchangeUnbind(m *frame.ExchangeUnbind) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

// endDeclaring is called once, after the channel's context has ended.
func (ch *channel) endDeclaring() {}

// endDeclaring is called once, after the connection's channels have ended.
func (c *connection) endDeclaring() {}

// resolveQueue returns the queue that a client names.
func (ch *channel) resolveQueue(name string) (q control.Queue, _ error) {
	found := false
	ch.conn.server.o.CatchUp(ch.ctx)
	ch.conn.server.o.Read(func(s *control.State) { q, found = s.Queue(ch.conn.prefix + name) })
	if !found {
		return q, frame.ChannelError(frame.NotFound, "no queue '%s'", name)
	}
	return q, nil
}

func (ch *channel) openReplyQueue(bool) (control.Queue, error) {
	return control.Queue{}, frame.ConnectionError(frame.NotImplemented, "direct reply-to is not supported")
}

func (ch *channel) closeReplyQueue() {}
