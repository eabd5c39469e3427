//go:build full

package amqptest

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"

	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
)

// rawClient sends the frames that a library would not.
type rawClient struct {
	rig    rig
	socket virtual.TCPConn
	in     *frame.Reader
}

// dialRaw connects, and sends nothing.
func (r rig) dialRaw(node int) *rawClient {
	r.T.Helper()
	_, port, _ := net.SplitHostPort(r.addr(node)) // the node may listen on all interfaces
	socket, err := virtual.Dial("tcp", net.JoinHostPort(virtual.Host(r.T), port))
	r.Check(err)
	r.T.Cleanup(func() { socket.Close() })
	deadline, _ := r.Ctx.Deadline()
	r.Check(socket.SetDeadline(deadline))
	return &rawClient{r, socket.(virtual.TCPConn), frame.NewReader(socket, frame.MaxSize)}
}

// loginFrames returns what a client sends up to connection.open.
func loginFrames(user, password string, tune frame.ConnectionTuneOk, vhost string) []byte {
	return append([]byte(frame.ProtocolHeader), methodFrames(0,
		&frame.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00" + user + "\x00" + password}, &tune,
		&frame.ConnectionOpen{VirtualHost: vhost})...)
}

func methodFrames(channel uint16, methods ...frame.Method) (b []byte) {
	for _, m := range methods {
		b = frame.AppendMethod(b, channel, m)
	}
	return b
}

// openRaw logs in as guest, and opens channel 1.
func (r rig) openRaw(node int, tune frame.ConnectionTuneOk) *rawClient {
	r.T.Helper()
	c := r.dialRaw(node)
	c.write(loginFrames("guest", "guest", tune, "/"), methodFrames(1, &frame.ChannelOpen{}))
	awaitMethod[*frame.ChannelOpenOk](c)
	return c
}

func (c *rawClient) write(parts ...[]byte) {
	c.rig.T.Helper()
	for _, b := range parts {
		_, err := c.socket.Write(b)
		c.rig.Check(err)
	}
}

// awaitMethod skips frames until a method of a type comes. It fails the test at an exception.
func awaitMethod[M frame.Method](c *rawClient) (want M) {
	c.rig.T.Helper()
	for {
		f, err := c.in.Next()
		if err != nil {
			c.rig.T.Fatalf("while waiting for %s: %v", want.ID(), err)
		}
		if f.Type != frame.TypeMethod {
			continue
		}
		m, err := frame.ParseMethod(f.Payload)
		c.rig.Check(err)
		switch m := m.(type) {
		case M:
			return m
		case *frame.ConnectionClose, *frame.ChannelClose:
			c.rig.T.Fatalf("while waiting for %s: %+v", want.ID(), m)
		}
	}
}

// wantClose waits until the server closes the connection with a reply code, and a text that has a part.
func (c *rawClient) wantClose(code frame.Code, part string) {
	c.rig.T.Helper()
	if m := awaitMethod[*frame.ConnectionClose](c); m.ReplyCode != code || !strings.Contains(m.ReplyText, part) {
		c.rig.T.Errorf("got %d %s, want %d with %q", m.ReplyCode, m.ReplyText, code, part)
	}
}

// awaitEnd drops input until the server has closed the socket.
func (c *rawClient) awaitEnd() {
	c.rig.T.Helper()
	if _, err := io.Copy(io.Discard, c.socket); errors.Is(err, os.ErrDeadlineExceeded) {
		c.rig.T.Fatal("the server has kept the socket open")
	}
}
