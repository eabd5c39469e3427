package amqp

import (
	"net"

	"weida/broker/access"
)

// Connect returns the client's end of a connection within the process, for a caller that another port has
// authenticated. The connection accepts any login. The deliveries that are open at its end are spared.
func (s *Server) Connect(caller access.Caller, from string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil, errStopping
	}
	client, socket := net.Pipe()
	c := newConnection(s, inProcessConn{socket, inProcessAddr(from)})
	c.inProcess = &caller
	c.pending = s.logins.add(c.socket)
	s.serving.Go(c.serve)
	return client, nil
}

// inProcessConn has the address of its caller.
type inProcessConn struct {
	net.Conn
	from inProcessAddr
}

// RemoteAddr implements net.Conn.
func (c inProcessConn) RemoteAddr() net.Addr { return c.from }

type inProcessAddr string

func (a inProcessAddr) Network() string { return "tcp" }
func (a inProcessAddr) String() string  { return string(a) }
