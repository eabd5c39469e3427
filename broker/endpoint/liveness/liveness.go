// Package liveness tells whether the other side of a QUIC connection still answers, long before the idle timeout does.
//
// Silence alone proves nothing: the other process may be paused or overloaded. Each caller therefore acts only if it
// has a second sign, such as an ICMP error or another node's report.
//
// The report names a node, not a queue. One request thus serves any number of queues, and needs no permission. The
// ordinary redirects then name the new leaders. A client dials the second node only when it needs it, because a standby
// connection for every client would halve the clients that a cluster can take.
package liveness

import (
	"context"
	"time"

	"github.com/quic-go/quic-go"

	"weida/internal/host/wait"
	"weida/internal/lists"
)

// Conn is a QUIC connection. quic-go counts a packet as received only after it has authenticated the packet.
type Conn interface {
	ConnectionStats() quic.ConnectionStats
}

const (
	// A probe has waitMin or waitRoundTrips to be answered, whichever is longer.
	waitMin        = 200 * time.Millisecond
	waitRoundTrips = 4
	// steps is the number of parts in which that wait is counted.
	steps = 8
	// stepLateMax is how late a step may end and still count. After a longer delay this process was paused, and the
	// answer may be waiting in its socket.
	stepLateMax = 100 * time.Millisecond
	// stallCheck is how often AwaitStall looks at a connection.
	stallCheck = 100 * time.Millisecond
)

// Silent calls probe, and reports whether no packet then arrives on any of the connections in time. probe sends
// something that must be acknowledged, and returns false if it cannot. Silent returns false if ctx ends.
func Silent(ctx context.Context, probe func() bool, conns ...Conn) bool {
	before, pause := received(conns), waitMin
	for _, c := range conns {
		pause = max(pause, waitRoundTrips*c.ConnectionStats().SmoothedRTT)
	}
	if !probe() {
		return false
	}
	for step, counted := pause/steps, 0; counted < steps; {
		began := time.Now()
		if !wait.Sleep(ctx, step) || received(conns) != before {
			return false
		}
		if time.Since(began) <= step+stepLateMax {
			counted++
		}
	}
	return true
}

// AwaitStall waits until c has sent packets that get no answer in time. It sends nothing itself. The context that it
// returns ends when a packet arrives after all, or with ctx. The caller must call cancel.
func AwaitStall(ctx context.Context, c Conn) (stalled context.Context, cancel context.CancelFunc) {
	last := c.ConnectionStats()
	unchanged := func() bool { return c.ConnectionStats().PacketsReceived == last.PacketsReceived }
	for wait.Sleep(ctx, stallCheck) {
		// One packet may be a delayed acknowledgement, which gets no answer. QUIC repeats any other.
		if now := c.ConnectionStats(); now.PacketsReceived != last.PacketsReceived {
			last = now
		} else if now.PacketsSent > last.PacketsSent+1 && Silent(ctx, unchanged, c) {
			break
		}
	}
	stalled, cancel = context.WithCancel(ctx)
	go func() {
		defer cancel()
		for unchanged() && wait.Sleep(stalled, waitMin/steps) {
		}
	}()
	return stalled, cancel
}

func received(conns []Conn) uint64 {
	return lists.Sum(conns, func(c Conn) uint64 { return c.ConnectionStats().PacketsReceived })
}
