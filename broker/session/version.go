package session

import (
	"io"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
)

// version answers ASK_VERSION.
func (s *session) version(w io.Writer) {
	s.reply(w, &wire.Version{Cluster: uint64(s.server.o.ClusterVersion())}, nil)
}

// readable returns a message's encoded headers as the client can read them. They are shortened for a connection that
// has not chosen endpoint.ALPNLargeHeaders. A node that forwards shortens them for its own client.
func (s *session) readable(headers []byte) []byte {
	if !wire.HeadersAreLarge(headers) || s.conn.Protocol() == endpoint.ALPNLargeHeaders || delegates(s.conn) {
		return headers
	}
	return properties.ShortenHeaders(headers)
}
