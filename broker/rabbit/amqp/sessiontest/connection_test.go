//go:build full

package sessiontest

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"time"

	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
)

// connection is an AMQP client. It uses frames, because a library hides the order of deliveries and replies.
type connection struct {
	name      string
	client    string
	node      int
	socket    net.Conn
	channels  []*channel // by number, also those that have ended
	mayEnd    bool       // the node has a reason to close it in this round
	ended     bool
	stalled   bool         // it has stopped reading in this round
	acksUntil time.Time    // its node is stopping, and must take acks until then
	readAt    atomic.Int64 // in Unix nanoseconds; receiveAll waits until then
}

// incoming is a method from a node, with its content.
type incoming struct {
	channel uint16
	method  frame.Method
	headers frame.Table
	body    []byte
}

func (s *session) connect(node int) *connection { return s.connectAs(node, guest) }

func (s *session) connectAs(node int, client string) *connection {
	socket, err := virtual.Dial("tcp", s.Nodes[node].AMQPAddr().String())
	s.Check(err)
	s.Check(socket.(virtual.TCPConn).SetReadBuffer(64 << 10))
	context.AfterFunc(s.Ctx, func() { socket.Close() })
	c := &connection{name: s.newName("c"), client: client, node: node, socket: socket}
	c.channels = []*channel{{name: c.name, conn: c}}
	s.connections = append(s.connections, c)
	s.goroutines.Go(func() { s.receiveAll(c) })

	s.logf("%s connects to n%d", c.name, node+1)
	capabilities := frame.Table{}.With("consumer_cancel_notify", frame.Bool(true))
	login := frame.AppendMethod([]byte(frame.ProtocolHeader), 0, &frame.ConnectionStartOk{
		Mechanism: "PLAIN", Response: "\x00" + client + "\x00" + secretOf(client),
		ClientProperties: frame.Table{
			{Name: "connection_name", Value: frame.String(c.name)},
			{Name: "capabilities", Value: frame.Nested(capabilities)},
		},
	})
	c.write(frame.AppendMethod(login, 0, &frame.ConnectionTuneOk{}))
	s.call(c.channels[0], &frame.ConnectionOpen{VirtualHost: "/"})
	return c
}

func (c *connection) write(frames []byte) {
	_, _ = c.socket.Write(frames) // receiveAll reports the end of the socket
}

// receiveAll posts what the node sends, until the socket ends.
func (s *session) receiveAll(c *connection) {
	frames := frame.NewReader(c.socket, frame.MaxSize)
	partial := make(map[uint16]*incoming)
	for {
		time.Sleep(time.Until(time.Unix(0, c.readAt.Load())))
		in, err := receive(frames, partial)
		s.post(func() {
			switch {
			case c.ended:
				if err != nil || in.channel == 0 { // the node of dropClientsOf has closed it
					c.socket.Close()
				}
			case err != nil:
				s.connectionLost(c, err.Error())
			default:
				s.handle(c.channels[in.channel], in)
			}
		})
		if err != nil {
			return
		}
	}
}

// receive returns the next complete method. partial has the latest method of each channel.
func receive(frames *frame.Reader, partial map[uint16]*incoming) (*incoming, error) {
	for {
		f, err := frames.Next()
		if err != nil {
			return nil, err
		}
		in := partial[f.Channel]
		switch f.Type {
		case frame.TypeMethod:
			in = &incoming{channel: f.Channel}
			in.method, err = frame.ParseMethod(f.Payload)
			switch in.method.(type) {
			case *frame.BasicDeliver, *frame.BasicGetOk:
				partial[f.Channel] = in
			default:
				return in, err
			}
		case frame.TypeHeader:
			if err := in.setHeader(f.Payload); err != nil {
				return nil, err
			}
		case frame.TypeBody:
			in.body = append(in.body, f.Payload...)
			if len(in.body) == cap(in.body) {
				return in, nil
			}
		case frame.TypeHeartbeat:
		}
	}
}

func (in *incoming) setHeader(payload []byte) error {
	header, err := frame.ParseHeader(payload)
	if err != nil {
		return err
	}
	properties, err := frame.ParseProperties(header.Properties)
	in.headers = properties.Headers
	in.body = make([]byte, 0, header.BodySize)
	return err
}

// nameIn returns the name of the message that has a body.
func nameIn(body []byte) string {
	name, _, _ := bytes.Cut(body, []byte(" "))
	return string(name)
}

func (s *session) anyConnection() *connection {
	return pick(s, s.connections, func(*connection) bool { return true })
}

func (s *session) channelsOf(c *connection) []*channel {
	return filter(s.channels, func(ch *channel) bool { return ch.conn == c })
}

func (s *session) closeConnection() {
	c := s.anyConnection()
	if c != nil {
		s.disconnect(c)
	}
}

func (s *session) disconnect(c *connection) {
	if c.stalled { // the node waits only briefly until the client reads its reply
		s.expectEnd(c)
	}
	for _, ch := range s.channelsOf(c) {
		ch.round.blamed = true
		s.beginClose(ch)
	}
	s.call(c.channels[0], &frame.ConnectionClose{})
	s.endConnection(c)
}

// dropConnection closes a socket, as the end of a client's process does.
func (s *session) dropConnection() {
	c := s.anyConnection()
	if c != nil {
		s.expectEnd(c)
		s.hangUp(c)
	}
}

// hangUp closes the socket. Unless expectEnd precedes it, all that the client has sent must take effect.
func (s *session) hangUp(c *connection) {
	s.logf("%s closes its socket", c.name)
	for _, ch := range s.channelsOf(c) {
		ch.round.blamed = true
	}
	s.endConnection(c)
}

// stopReading lets large messages pile up for a consumer whose client is busy.
func (s *session) stopReading() {
	k := pick(s, s.consumers, func(k *consumer) bool { return k.running() && k.room() > 5 && !k.ch.conn.stalled })
	publisher := pick(s, s.channels, func(ch *channel) bool { return ch.tx == nil })
	if k == nil || publisher == nil {
		return
	}
	c, length := k.ch.conn, oneOf(s, 100*time.Millisecond, 2500*time.Millisecond)
	s.logf("%s stops reading", c.name)
	c.stalled = true
	c.readAt.Store(time.Now().Add(length).UnixNano())
	s.after(length, func() { s.logf("%s reads again", c.name) })
	for range 8 {
		s.publish(publisher, route{key: k.queue.key(), queues: []*queue{k.queue}, large: true})
	}
}

// expectEnd allows a connection to end at any moment of this round.
func (s *session) expectEnd(c *connection) {
	c.mayEnd = true
	for _, ch := range c.channels {
		ch.round.uncertain = true
	}
}

// expectForcedEnd is expectEnd for a close whose messages return without losing an attempt.
func (s *session) expectForcedEnd(c *connection) {
	s.expectEnd(c)
	for _, ch := range s.channelsOf(c) {
		ch.round.forced = true
	}
}

func (s *session) connectionLost(c *connection, reason string) {
	s.logf("%s ends: %s", c.name, reason)
	if s.mayHaveRefusedACopy(c) {
		s.expectForcedEnd(c)
	}
	if !c.mayEnd {
		s.failf("%s has ended without a cause: %s", c.name, reason)
	}
	s.round.unreached = s.round.unreached || s.round.fault == outage
	s.endConnection(c)
}

func (s *session) endConnection(c *connection) {
	c.socket.Close()
	s.forget(c)
}

func (s *session) forget(c *connection) {
	c.ended = true
	for _, ch := range c.channels {
		s.endChannel(ch)
	}
	s.connections = without(s.connections, c)
}
