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
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/wire/compression"
	"weida/internal/host/socket"
)

// simulated has one host for each test. The hosts are loopback addresses, because some ports of a node accept no other.
var simulated = netip.MustParsePrefix("127.192.0.0/10")

// lastTimeouts is how long the clock runs after a test, so that goroutines with a timeout can end.
const lastTimeouts = time.Minute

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
	// The mutex lets one test at a time use the two channels, which belong to no test.
	var turn sync.Mutex
	requests, done := make(chan func()), make(chan struct{})
	go func() {
		for create := range requests {
			create()
			done <- struct{}{}
		}
	}()
	compression.Construct = func(create func()) {
		turn.Lock()
		defer turn.Unlock()
		requests <- create
		<-done
	}
}

// prepareResolver makes package net create its channels on the real clock. If the first lookup of the process were in
// virtual time, any later one outside that test would end the process.
var prepareResolver = sync.OnceFunc(func() {
	_, _ = (&net.Resolver{PreferGo: true}).LookupHost(context.Background(), "localhost") // only the attempt matters
})

// Test runs a test's body in virtual time. The body must not call t.Run or t.Parallel.
func Test(t *testing.T, body func(t *testing.T)) {
	t.Helper()
	prepareResolver()
	number := started.Add(1)
	n := newNetwork(netip.AddrFrom4([4]byte{127, 192 + byte(number>>16), byte(number >> 8), byte(number)}))
	byHost.Store(n.host, n)
	defer byHost.Delete(n.host)
	synctest.Test(t, func(t *testing.T) {
		byTest.Store(t, n)
		t.Cleanup(func() {
			time.Sleep(lastTimeouts)
			byTest.Delete(t)
		})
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

// Runs reports whether a test runs in virtual time.
func Runs(t testing.TB) bool {
	_, virtual := byTest.Load(t)
	return virtual
}

// Host returns the IP address of the test's host. Outside Test, it is 127.0.0.1.
func Host(t testing.TB) string {
	if n, virtual := byTest.Load(t); virtual {
		return n.(*network).host.String()
	}
	return "127.0.0.1"
}

// AnyPort returns the address that takes a free port on the test's host.
func AnyPort(t testing.TB) string { return Host(t) + ":0" }

// FreeAddr returns an address on the test's host that no other socket will take. It returns "" outside Test.
func FreeAddr(t testing.TB) string {
	if n, virtual := byTest.Load(t); virtual {
		return n.(*network).freeAddr().String()
	}
	return ""
}

// Datagrams returns how many datagrams one address has sent to another. It must be called inside Test.
func Datagrams(t testing.TB, from, to string) int {
	found, _ := byTest.Load(t)
	n := found.(*network)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.datagrams[route{netip.MustParseAddrPort(from), netip.MustParseAddrPort(to)}]
}
