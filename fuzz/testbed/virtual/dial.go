package virtual

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"weida/internal/host/socket"
)

// TCPConn has the methods of *net.TCPConn that a simulated connection has too.
type TCPConn interface {
	net.Conn
	CloseWrite() error
	SetReadBuffer(bytes int) error
}

// Dial is net.Dial for TCP, to a simulated or a real address.
func Dial(protocol, addr string) (net.Conn, error) {
	return socket.Dial(context.Background(), protocol, addr)
}

// HTTP returns a client for simulated and real addresses, with TLS settings that may be nil. It keeps no connection.
func HTTP(secure *tls.Config) *http.Client {
	return &http.Client{
		Transport: &http.Transport{DialContext: socket.Dial, TLSClientConfig: secure, DisableKeepAlives: true},
	}
}
