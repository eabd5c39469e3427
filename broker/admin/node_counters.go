package admin

import (
	"errors"
	"runtime"
	runtimemetrics "runtime/metrics"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"weida/broker/api/status"
	"weida/broker/endpoint/peer"
	"weida/fsync"
	"weida/internal/lists"
	"weida/raftstore"
)

// Counters implements Node.
func (o *Operations) Counters() status.Counters {
	out := o.c.Clients.Counters()
	out.LogDropped, out.Latency = o.c.LogDropped(), o.c.Latency.Histograms()
	if l := o.Ports.UDP.Load(); l != nil {
		out.UDPDropped = l.DroppedDatagrams()
	}
	out.RoutedStopped = o.c.Router.Stopped()
	out.RoutedOutdated = o.c.Router.Outdated()
	out.QuotaRefusals, out.QuotaHeld = o.cluster.Quotas.Refusals(), o.cluster.Quotas.Held()
	out.Issuers = o.c.IssuerCounters()
	out.Kafka = o.Ports.KafkaServer.Load().Counters()
	out.AMQP = o.Ports.AMQP.Load().Counters()
	out.Certificate = o.c.Certificate(o.Address())
	out.Memory, out.Slow = o.memoryState(), string(o.cluster.Slow.Sign())
	out.ClockOffsetMS = o.cluster.Clocks.Offset().Milliseconds()
	flushes := o.c.Flusher.Stats()
	out.FlushRounds = flushRounds(&flushes)
	out.FlushFiles, out.FlushErrors, out.FlushSeconds = flushes.RoundFiles.Sum, flushes.Errors, seconds(flushes.RoundTime)
	out.DirectWrites = flushes.Overwrites
	out.Redo = status.RedoCounters{
		Rounds: flushes.RedoRounds, Bytes: flushes.RedoBytes, UsedBytes: flushes.RedoUsedBytes,
		Age: flushes.RedoAge.Seconds(),
	}
	out.Disk = o.disk()
	out.Consensus = o.c.Consensus
	scrub := o.c.Host.Scrub()
	out.Scrub = status.ScrubCounters{
		Bytes: scrub.Bytes, Passes: scrub.Passes, PassAge: -1,
		Found: scrub.Found, Mended: scrub.Mended, Open: scrub.Open,
	}
	if scrub.SincePass >= 0 {
		out.Scrub.PassAge = (time.Duration(scrub.SincePass) * raftstore.TickEvery).Seconds()
	}
	out.Damaged, out.SetAside = o.cluster.Replicas.Damage.Counts()
	out.LastDataLoss = o.cluster.Replicas.LossTimes.Latest(o.hasOpenLoss)
	for _, q := range o.cluster.Queues.Groups() {
		if r := q.Group().Status().Replication; r != nil && r.Recovering != nil {
			out.Recovering++
		}
	}
	out.LyingAside = len(o.c.Store.Asides())
	if peers := o.cluster.Peers; peers != nil {
		for _, l := range peers.Links().Stats() {
			out.Links = append(out.Links, linkCounters(l))
		}
	}
	return out
}

func flushRounds(s *fsync.Stats) uint64 {
	return s.FilesRounds + s.WholeRounds + s.DeviceRounds + s.AloneRounds + s.RedoRounds
}

func (o *Operations) disk() status.Disk {
	d := status.DiskOf(o.c.Host.Disk())
	switch {
	case o.c.Flusher.Stats().RedoBytes > 0:
		d.Redo = status.RedoOn
	case o.c.Redo:
		d.Redo = status.RedoUnavailable
	}
	return d
}

func (o *Operations) memoryState() status.Memory {
	return status.Memory{
		Budget: o.c.Memory.Bytes, Consumers: o.c.Clients.Consumers(),
		Incoming: status.MemoryPool(o.c.Memory.Incoming.Stats()), Outgoing: status.MemoryPool(o.c.Memory.Outgoing.Stats()),
	}
}

func linkCounters(l peer.Stats) status.LinkCounters {
	return status.LinkCounters{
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
func seconds(h fsync.Histogram) status.Histogram {
	out := status.Histogram{Count: h.Count, Sum: float64(h.Sum) / 1e9}
	var below uint64
	for i := range len(h.Buckets) - 1 { // the last one has no limit
		below += h.Buckets[i]
		out.Bounds = append(out.Bounds, float64(uint64(64)<<i)/1e6)
		out.Counts = append(out.Counts, below)
	}
	return out
}

// process returns what the node's process uses, or the zero value if the system does not tell.
func (o *Operations) process() status.Process {
	self, err := procfs.Self()
	if err != nil {
		return status.Process{}
	}
	stat, statErr := self.Stat()
	open, openErr := self.FileDescriptorsLen()
	limit, limitErr := fsync.DescriptorLimit()
	if errors.Join(statErr, openErr, limitErr) != nil {
		return status.Process{}
	}
	runnable := []runtimemetrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	runtimemetrics.Read(runnable)
	return status.Process{
		UptimeSeconds: time.Since(o.started).Seconds(), ResidentBytes: stat.ResidentMemory(), Descriptors: open,
		DescriptorLimit: limit, ID: self.PID, Processors: runtime.GOMAXPROCS(0), Goroutines: runtime.NumGoroutine(),
		Runnable: runnable[0].Value.Uint64(),
	}
}

// countSockets returns how many sockets the process has open, or 0 if the system does not tell. It makes a system call
// for each descriptor.
func countSockets() int {
	self, err := procfs.Self()
	if err != nil {
		return 0
	}
	targets, err := self.FileDescriptorTargets()
	if err != nil {
		return 0
	}
	return lists.Count(targets, func(target string) bool { return strings.HasPrefix(target, "socket:") })
}
