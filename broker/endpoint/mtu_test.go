package endpoint

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"weida/fsync"
)

// shrinkingSocket sends without batching, and loses the datagrams that exceed its limit.
type shrinkingSocket struct {
	net.PacketConn
	limit atomic.Int64
}

func (s *shrinkingSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	if int64(len(b)) > s.limit.Load() {
		return len(b), nil
	}
	return s.PacketConn.WriteTo(b, to)
}

// A peer that probes for the path MTU, as earlier releases do, survives when the MTU drops from 1500 to 1340.
func TestProbingPeerSurvivesASmallerMTU(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	id, err := LoadOrCreateIdentity(fsync.OS(), t.TempDir(), "key")
	must(err)
	trust := NewTrust(map[Fingerprint]Role{id.Fingerprint(): RoleClient})
	l, err := Listen(ListenOptions{Addr: "127.0.0.1:0", Identity: id, Trust: trust})
	must(err)
	defer func() { must(l.Close()) }()
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(err)
	path := &shrinkingSocket{PacketConn: udp}
	path.limit.Store(1500 - 48)
	// quic-go probes only on a socket for which it can forbid fragmentation.
	transport := &quic.Transport{Conn: struct {
		*shrinkingSocket
		syscall.Conn
	}{path, udp}}
	defer func() { must(errors.Join(transport.Close(), udp.Close())) }()
	anyone := func(tls.ConnectionState) error { return nil }
	here, err := dial(ctx, transport, l.Addr(), dialing{id, ALPNMessaging, anyone, &quic.Config{}})
	must(err)
	there, err := l.Accept(ctx)
	must(err)
	defer context.AfterFunc(ctx, there.Close)()
	out, err := here.OpenUniStream()
	must(err)
	piece := make([]byte, 8<<10)
	var in *quic.ReceiveStream
	for i := range 400 {
		if i == 300 { // probing takes some dozens of round trips
			path.limit.Store(1340 - 48)
		}
		_, err := out.Write(piece)
		must(err)
		if in == nil {
			in, err = there.AcceptUniStream(ctx)
			must(err)
		}
		_, err = io.ReadFull(in, piece)
		must(err)
	}
}
