package amqp

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/amqp/frame"
)

// tlsHandshakeRecord is the first byte of a TLS client.
const tlsHandshakeRecord = 0x16

// errProtocol ends a connection that does not speak AMQP 0-9-1.
var errProtocol = errors.New("the client does not speak AMQP 0-9-1")

// handshake leads the connection from its first byte to connection.open-ok.
func (c *connection) handshake() error {
	deadline := c.since.Add(LoginTimeout)
	ctx, cancel := context.WithDeadline(c.ctx, deadline)
	defer cancel()
	if err := c.socket.SetDeadline(deadline); err != nil {
		return err
	}
	if err := c.readProtocolHeader(); err != nil {
		return err
	}
	if !c.secure && !c.server.o.Plaintext && c.inProcess == nil { // before the client sends its token
		return frame.ConnectionError(frame.NotAllowed, "this port needs TLS; use amqps://")
	}
	c.send(&frame.ConnectionStart{
		VersionMinor: 9, ServerProperties: c.server.properties(), Mechanisms: mechanisms, Locales: "en_US",
	})
	start, err := expect[*frame.ConnectionStartOk](c)
	if err != nil {
		return err
	}
	c.peer = parsePeerProperties(start.ClientProperties)
	if err := c.login(ctx, start); err != nil {
		return causedBy(err, start.ID())
	}
	if err := c.tune(); err != nil {
		return err
	}
	open, err := expect[*frame.ConnectionOpen](c)
	if err != nil {
		return err
	}
	return causedBy(c.open(ctx, open.VirtualHost), open.ID())
}

// readProtocolHeader sets up the connection's input and output, with TLS if the client begins with it.
func (c *connection) readProtocolHeader() error {
	header := make([]byte, len(frame.ProtocolHeader))
	conn := c.socket
	if _, err := io.ReadFull(conn, header); err != nil {
		return err
	}
	if c.secure = header[0] == tlsHandshakeRecord && c.server.o.TLS != nil; c.secure {
		conn = tls.Server(&rewoundConn{Conn: conn, start: string(header)}, c.server.o.TLS)
		if _, err := io.ReadFull(conn, header); err != nil {
			return err
		}
	}
	c.input.conn, c.out.socket = conn, conn
	c.in = frame.NewReader(&c.input, LoginFrameMax)
	if string(header) == frame.ProtocolHeader {
		return nil
	}
	c.beginClose(nil)
	if _, err := io.WriteString(conn, frame.ProtocolHeader); err == nil {
		c.hangUp()
	}
	return errProtocol
}

// rewoundConn is a connection whose first bytes are read again.
type rewoundConn struct {
	net.Conn
	start string
}

// Read implements net.Conn.
func (c *rewoundConn) Read(p []byte) (int, error) {
	if c.start == "" {
		return c.Conn.Read(p)
	}
	n := copy(p, c.start)
	c.start = c.start[n:]
	return n, nil
}

// expect reads the next method of the handshake.
func expect[M frame.Method](c *connection) (want M, _ error) {
	for {
		f, err := c.in.Next()
		switch {
		case err != nil:
			return want, err
		case f.Type == frame.TypeHeartbeat:
			continue
		case f.Type != frame.TypeMethod || f.Channel != 0:
			return want, frame.ConnectionError(frame.UnexpectedFrame, "expected %s on channel 0", want.ID())
		case c.answerClose(f):
			c.out.flush()
			return want, io.EOF
		}
		m, err := frame.ParseMethod(f.Payload)
		if err != nil {
			return want, err
		}
		if got, ok := m.(M); ok {
			return got, nil
		}
		return want, frame.ConnectionError(frame.CommandInvalid, "expected %s, not %s", want.ID(), m.ID())
	}
}

// tune agrees on the limits. A client's 0 means that it has no limit of its own.
func (c *connection) tune() error {
	c.send(&frame.ConnectionTune{
		ChannelMax: ChannelsMax, FrameMax: frame.MaxSize, Heartbeat: uint16(Heartbeat / time.Second),
	})
	m, err := expect[*frame.ConnectionTuneOk](c)
	if err != nil {
		return err
	}
	if m.FrameMax == 0 {
		m.FrameMax = frame.MaxSize
	}
	if m.ChannelMax == 0 {
		m.ChannelMax = ChannelsMax
	}
	switch {
	case m.FrameMax < frame.MinSize || m.FrameMax > frame.MaxSize:
		err = limitError("frame_max is %d; use from %d to %d", m.FrameMax, frame.MinSize, frame.MaxSize)
	case m.ChannelMax > ChannelsMax:
		err = limitError("channel_max is %d; use at most %d", m.ChannelMax, ChannelsMax)
	}
	c.frameMax, c.channelMax, c.heartbeat = int(m.FrameMax), m.ChannelMax, time.Duration(m.Heartbeat)*time.Second
	return causedBy(err, m.ID())
}

// open makes the connection usable.
func (c *connection) open(ctx context.Context, vhost string) (err error) {
	c.vhost = vhost
	if c.prefix, err = rabbitspec.PrefixOf(vhost); err != nil {
		return limitError("%v", err)
	}
	if who := c.caller().Who; c.inProcess == nil && !c.server.declarer.MayOpen(ctx, who, c.prefix) {
		e := frame.ConnectionError(frame.NotAllowed, "access to vhost '%s' refused for user '%s'", vhost, who.Name)
		c.server.logClosed(c, e)
		return e
	}
	if c.account, err = c.server.accounts.acquire(ctx, c.key()); err != nil {
		return err
	}
	if err := c.countConnection(); err != nil {
		return err
	}
	c.client = c.account.client
	c.in.SetLimit(c.frameMax)
	c.out.frameMax = c.frameMax
	if err := c.socket.SetDeadline(time.Time{}); err != nil {
		return err
	}
	// Others may send or close as soon as the connection is listed, and open-ok has to come first.
	c.out.mu.Lock()
	if err = c.server.add(c); err == nil {
		c.out.add(0, func(b []byte) []byte { return frame.AppendMethod(b, 0, &frame.ConnectionOpenOk{}) })
	}
	c.out.mu.Unlock()
	if err != nil {
		return err
	}
	c.watchLogin()
	c.startHeartbeats()
	return nil
}
