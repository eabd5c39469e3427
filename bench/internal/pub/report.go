package pub

import (
	"fmt"
	"io"

	"github.com/HdrHistogram/hdrhistogram-go"

	"weida/bench/internal/drivers"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
)

// Cell holds the results for one queue count and one body size.
type Cell struct {
	Queues      int   `json:"queues"`
	Bytes       int   `json:"bytes"`
	Replicas    int   `json:"replicas"` // of each queue, on as many nodes
	InFlight    int   `json:"in_flight"`
	Window      int   `json:"in_flight_per_queue"`
	Connections int   `json:"connections"`
	Rows        []Row `json:"rows"`
	// Framed, Calls and Bulk are the results of the QUIC probes; see quicProbe.
	Framed       report.Sample `json:"quic_framed_per_second"`
	FramedServer float64       `json:"quic_framed_server_us"`
	FramedClient float64       `json:"quic_framed_client_us"`
	Calls        report.Sample `json:"quic_calls_per_second"`
	Bulk         report.Sample `json:"quic_bulk_mb_per_second"`
	// Raw and RawSmall are fdatasync calls per second of one file: 4 KiB each, and 256 bytes.
	Raw      report.Sample `json:"fdatasync_per_second"`
	RawSmall report.Sample `json:"fdatasync_256_per_second"`
}

// Row holds the results for one level of evidence.
type Row struct {
	Want   string        `json:"want"`
	Rate   report.Sample `json:"per_second"`
	MB     float64       `json:"mb_per_second"`
	Broker float64       `json:"broker_cpu_us"` // per message
	// Nodes is Broker by node, if there are several.
	Nodes  []float64 `json:"node_cpu_us,omitempty"`
	Client float64   `json:"client_cpu_us"` // per message
	Others float64   `json:"others_cpu"`    // the share of the machine's CPU time that other programs used
	// PerFlush is messages per flush round of the node; PerDeviceFlush per flush of the device, whoever caused it.
	PerFlush       *float64 `json:"messages_per_flush"`
	PerDeviceFlush *float64 `json:"messages_per_device_flush"`
	// Framed, Calls, Bulk and Raw are the rate as a share of the probes of the same rounds.
	Framed float64   `json:"times_quic_framed"`
	Calls  float64   `json:"times_quic_calls"`
	Bulk   float64   `json:"times_quic_bulk"`
	Raw    float64   `json:"times_fdatasync"`
	RSS    int64     `json:"broker_rss_bytes"`
	Closed latencies `json:"closed_loop"`
	Open   openRow   `json:"open_loop"`
}

// openRow holds the results of the open loop. Latency runs from the time when a message was due.
type openRow struct {
	Offered  float64   `json:"offered_per_second"`
	Reached  float64   `json:"per_second"`
	PerFlush *float64  `json:"messages_per_flush"`
	Broker   float64   `json:"broker_cpu_us"` // per message
	Client   float64   `json:"client_cpu_us"` // per message
	Others   float64   `json:"others_cpu"`
	Late     float64   `json:"sent_late"` // the share that was sent more than a millisecond after its time
	Latency  latencies `json:"latency"`
}

// latencies are quantiles in milliseconds.
type latencies struct {
	P50  float64 `json:"p50_ms"`
	P90  float64 `json:"p90_ms"`
	P99  float64 `json:"p99_ms"`
	P999 float64 `json:"p99_9_ms"`
	Max  float64 `json:"max_ms"`
	N    int64   `json:"n"`
}

func quantilesOf(h *hdrhistogram.Histogram) latencies {
	at := func(q float64) float64 { return float64(h.ValueAtQuantile(q)) / 1e3 }
	return latencies{P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: float64(h.Max()) / 1e3, N: h.TotalCount()}
}

// WriteText implements report.Printer.
func (o *Bench) WriteText(tw io.Writer) {
	for _, c := range o.Publish {
		fmt.Fprintf(tw, "\n%s%s, %d B, %d in flight, %s\tmsgs/s\tmin\tmax\tMB/s\tmsgs/flush\t/device flush\tbroker µs\t"+
			"client µs\tothers\t× framed\t× calls\t× bulk\t× fdatasync\tRSS\t\n", report.Plural(c.Queues, "queue"), c.factor(),
			c.Bytes,
			c.InFlight,
			report.Plural(c.Connections, "connection"))
		for _, row := range c.Rows {
			fmt.Fprintf(tw, "%s\t%.0f\t%.0f\t%.0f\t%.1f\t%s\t%s\t%.1f\t%.1f\t%.0f %%\t%.2f\t%.2f\t%.2f\t%.1f\t%s\t\n", row.Want,
				row.Rate.Median, row.Rate.Min, row.Rate.Max, row.MB, report.FormatOptional(row.PerFlush, 0),
				report.FormatOptional(row.PerDeviceFlush, 0),
				row.Broker, row.Client, 100*row.Others, row.Framed, row.Calls, row.Bulk, row.Raw, report.MiB(row.RSS))
		}
		probeLine(tw, "QUIC framed", c.Framed, c.Framed.Median*float64(c.Bytes)/1e6,
			fmt.Sprintf("%.1f\t%.1f", c.FramedServer, c.FramedClient))
		probeLine(tw, "QUIC calls", c.Calls, c.Calls.Median*float64(c.Bytes)/1e6, "\t")
		fmt.Fprintf(tw, "QUIC bulk\t\t\t\t%.1f\t%.0f to %.0f\t\t\t\t\t\t\t\t\t\t\n", c.Bulk.Median, c.Bulk.Min,
			c.Bulk.Max)
		probeLine(tw, "fdatasync, 4 KiB", c.Raw, c.Raw.Median*runner.ProbeBlock/1e6, "\t")
		probeLine(tw, "fdatasync, 256 B", c.RawSmall, c.RawSmall.Median*256/1e6, "\t")
		fmt.Fprintf(tw, "\nlatency in ms\toffered/s\treached/s\tp50\tp90\tp99\tp99.9\tmax\tlate\tmsgs/flush\t"+
			"broker µs\tclient µs\tothers\t\n")
		for _, row := range c.Rows {
			o := &row.Open
			latencyLine(tw, row.Want+", open loop", fmt.Sprintf("%.0f", o.Offered), o.Reached, o.Latency,
				fmt.Sprintf("%.1f %%\t%s\t%.1f\t%.1f\t%.0f %%", 100*o.Late, report.FormatOptional(o.PerFlush, 0), o.Broker,
					o.Client,
					100*o.Others))
		}
		for _, row := range c.Rows {
			latencyLine(tw, row.Want+", closed loop", "", row.Rate.Median, row.Closed, "\t\t\t\t")
		}
		c.processorTable(tw)
	}
	if o.Profile != nil {
		o.Profile.write(tw)
	}
}

// processorTable prints each process's CPU time per message in the closed loop, if there are several nodes.
func (c *Cell) processorTable(tw io.Writer) {
	if c.Replicas <= 1 {
		return
	}
	fmt.Fprint(tw, "\nCPU µs a message\tall")
	for i := range c.Replicas {
		fmt.Fprintf(tw, "\t%s", report.NodeName(i))
	}
	fmt.Fprint(tw, "\tclient\t\n")
	for _, row := range c.Rows {
		fmt.Fprintf(tw, "%s\t%.1f", row.Want, row.Broker+row.Client)
		for _, us := range row.Nodes {
			fmt.Fprintf(tw, "\t%.1f", us)
		}
		fmt.Fprintf(tw, "\t%.1f\t\n", row.Client)
	}
}

func probeLine(tw io.Writer, name string, s report.Sample, mb float64, micros string) {
	fmt.Fprintf(tw, "%s\t%.0f\t%.0f\t%.0f\t%.1f\t\t\t%s\t\t\t\t\t\t\t\n", name, s.Median, s.Min, s.Max, mb, micros)
}

func latencyLine(tw io.Writer, name, offered string, reached float64, l latencies, late string) {
	fmt.Fprintf(tw, "%s\t%s\t%.0f\t%.2f\t%.2f\t%.2f\t%.2f\t%.2f\t%s\t\n", name, offered, reached, l.P50, l.P90, l.P99,
		l.P999, l.Max, late)
}

// factor describes the replication factor, or is empty for one replica.
func (c *Cell) factor() string {
	if c.Replicas <= 1 {
		return ""
	}
	return fmt.Sprintf(" at factor %d", c.Replicas)
}

// replicatedTargets are the target messages per raw fdatasync, by number of queues.
var replicatedTargets = map[int]float64{1: 25, 16: 13, 128: 8, 1000: 5}

// Check compares the rows with their targets.
func (o *Bench) Check(r *report.Report) {
	flushed := make(map[[2]int]Row) // of one replica, by queues and bytes
	for _, c := range o.Publish {
		for _, row := range c.Rows {
			if c.Replicas <= 1 && c.InFlight == drivers.InFlight && row.Want == "stored:flushed" {
				flushed[[2]int{c.Queues, c.Bytes}] = row
			}
			target, ok := replicatedTargets[c.Queues]
			if ok && c.Replicas == 3 && c.Bytes == 256 && c.InFlight >= drivers.InFlight {
				r.AtLeast(fmt.Sprintf("%s, factor 3, 256 B, %s: messages per raw fdatasync", report.Plural(c.Queues, "queue"),
					row.Want), row.Raw, target)
			}
		}
	}
	one, hasOne := flushed[[2]int{1, 256}]
	if hasOne {
		r.AtLeast("1 queue, 256 B, stored:flushed: messages per raw fdatasync", one.Raw, 30)
		r.AtLeast("1 queue, 256 B, stored:flushed: share of QUIC calls", one.Calls, 0.4)
	}
	if large, ok := flushed[[2]int{1, 16 << 10}]; ok {
		r.AtLeast("1 queue, 16 KiB, stored:flushed: share of QUIC bulk", large.Bulk, 0.75)
	}
	if many, ok := flushed[[2]int{128, 256}]; ok && hasOne {
		r.AtLeast("128 queues, 256 B, stored:flushed: share of 1 queue", many.Rate.Median/one.Rate.Median, 0.5)
	}
}
