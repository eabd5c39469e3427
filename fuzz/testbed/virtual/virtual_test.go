package virtual

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"weida/internal/host/socket"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A real socket listens on the simulated address, so it would get whatever reached the kernel.
func TestSimulatedAddressReachesNoRealSocket(t *testing.T) {
	kernel := must(net.Listen("tcp", "127.255.0.1:0"))
	defer kernel.Close()
	addr := kernel.Addr().String()
	refused := func(t *testing.T) {
		if _, err := Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a dial to %s: %v", addr, err)
		}
		if _, err := socket.ListenUDP(addr); !errors.Is(err, syscall.EADDRNOTAVAIL) {
			t.Errorf("listening on %s: %v", addr, err)
		}
	}
	refused(t)
	Test(t, refused)
}

func TestDatagramArrivesAfterTheLatency(t *testing.T) {
	Test(t, func(t *testing.T) {
		network, anyPort := socket.Simulated(AnyPort(t))
		closed := make(chan netip.AddrPort, 1)
		from := must(network.ListenUDP(anyPort, func(to netip.AddrPort) { closed <- to }))
		to, began, got := must(socket.ListenUDP(AnyPort(t))), time.Now(), make([]byte, 10)
		must(from.WriteTo([]byte("hello"), to.LocalAddr()))
		n, sender, err := to.ReadFrom(got)
		if err != nil || string(got[:n]) != "hello" || sender.String() != from.LocalAddr().String() {
			t.Errorf("%q from %v: %v", got[:n], sender, err)
		}
		if took := time.Since(began); took != Latency {
			t.Errorf("the datagram took %v", took)
		}
		to.Close()
		must(from.WriteTo([]byte("again"), to.LocalAddr()))
		if addr := <-closed; addr.String() != to.LocalAddr().String() {
			t.Errorf("%v is reported as unreachable", addr)
		}
	})
}

func TestWriteWaitsForTheReader(t *testing.T) {
	Test(t, func(t *testing.T) {
		l := must(socket.ListenTCP(AnyPort(t)))
		defer l.Close()
		client := must(Dial("tcp", l.Addr().String()))
		if err := client.SetWriteDeadline(time.Now().Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
		if n, err := client.Write(make([]byte, tcpBuffer+1)); n != tcpBuffer || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%d bytes were written: %v", n, err)
		}
		client.Close()
		if got := must(io.ReadAll(must(l.Accept()))); len(got) != tcpBuffer {
			t.Errorf("%d bytes were read", len(got))
		}
	})
}
