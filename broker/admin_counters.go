package broker

import (
	"time"

	"weida/broker/admin"
	"weida/broker/peer"
	"weida/fsync"
	"weida/internal/admin/status"
)

func (v *adminView) Counters() admin.Counters {
	out := v.clients.Counters()
	out.LogDropped, out.Latency = v.logDropped(), v.latency.Histograms()
	if l := v.listener.Load(); l != nil {
		out.UDPDropped = l.DroppedDatagrams()
	}
	out.RoutedStopped = v.router.Stopped()
	out.Kafka = v.kafkaServer.Load().Counters()
	out.AMQP = v.amqp.Load().Counters()
	out.Certificate = v.https.certificate(v.address())
	out.Memory, out.Slow = v.memoryState(), string(v.slow.Sign())
	out.ClockOffsetMS = v.cluster.Clocks.Offset().Milliseconds()
	flushes := v.storage.flusher.Stats()
	out.FlushRounds = flushes.FilesRounds + flushes.WholeRounds + flushes.DeviceRounds + flushes.AloneRounds
	out.FlushFiles, out.FlushErrors, out.FlushSeconds = flushes.RoundFiles.Sum, flushes.Errors, seconds(flushes.RoundTime)
	out.DirectWrites = flushes.Overwrites
	out.Disk = admin.DiskOf(v.storage.host.Disk())
	out.Consensus = admin.ConsensusSettings{
		Election: v.c.Consensus.Election.Seconds(), Heartbeat: v.c.Consensus.Heartbeat.Seconds(),
		Streams: v.c.Consensus.Streams,
	}
	scrub := v.storage.host.Scrub()
	out.Scrub = admin.ScrubCounters{
		Bytes: scrub.Bytes, Passes: scrub.Passes, PassAge: -1, Found: scrub.Found, Mended: scrub.Mended, Open: scrub.Open,
	}
	if scrub.SincePass >= 0 {
		out.Scrub.PassAge = (time.Duration(scrub.SincePass) * tickTime).Seconds()
	}
	out.Damaged, out.SetAside = v.cluster.Replicas.Damage.Counts()
	out.LastDataLoss = v.cluster.Replicas.LossTimes.Latest(v.hasOpenLoss)
	for _, q := range v.cluster.Queues.All() {
		if r := q.Group().Status().Replication; r != nil && r.Recovering != nil {
			out.Recovering++
		}
	}
	out.LyingAside = len(v.storage.store.Asides())
	if peers := v.cluster.Peers; peers != nil {
		for _, l := range peers.Links().Stats() {
			out.Links = append(out.Links, linkCounters(l))
		}
	}
	return out
}

func (v *adminView) memoryState() status.Memory {
	return status.Memory{
		Budget:   v.memory.Bytes,
		Incoming: status.MemoryPool(v.memory.Incoming.Stats()), Outgoing: status.MemoryPool(v.memory.Outgoing.Stats()),
	}
}

func linkCounters(l peer.Stats) admin.LinkCounters {
	return admin.LinkCounters{
		Peer: uint64(l.Node), Up: l.Up, RoundTrip: l.RTT.Seconds(), RaftBytes: l.RaftWire, PayloadBytes: l.PayloadWire,
		Sent: l.Sent.Exchanges, Received: l.Received.Exchanges, UnderWay: l.Flying, Saturated: l.Saturated,
		Gaps: l.Gaps, Dials: l.Dials,
		Dropped: map[string]uint64{
			"down": l.Drops.Down, "full": l.Drops.Full, "payload_full": l.Drops.Payload, "too_large": l.Drops.TooLarge,
			"failed": l.Drops.Failed, "late": l.Drops.Late, "busy": l.Drops.Busy,
		},
	}
}

// seconds converts the flusher's histogram, whose bucket i holds the durations below 64 µs << i, to seconds.
func seconds(h fsync.Histogram) admin.Histogram {
	out := admin.Histogram{Count: h.Count, Sum: float64(h.Sum) / 1e9}
	var below uint64
	for i := range len(h.Buckets) - 1 { // the last one has no limit
		below += h.Buckets[i]
		out.Bounds = append(out.Bounds, float64(uint64(64)<<i)/1e6)
		out.Counts = append(out.Counts, below)
	}
	return out
}
