package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/internal/udp"
	"weida/internal/host/wait"
)

// quic-go never lowers its packet size. If the path's MTU shrinks, every full packet is lost, while small ones keep the
// connection open. The sender of a busy bulk connection therefore checks that full packets arrive.
const (
	// bulkProbeBytes fills at least one packet, whatever else is being sent.
	bulkProbeBytes = 2 * udp.FullPacketSize
	// bulkCheck is the time between two probes, and the shortest step of the wait for an answer.
	bulkCheck = 100 * time.Millisecond
	// A probe fails after bulkSilentSteps in a row without any packet, or after bulkStepsMax in all.
	bulkSilentSteps, bulkStepsMax = 4, 20
)

// watchBulk returns when a bulk connection has ended or does not carry full packets. QUIC repeats lost data, so a
// connection that has stalled does not look idle.
func (p *pair) watchBulk(c *endpoint.Conn, probes *quic.Stream) {
	probes.SetPriority(urgentFirst, true)
	probe := make([]byte, bulkProbeBytes)
	for sent := uint64(0); wait.Sleep(c.Context(), bulkCheck); {
		if c.ConnectionStats().BytesSent-sent <= udp.PacketSize {
			continue
		}
		if probes.TryWriteAll(probe) != nil || !p.awaitProbe(c, probes) {
			return
		}
		sent = c.ConnectionStats().BytesSent
	}
}

// awaitProbe reports whether a probe is answered. Each step of the wait includes a call on the payload connection, so a
// pause or an overload of either node does not count against the path.
func (p *pair) awaitProbe(c *endpoint.Conn, probes *quic.Stream) bool {
	var answer [1]byte
	for steps, silent := 0, 0; steps < bulkStepsMax && silent < bulkSilentSteps; steps++ {
		before := c.ConnectionStats()
		if steps > 0 {
			ctx, cancel := context.WithTimeout(c.Context(), endpoint.PeerIdleMax)
			_, _ = p.call(ctx, probeRequest[:]) // every node refuses it
			cancel()
		}
		if probes.SetReadDeadline(time.Now().Add(max(bulkCheck, 2*before.SmoothedRTT))) != nil {
			return false
		}
		_, err := io.ReadFull(probes, answer[:])
		if failure, ok := errors.AsType[net.Error](err); !ok || !failure.Timeout() {
			return err == nil
		}
		if silent++; c.ConnectionStats().PacketsReceived != before.PacketsReceived {
			silent = 0
		}
	}
	return false
}

// answerProbes answers each probe with one byte, until the connection ends.
func answerProbes(probes *quic.Stream) {
	probe := make([]byte, bulkProbeBytes)
	for {
		if _, err := io.ReadFull(probes, probe); err != nil {
			return
		}
		if _, err := probes.Write(probe[:1]); err != nil {
			return
		}
	}
}
