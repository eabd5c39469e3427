//go:build system

package differential

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"weida/broker/wire/amqp/frame"
)

// hang detects a broker that does not answer. It is not a performance limit.
const hang = time.Minute

const guest = "guest"

// connection is a client without goroutines. It reads only while it waits for a reply, so what it has seen by then
// depends on the broker alone. It panics if the socket fails.
type connection struct {
	socket   net.Conn
	in       *frame.Reader
	channels map[uint16]*channel
	writes   int
}

// channel is what the client knows of one channel.
type channel struct {
	conn   *connection
	number uint16
	closed frame.Code // why the broker has closed it; 0 while it is open

	events    map[string][]string // what has arrived since the last step, by consumer tag or kind of event
	unacked   []delivery
	noAck     map[string]bool // by consumer tag
	confirmed map[uint64]bool

	uncommitted bool // its transaction has a publish
}

// delivery is an unacknowledged message. The brokers may give it different tags, but it has the same name in both.
type delivery struct {
	name string
	tag  uint64
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func connect(addr, host string) *connection {
	c := &connection{socket: must(net.Dial("tcp", addr)), channels: make(map[uint16]*channel)}
	c.in = frame.NewReader(c.socket, frame.MaxSize)
	c.write([]byte(frame.ProtocolHeader))
	c.next()
	capabilities := frame.Table{{Name: "consumer_cancel_notify", Value: frame.Bool(true)}}
	c.write(frame.AppendMethod(nil, 0, &frame.ConnectionStartOk{
		ClientProperties: frame.Table{{Name: "capabilities", Value: frame.Nested(capabilities)}},
		Mechanism:        "PLAIN", Response: "\x00" + guest + "\x00" + guest, Locale: "en_US",
	}))
	c.next()
	c.write(frame.AppendMethod(nil, 0, &frame.ConnectionTuneOk{ChannelMax: 100, FrameMax: frame.MaxSize}))
	c.write(frame.AppendMethod(nil, 0, &frame.ConnectionOpen{VirtualHost: host}))
	if _, m := c.next(); m.ID() != (*frame.ConnectionOpenOk).ID(nil) {
		panic(fmt.Sprintf("the connection is refused: %+v", m))
	}
	return c
}

func (c *connection) write(b []byte) {
	_ = c.socket.SetDeadline(time.Now().Add(hang)) // the write reports a closed socket
	must(c.socket.Write(b))
	c.writes++
}

func (c *connection) next() (uint16, frame.Method) {
	f := must(c.in.Next())
	return f.Channel, must(frame.ParseMethod(f.Payload))
}

// close closes the connection in order, unless the broker has closed it.
func (c *connection) close() {
	if c.channels != nil {
		c.write(frame.AppendMethod(nil, 0, &frame.ConnectionClose{ReplyCode: 200}))
		for f := must(c.in.Next()); f.Channel != 0; {
			f = must(c.in.Next())
		}
	}
	c.channels = nil
	_ = c.socket.Close() // nothing is left to read
}

func (c *connection) open(number uint16) *channel {
	ch := &channel{
		conn: c, number: number, events: make(map[string][]string), noAck: make(map[string]bool),
		confirmed: make(map[uint64]bool),
	}
	c.channels[number] = ch
	ch.call(&frame.ChannelOpen{})
	return ch
}

func (ch *channel) send(m frame.Method) {
	if ch.closed == 0 {
		ch.conn.write(frame.AppendMethod(nil, ch.number, m))
	}
}

func (ch *channel) publish(m *frame.BasicPublish, p *frame.Properties, body string) {
	b := frame.AppendHeader(frame.AppendMethod(nil, ch.number, m), ch.number, uint64(len(body)), p.Append(nil))
	ch.conn.write(frame.AppendBody(b, ch.number, []byte(body), frame.MaxSize))
}

// call sends a method and returns its reply. It returns nil if the broker has closed the channel.
func (ch *channel) call(m frame.Method) frame.Method {
	for ch.send(m); ch.closed == 0; {
		if number, reply := ch.conn.receive(); reply != nil && number == ch.number {
			return reply
		}
	}
	return nil
}

// receive reads one method with its message. It records an event, and returns a reply.
func (c *connection) receive() (uint16, frame.Method) {
	number, m := c.next()
	ch := c.channels[number]
	switch m := m.(type) {
	case *frame.ConnectionClose:
		panic(fmt.Sprintf("the broker has closed the connection: %+v", m))
	case *frame.ChannelClose:
		ch.send(&frame.ChannelCloseOk{})
		ch.closed = m.ReplyCode
	case *frame.BasicDeliver:
		text := c.readMessage(m.Exchange, m.RoutingKey, m.Redelivered)
		ch.record(m.ConsumerTag, text)
		if !ch.noAck[m.ConsumerTag] {
			ch.unacked = append(ch.unacked, delivery{m.ConsumerTag + " " + text, m.DeliveryTag})
		}
	case *frame.BasicGetOk:
		ch.record("get", c.readMessage(m.Exchange, m.RoutingKey, m.Redelivered))
		return number, m
	case *frame.BasicReturn:
		ch.record("return", fmt.Sprint(m.ReplyCode, " ", c.readMessage(m.Exchange, m.RoutingKey, false)))
	case *frame.BasicCancel:
		ch.record(m.ConsumerTag, "cancelled")
	case *frame.BasicAck:
		ch.confirm("ack", m.DeliveryTag, m.Multiple)
	case *frame.BasicNack:
		ch.confirm("nack", m.DeliveryTag, m.Multiple)
	default:
		return number, m
	}
	return number, nil
}

func (ch *channel) record(kind, text string) { ch.events[kind] = append(ch.events[kind], text) }

func (ch *channel) confirm(how string, tag uint64, multiple bool) {
	for n := tag; n > 0 && (multiple || n == tag); n-- {
		if !ch.confirmed[n] {
			ch.confirmed[n] = true
			ch.record(fmt.Sprint("confirm ", n), how)
		}
	}
}

// readMessage reads a message, and returns a text with all that both brokers must agree on.
func (c *connection) readMessage(exchange, key string, redelivered bool) string {
	header := must(frame.ParseHeader(must(c.in.Next()).Payload))
	p := must(frame.ParseProperties(slices.Clone(header.Properties)))
	var body []byte
	for uint64(len(body)) < header.BodySize {
		body = append(body, must(c.in.Next()).Payload...)
	}
	headers := describeTable(p.Headers)
	p.Headers, p.Flags = nil, 0
	properties := strings.TrimSpace(fmt.Sprintf("%q", p.Append(nil)))
	return fmt.Sprintf("%.12s (%d bytes) from %q by %q redelivered=%t headers=%s properties=%s", body, len(body), exchange,
		key, redelivered, headers, properties)
}

// describeTable ignores the order of the fields, the times of deaths, and the order of their routing keys. RabbitMQ
// reverses those if the message had the header BCC.
func describeTable(t frame.Table) string {
	list := make([]string, len(t))
	for i, f := range t {
		if keys, _ := f.Value.Array(); f.Name == "routing-keys" {
			slices.SortFunc(keys, func(a, b frame.Value) int { return strings.Compare(a.String(), b.String()) })
		}
		if list[i] = f.Name + ":" + describeValue(f.Value); f.Name == "time" {
			list[i] = f.Name
		}
	}
	slices.Sort(list)
	return "{" + strings.Join(list, " ") + "}"
}

func describeValue(v frame.Value) string {
	if t, ok := v.Table(); ok {
		return describeTable(t)
	}
	items, isArray := v.Array()
	if !isArray {
		return fmt.Sprintf("%c(%.40s)", v.Kind(), v)
	}
	list := make([]string, len(items))
	for i, item := range items {
		list[i] = describeValue(item)
	}
	return "[" + strings.Join(list, " ") + "]"
}
