package admin

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/wire"
)

// NewListener returns a listener for a server of NewServer, with TLS unless secure is nil. On its connections, a
// request that never reaches a handler also gets a refusal in JSON: one that is malformed, too large or too slow.
func NewListener(l net.Listener, secure *tls.Config, log *slog.Logger) net.Listener {
	return &listener{l, secure, log}
}

type listener struct {
	net.Listener
	secure *tls.Config
	log    *slog.Logger
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	switch {
	case err != nil:
		return nil, err
	case l.secure == nil:
		return &refusingConn{Conn: c}, nil
	}
	secure := tls.Server(c, l.secure)
	return &refusingTLSConn{refusingConn{Conn: secure}, secure, l.log}, nil
}

// refusingConn replaces the plain-text errors that package http writes by itself, for which it has no hook.
type refusingConn struct {
	net.Conn
	serving atomic.Bool // a handler has the current request
	begun   atomic.Bool // a part of the next request has arrived
	lined   atomic.Bool // its first line has ended
	posts   atomic.Bool // it is a POST to a queue, as a publish is
	refused atomic.Bool // nothing more may be written
}

// requestWatcher is a connection that is told when a handler takes a request, and when its response is complete.
type requestWatcher interface{ setServing(bool) }

func (c *refusingConn) setServing(serving bool) {
	c.serving.Store(serving)
	c.begun.Store(false)
	c.lined.Store(false)
}

// Read implements net.Conn.
func (c *refusingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.serving.Load() {
		return n, err
	}
	if n > 0 && !c.begun.Swap(true) {
		c.posts.Store(bytes.HasPrefix(p[:n], []byte("POST /v1/queues/")))
	}
	if bytes.IndexByte(p[:n], '\n') >= 0 {
		c.lined.Store(true)
	}
	if c.begun.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
		c.refuse(c.Conn, httpapi.Refuse(http.StatusRequestTimeout, wire.SlowRequest, "its header took more than %v",
			headerTimeout))
	}
	return n, err
}

// Write implements net.Conn.
func (c *refusingConn) Write(p []byte) (int, error) {
	if c.serving.Load() {
		return c.Conn.Write(p)
	}
	no := c.protocolRefusal(p)
	if no == nil {
		return c.Conn.Write(p)
	}
	c.refuse(c.Conn, no)
	return len(p), nil
}

// CloseWrite lets the server end its side first, so that the client can read a refusal.
func (c *refusingConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// protocolRefusal returns the refusal that takes the place of one of the server's own responses, or nil for a success.
func (c *refusingConn) protocolRefusal(response []byte) *httpapi.Refusal {
	line, _, _ := bytes.Cut(response, []byte("\r\n"))
	words := bytes.SplitN(line, []byte(" "), 3)
	if len(words) < 3 {
		return nil
	}
	switch status, err := strconv.Atoi(string(words[1])); {
	case err != nil || status < http.StatusBadRequest:
		return nil
	case status == http.StatusRequestHeaderFieldsTooLarge && !c.lined.Load():
		return httpapi.Refuse(http.StatusRequestURITooLong, wire.BadRequest,
			"the path and query have more than %d bytes; no name "+
				"exceeds %d bytes", headerBytesMax, wire.QueueMax)
	case status == http.StatusRequestHeaderFieldsTooLarge:
		code, advice := wire.BadRequest, ""
		if c.posts.Load() {
			code, advice = wire.HeadersTooLarge, "; a batch has its messages' headers in its JSON, where they may be larger"
		}
		return httpapi.Refuse(status, code, "the request's line and header have more than %d bytes%s", headerBytesMax, advice)
	default:
		return httpapi.Refuse(status, wire.BadRequest, "the request is not valid HTTP/1.1, or not supported: %s", words[2])
	}
}

// refuse writes the connection's last response, unless it has one.
func (c *refusingConn) refuse(to net.Conn, no *httpapi.Refusal) {
	if c.refused.Swap(true) || to.SetWriteDeadline(time.Now().Add(time.Second)) != nil {
		return
	}
	body := httpapi.Encode(no.Body())
	_, _ = fmt.Fprintf(to, "HTTP/1.1 %d %s\r\nContent-Type: application/json\r\nX-Content-Type-Options: nosniff\r\n"+
		"Content-Length: %d\r\nConnection: close\r\n\r\n%s", no.Status, http.StatusText(no.Status), len(body), body)
}

// refusingTLSConn is a refusingConn over TLS.
type refusingTLSConn struct {
	refusingConn
	secure *tls.Conn
	log    *slog.Logger
}

// ConnectionState makes the handshake. The server calls it before the first read, and gives the result to each request.
func (c *refusingTLSConn) ConnectionState() tls.ConnectionState {
	if err := errors.Join(c.SetDeadline(time.Now().Add(headerTimeout)), c.secure.Handshake()); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
			c.refuse(plain.Conn, httpapi.Bad("this port speaks TLS; use https"))
		}
		c.log.Debug("TLS handshake failed", "from", c.RemoteAddr(), "err", err) // anybody can make one fail
	}
	return c.secure.ConnectionState()
}

// NetConn returns the connection below TLS.
func (c *refusingTLSConn) NetConn() net.Conn { return c.secure.NetConn() }
