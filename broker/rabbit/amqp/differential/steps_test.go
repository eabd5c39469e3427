//go:build system

package differential

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/amqp/frame"
)

// do runs a step, and returns its reply and whether it has sent anything. It leaves out a step that would meet an
// intended difference, or whose result the protocol leaves open.
func (s *session) do(x step) (_ string, sent bool) {
	ch := s.channel(x.Channel)
	writes := ch.conn.writes
	q := place{hosts[connectionOf[x.Channel]], s.queueName(x.Queue)}
	var reply frame.Method
	switch x.Kind {
	case "publish", "publish-many":
		s.publish(ch, x)
	case "declare-queue", "delete-queue", "purge", "inspect":
		reply = s.changeQueue(ch, x, q)
	case "declare-exchange":
		if x.Exchange < exchangeCount {
			reply = ch.call(s.exchangeDeclare(x))
		}
	case "delete-exchange":
		reply = ch.call(&frame.ExchangeDelete{Exchange: s.exchangeName(x.Target), IfUnused: x.Flag})
	case "bind", "unbind", "bind-exchange", "unbind-exchange":
		reply = s.bind(ch, x)
	case "get", "consume", "cancel", "qos":
		reply = s.receive(ch, x, q)
	case "ack", "reject", "nack", "recover":
		reply = s.settle(ch, x)
	default:
		reply = s.changeChannel(ch, x)
	}
	if got, ok := reply.(*frame.BasicGetOk); ok {
		got.DeliveryTag = 0
	}
	return fmt.Sprintf("%T%+v", reply, reply), ch.conn.writes != writes
}

func (s *session) queueDeclare(x step) *frame.QueueDeclare {
	m := &frame.QueueDeclare{Queue: s.queueName(x.Queue), Durable: true, Exclusive: x.Flag && x.Other}
	m.AutoDelete = s.AutoDelete && x.Queue == temporaryQueue
	set := func(name string, v frame.Value) { m.Arguments = m.Arguments.With(name, v) }
	if s.DeadLetters[x.Queue] != "none" {
		set("x-dead-letter-exchange", frame.String(s.exchangeName(exchangeCount)))
	}
	if s.DeadLetters[x.Queue] == "fixed-key" {
		set("x-dead-letter-routing-key", frame.String("a.b"))
	}
	if s.MaxPriority > 0 {
		set("x-max-priority", frame.Int(int64(s.MaxPriority)))
	}
	if x.Number%2 == 1 {
		set("x-ha-policy", frame.String("all"))
		set("team", frame.Int(int64(x.Number)))
	}
	length, bytes, ttl := int64(2), int64(30), int32(5)
	if s.Lowest {
		length, bytes, ttl = 0, 0, 0
	}
	if x.Rare { // the declare differs from others
		length, bytes, ttl = length+2, bytes+2, ttl+2
	}
	switch limit := s.Limit; {
	case x.Queue != limitedQueue:
	case limit == dropOldest:
		set("x-max-length", frame.Int(length))
	case limit == dropBytes:
		set("x-max-length-bytes", frame.Int(bytes))
	case limit == reject, limit == rejectToDeadLetters:
		set("x-max-length", frame.Int(length))
		set("x-overflow", frame.String(limit))
	case limit == rejectBytes:
		set("x-max-length-bytes", frame.Int(bytes))
		set("x-overflow", frame.String(reject))
	case limit == expire:
		set("x-message-ttl", frame.Int32(ttl))
	}
	return m
}

func (s *session) changeQueue(ch *channel, x step, q place) (reply frame.Method) {
	switch x.Kind {
	case "inspect":
		return ch.call(&frame.QueueDeclare{Queue: q.name, Passive: true})
	case "purge":
		return ch.call(&frame.QueuePurge{Queue: q.name})
	case "delete-queue":
		if s.hasUncommitted() {
			return nil
		}
		ifEmpty := x.Other && !slices.ContainsFunc(s.channels[:], s.mayHoldMessages)
		if reply = ch.call(&frame.QueueDelete{Queue: q.name, IfUnused: x.Flag, IfEmpty: ifEmpty}); reply != nil {
			s.forgetQueue(q)
		}
		return reply
	}
	m := s.queueDeclare(x)
	if reply = ch.call(m); reply != nil {
		s.queues[q], s.exclusive[q] = connectionOf[x.Channel], m.Exclusive
	}
	return reply
}

// mayHoldMessages reports whether a channel may have deliveries that their queues count as unacknowledged.
func (s *session) mayHoldMessages(ch *channel) bool {
	return ch != nil && (len(ch.unacked) > 0 || s.Modes[ch.number-1] == "tx")
}

// hasUncommitted reports whether a transaction holds a publish, whose queue must not be deleted.
func (s *session) hasUncommitted() bool {
	return slices.ContainsFunc(s.channels[:], func(ch *channel) bool { return ch != nil && ch.uncommitted })
}

func (s *session) consumes(channel int) bool {
	return slices.Contains(slices.Collect(maps.Values(s.consumers)), channel)
}

func (s *session) forgetQueue(q place) {
	delete(s.queues, q)
	delete(s.exclusive, q)
	delete(s.consumers, q)
}

func (s *session) exchangeDeclare(x step) *frame.ExchangeDeclare {
	m := &frame.ExchangeDeclare{
		Exchange: s.exchangeName(x.Exchange), Type: s.typeOf(x.Exchange), Durable: true, Passive: x.Number == 5,
		Internal: x.Rare && x.Flag, AutoDelete: x.Rare && x.Other,
	}
	if x.Exchange >= 0 && s.Alternates[x.Exchange] {
		alternate := s.exchangeName((x.Exchange + 1) % exchangeCount)
		m.Arguments = m.Arguments.With("alternate-exchange", frame.String(alternate))
	}
	if x.Number == 1 {
		m.Arguments = m.Arguments.With("team", frame.String("billing"))
	}
	return m
}

func (s *session) bind(ch *channel, x step) frame.Method {
	if x.Exchange < 0 && !x.Rare {
		x.Exchange = 0
	}
	toExchange := strings.HasSuffix(x.Kind, "exchange")
	if x.Exchange == exchangeCount {
		x.Queue, toExchange = loopQueue, false
	}
	var arguments frame.Table
	if s.typeOf(x.Exchange) == "headers" || x.Other {
		if arguments = table(x.Headers); x.Match != "" && x.Match != "all" {
			arguments = arguments.With("x-match", frame.String(x.Match))
		}
		if x.Exchange == exchangeCount && x.Flag {
			arguments = arguments.With("x-first-death-reason", frame.String("rejected"))
		}
	}
	source, queue, target, key := s.exchangeName(x.Exchange), s.queueName(x.Queue), s.exchangeName(x.Target), s.key(x.Key)
	switch add := strings.HasPrefix(x.Kind, "bind"); {
	case toExchange && add:
		return ch.call(&frame.ExchangeBind{Source: source, Destination: target, RoutingKey: key, Arguments: arguments})
	case toExchange:
		return ch.call(&frame.ExchangeUnbind{Source: source, Destination: target, RoutingKey: key, Arguments: arguments})
	case add:
		return ch.call(&frame.QueueBind{Exchange: source, Queue: queue, RoutingKey: key, Arguments: arguments})
	}
	return ch.call(&frame.QueueUnbind{Exchange: source, Queue: queue, RoutingKey: key, Arguments: arguments})
}

func (s *session) publish(ch *channel, x step) {
	ch.uncommitted = s.Modes[x.Channel] == "tx"
	if x.Kind == "publish-many" && s.Limit != noLimit { // its dead letters and its copies would meet in any order
		x.CC, x.BCC = nil, nil
	}
	p := frame.Properties{Headers: table(x.Headers)}
	for name, keys := range map[string][]string{"CC": x.CC, "BCC": x.BCC} {
		var items []frame.Value
		for _, key := range keys {
			items = append(items, frame.String(s.key(key)))
		}
		if items != nil {
			p.Headers = p.Headers.With(name, frame.Array(items...))
		}
	}
	if x.Other {
		p.ContentType, p.CorrelationID, p.ReplyTo, p.MessageID = "text/plain", "c", "back", "m"
		p.DeliveryMode, p.Timestamp, p.Type, p.AppID, p.UserID, p.Expiration = 2, 1700000000, "t", "app", guest, "600000"
	}
	if x.Rare && x.Other && x.Number == 5 {
		p.UserID = "another"
	}
	count := 1
	if x.Kind == "publish-many" {
		count, x.Exchange, x.Key = 4, -1, fmt.Sprint("q", x.Queue)
	}
	for i := range count {
		if s.published++; s.Priorities {
			p.Priority = []uint8{0, 1, 32, priorityMax}[(x.Number+i)%4]
		}
		body := fmt.Sprint("m", s.published, strings.Repeat(".", x.Number*2))
		if x.Rare && x.Number == 4 {
			body += strings.Repeat("large", 30_000)
		}
		exchange := s.exchangeName(min(x.Exchange, exchangeCount-1))
		ch.publish(&frame.BasicPublish{Exchange: exchange, RoutingKey: s.key(x.Key), Mandatory: x.Flag}, &p, body)
	}
}

func (s *session) receive(ch *channel, x step, q place) (reply frame.Method) {
	drops := x.Queue == limitedQueue && s.Limit != noLimit && !s.refuses()
	noAck := x.Flag && x.Other || s.AutoDelete && x.Queue == temporaryQueue
	channel, consumed := s.consumers[q]
	switch x.Kind {
	case "qos":
		if !s.consumes(x.Channel) {
			reply = ch.call(&frame.BasicQos{PrefetchCount: uint16(x.Number)})
		}
	case "cancel":
		if consumed && channel == x.Channel {
			delete(s.consumers, q)
		}
		reply = ch.call(&frame.BasicCancel{ConsumerTag: q.name})
	case "get":
		reply = ch.call(&frame.BasicGet{Queue: q.name, NoAck: noAck})
		if got, ok := reply.(*frame.BasicGetOk); ok && !noAck {
			ch.unacked = append(ch.unacked, delivery{q.name + " " + ch.events["get"][0], got.DeliveryTag})
		}
	case "consume":
		// Several consumers of a queue may take turns in any order, so a second one only asks to be exclusive.
		if drops && slices.ContainsFunc(s.channels[:], s.mayHoldMessages) {
			return nil
		}
		if x.Target == 0 {
			ch.call(&frame.BasicQos{PrefetchCount: uint16(x.Number)})
		}
		m := &frame.BasicConsume{Queue: q.name, ConsumerTag: q.name, NoAck: noAck || drops, Exclusive: x.Rare}
		if x.Number == 2 {
			m.Arguments = m.Arguments.With("x-priority", frame.Int(-5)).With("x-consumer-timeout", frame.Int(600_000))
		}
		if m.NoLocal = x.Number == 3; consumed {
			m.ConsumerTag, m.Exclusive = "second", true
		}
		ch.noAck[m.ConsumerTag] = m.NoAck
		if reply = ch.call(m); reply != nil {
			s.consumers[q] = x.Channel
		}
	}
	return reply
}

func (s *session) settle(ch *channel, x step) frame.Method {
	if x.Kind == "recover" {
		ch.unacked = nil
		return ch.call(&frame.BasicRecover{Requeue: true})
	}
	if len(ch.unacked) == 0 {
		if x.Rare {
			ch.send(&frame.BasicAck{DeliveryTag: 1000})
		}
		return nil
	}
	queueOf := func(d delivery) string { return strings.Fields(d.name)[0] }
	slices.SortStableFunc(ch.unacked, func(a, b delivery) int { return cmp.Compare(queueOf(a), queueOf(b)) })
	i := x.Number % len(ch.unacked)
	// The deliveries of several queues may have their tags in any order.
	tag, multiple := ch.unacked[i].tag, x.Other && queueOf(ch.unacked[0]) == queueOf(ch.unacked[len(ch.unacked)-1])
	switch x.Kind {
	case "ack":
		ch.send(&frame.BasicAck{DeliveryTag: tag, Multiple: multiple})
	case "nack":
		ch.send(&frame.BasicNack{DeliveryTag: tag, Multiple: multiple, Requeue: x.Flag})
	default:
		multiple = false
		ch.send(&frame.BasicReject{DeliveryTag: tag, Requeue: x.Flag && x.Other})
	}
	ch.unacked = slices.DeleteFunc(ch.unacked, func(d delivery) bool { return d.tag == tag || multiple && d.tag < tag })
	return nil
}

func (s *session) changeChannel(ch *channel, x step) (reply frame.Method) {
	switch inTransaction := s.Modes[x.Channel] == "tx"; {
	case x.Kind == "commit" && ch.uncommitted && s.refuses() && s.consumes(x.Channel):
		// A full queue would close the channel, before or after the delivery from another queue of the transaction.
	case x.Kind == "commit" && (inTransaction || x.Rare):
		ch.uncommitted = false
		return ch.call(&frame.TxCommit{})
	case x.Kind == "rollback" && (inTransaction || x.Rare):
		ch.uncommitted = false
		return ch.call(&frame.TxRollback{})
	case x.Kind == "wrong-mode" && inTransaction:
		return ch.call(&frame.ConfirmSelect{})
	case x.Kind == "wrong-mode" && s.Modes[x.Channel] == "confirm":
		return ch.call(&frame.TxSelect{})
	case x.Kind == "close-channel":
		reply = ch.call(&frame.ChannelClose{ReplyCode: 200})
		s.forget(x.Channel)
	case x.Kind == "close-connection" && !s.hasUncommitted(): // it may delete an exclusive queue
		s.closeConnection(connectionOf[x.Channel])
	}
	return reply
}

// closeConnection closes the channels one by one, so that their messages return in a known order.
func (s *session) closeConnection(connection int) {
	for i, ch := range s.channels {
		if connectionOf[i] == connection && ch != nil {
			if i != slices.Index(connectionOf[:], connection) {
				ch.call(&frame.ChannelClose{ReplyCode: 200})
			}
			s.forget(i)
		}
	}
	s.connections[connection].close()
	s.connections[connection] = nil
	for q, owner := range s.queues {
		if owner == connection && s.exclusive[q] {
			s.forgetQueue(q)
		}
	}
}
