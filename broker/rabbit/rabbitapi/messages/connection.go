// Package messages publishes and gets single messages for RabbitMQ's management API. Each request has an AMQP
// connection within the process, so it has the routing, the permissions and the limits of any other. Errors are
// *httpapi.Refusal.
package messages

import (
	"context"
	"io"
	"net"
	"net/http"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// timeout limits the time that a connection waits for one step.
const timeout = 30 * time.Second

// channel is the number of a connection's only channel.
const channel = 1

// Connection is the client's side of a connection.
type Connection struct {
	socket  net.Conn
	in      *frame.Reader
	unwatch func() bool
}

// Open opens a virtual host and a channel over a socket. After an error the socket is closed.
func Open(ctx context.Context, socket net.Conn, host, user string) (*Connection, error) {
	c := &Connection{socket: socket, in: frame.NewReader(socket, frame.MaxSize)}
	c.unwatch = context.AfterFunc(ctx, func() { _ = socket.Close() }) // a pipe has no error
	if err := c.handshake(host, user); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Connection) handshake(host, user string) error {
	c.write([]byte(frame.ProtocolHeader))
	if _, err := c.next(); err != nil {
		return err
	}
	peer := frame.Table{{Name: "connection_name", Value: frame.String("management API")}}
	login := &frame.ConnectionStartOk{ClientProperties: peer, Mechanism: "PLAIN", Response: "\x00" + user + "\x00"}
	if _, err := c.call(0, login); err != nil {
		return err
	}
	c.send(0, &frame.ConnectionTuneOk{})
	if _, err := c.call(0, &frame.ConnectionOpen{VirtualHost: host}); err != nil {
		return err
	}
	_, err := c.call(channel, &frame.ChannelOpen{})
	return err
}

// Close ends the connection. The messages that are not settled return to their queue, and use no attempt.
func (c *Connection) Close() {
	c.unwatch()
	_ = c.socket.Close() // a pipe has no error
}

// finish returns once the node has handled all that was sent.
func (c *Connection) finish() error {
	_, err := c.call(0, &frame.ConnectionClose{ReplyCode: frame.ReplySuccess})
	return err
}

// write leaves an error to the next read, which has its cause.
func (c *Connection) write(b []byte) {
	_ = c.socket.SetDeadline(time.Now().Add(timeout))
	_, _ = c.socket.Write(b)
}

func (c *Connection) send(on uint16, m frame.Method) { c.write(frame.AppendMethod(nil, on, m)) }

func (c *Connection) call(on uint16, m frame.Method) (frame.Method, error) {
	c.send(on, m)
	return c.next()
}

func lost(err error) error {
	return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, "the node has not answered, so it is not known "+
		"whether the request has had an effect: %v", err)
}

// next returns the next method. An exception becomes an error.
func (c *Connection) next() (frame.Method, error) {
	f, err := c.in.Next()
	if err != nil {
		return nil, lost(err)
	}
	m, err := frame.ParseMethod(f.Payload)
	switch m := m.(type) {
	case nil:
		return nil, lost(err)
	case *frame.ChannelClose:
		return nil, refusalOf(m.ReplyCode, m.ReplyText)
	case *frame.ConnectionClose:
		return nil, refusalOf(m.ReplyCode, m.ReplyText)
	}
	return m, nil
}

func refusalOf(code frame.Code, text string) error {
	switch code {
	case frame.NotFound:
		return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "%s", text)
	case frame.AccessRefused: // the audit log has it already
		return httpapi.Refuse(http.StatusForbidden, wire.BadRequest, "%s", text)
	case frame.ConnectionForced, frame.ResourceError, frame.InternalError:
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, "%s", text)
	default:
		return httpapi.Bad("%d %s", code, text)
	}
}

// content reads the message that follows a method, and keeps at most some bytes of its body.
func (c *Connection) content(keep uint64) (p frame.Properties, body []byte, size uint64, _ error) {
	f, err := c.in.Next()
	if err != nil {
		return p, nil, 0, lost(err)
	}
	header, err := frame.ParseHeader(f.Payload)
	if err == nil {
		p, err = frame.ParseProperties(header.Properties)
	}
	for err == nil && size < header.BodySize {
		if f, err = c.in.Next(); err == nil && f.Type != frame.TypeBody {
			err = io.ErrUnexpectedEOF
		}
		size += uint64(len(f.Payload))
		body = append(body, f.Payload[:min(uint64(len(f.Payload)), keep-uint64(len(body)))]...)
	}
	if err != nil {
		return p, nil, 0, lost(err)
	}
	return p, body, size, nil
}
