// Package udp is the socket below QUIC. On Linux it sends and receives runs of packets with one system call.
package udp

import (
	"net"

	"golang.org/x/net/ipv4"
)

// quic-go raises its packet size after a successful probe and never lowers it. When the path MTU then drops, every full
// packet is lost, while small keep-alives hold the connection open. Path MTU discovery is therefore off.
const (
	// PacketSize is the UDP payload of a full packet. Every path that carries QUIC carries this size.
	PacketSize = 1200
	// acceptedPacketMax is the largest packet that is accepted after the handshake. Earlier releases start at this size.
	acceptedPacketMax = 1280
)

// Socket is the UDP socket that quic-go uses. It discards packets above acceptedPacketMax. The probes of a peer that
// still discovers the path MTU fail, so that peer keeps its initial packet size. QUIC's max_udp_payload_size parameter
// would do the same, but quic-go does not let it be set.
type Socket struct {
	*net.UDPConn
	reader batchReader
	writer messageWriter
}

// batchReader reads one datagram into each message.
type batchReader interface {
	ReadBatch(messages []ipv4.Message, flags int) (int, error)
}

// messageWriter sends a datagram, or several of one size if a control message in oob says so.
type messageWriter interface {
	WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error)
}

// These say how many receive buffers of 64 KiB a socket has on Linux. A socket that dials has one connection.
const (
	ListenerBuffers = 8
	DiallerBuffers  = 1
)

// NewSocket wraps a connection, which the caller still closes.
func NewSocket(udp *net.UDPConn, buffers int) *Socket {
	s := portableSocket(udp)
	s.useOffload(buffers)
	return s
}

func portableSocket(udp *net.UDPConn) *Socket {
	return &Socket{UDPConn: udp, reader: ipv4.NewPacketConn(udp), writer: udp} // the reader takes both address families
}

// WriteMsgUDP is how quic-go sends.
func (s *Socket) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	return s.writer.WriteMsgUDP(b, oob, to)
}

// ReadBatch is how quic-go reads from a socket that has this method. quic-go ignores a datagram of length zero.
func (s *Socket) ReadBatch(messages []ipv4.Message, flags int) (int, error) {
	const longHeader = 0x80 // marks the packets of the handshake
	n, err := s.reader.ReadBatch(messages, flags)
	for i := range n {
		if m := &messages[i]; m.N > acceptedPacketMax && m.Buffers[0][0]&longHeader == 0 {
			m.N = 0
		}
	}
	return n, err
}
