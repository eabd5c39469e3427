// Package virtual runs a test in virtual time, on a network in memory.
//
// The clock advances only while every goroutine of the test waits, so a busy machine causes no timeout, and a long wait
// costs nothing. Files are real, and take no time. The rules of testing/synctest apply:
//
//   - The test must end every goroutine that it starts.
//   - A goroutine that waits for a mutex, a real socket or another process stops the clock.
//   - Goroutines interleave freely. Wait for the state that the next step needs.
package virtual

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"weida/internal/socket"
)

// simulated has one host for each test. The hosts are loopback addresses, because some ports of a node accept no other.
var simulated = netip.MustParsePrefix("127.192.0.0/10")

var (
	started atomic.Uint32
	byHost  sync.Map // the *network of each netip.Addr
	byTest  sync.Map // the *network of each *testing.T
)

func init() {
	socket.Simulate(func(host netip.Addr) socket.Network {
		if !simulated.Contains(host) {
			return nil
		}
		if n, running := byHost.Load(host); running {
			return n.(*network)
		}
		return &network{} // has no host, so it refuses every address
	})
}

// Test runs a test's body in virtual time. The body must not call t.Run or t.Parallel.
func Test(t *testing.T, body func(t *testing.T)) {
	t.Helper()
	number := started.Add(1)
	n := newNetwork(netip.AddrFrom4([4]byte{127, 192 + byte(number>>16), byte(number >> 8), byte(number)}))
	byHost.Store(n.host, n)
	defer byHost.Delete(n.host)
	synctest.Test(t, func(t *testing.T) {
		byTest.Store(t, n)
		t.Cleanup(func() { byTest.Delete(t) })
		body(t)
	})
}

// Run runs a subtest in virtual time, in parallel with the other subtests.
func Run(t *testing.T, name string, body func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		Test(t, body)
	})
}

// AnyPort returns the address that takes a free port on the test's host. Outside Test, that host is 127.0.0.1.
func AnyPort(t testing.TB) string {
	if n, virtual := byTest.Load(t); virtual {
		return netip.AddrPortFrom(n.(*network).host, 0).String()
	}
	return "127.0.0.1:0"
}

// FreeAddr returns an address on the test's host that no other socket will take. It returns "" outside Test.
func FreeAddr(t testing.TB) string {
	if n, virtual := byTest.Load(t); virtual {
		return n.(*network).freeAddr().String()
	}
	return ""
}
