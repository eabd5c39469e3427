// Package body is `bench body`, which publishes one large body and reads it back.
//
// The body is incompressible. The nodes' message limit is raised.
package body

import (
	"context"
	"fmt"
	"io"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/wire"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	size     report.SizeFlag
	replicas int

	Body *oneBody `json:"body,omitempty"`
}

// oneBody is the cost of publishing one large body and of reading it back.
type oneBody struct {
	Bytes     int64   `json:"bytes"`
	Replicas  int     `json:"replicas"`
	Published float64 `json:"published_mb_per_second"`
	Read      float64 `json:"read_mb_per_second"`
	Work      float64 `json:"cpu_seconds"` // of all nodes while the body was published
	PeakRSS   int64   `json:"peak_rss"`    // bytes, on the largest node
}

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("body", "One large body: how fast it is published and read back, and the peak memory of a node")
	o.size = 1 << 30
	f.Var(&o.size, "size", "size of the body, such as 16GiB; each replica needs as much disk")
	f.Replicas(&o.replicas, 3, "replicas of the queue, and number of node processes: 1 or 3")
	f.Want("size", "more than "+report.SizeName(wire.InlineMax)+" and at most "+report.SizeName(cluster.MessageMax),
		func() bool { return o.size > wire.InlineMax && o.size <= cluster.MessageMax })
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	if err := runner.NeedSpace(r.Dir, int64(o.size)*int64(o.replicas)); err != nil {
		return err
	}
	spec := cluster.Spec{Queues: 1, Replicas: o.replicas, Configure: cluster.Setting("messageMax", cluster.MessageMax)}
	return cluster.WithTrial(ctx, r, spec, func(t *cluster.Trial) {
		c, size := t.Dial(0), int64(o.size)
		r.Announce("publishing " + o.size.String())
		publishing, cpu := t.Timed(func() error {
			return cluster.PublishBody(ctx, c, cluster.QueueName(0), size, o.replicas)
		})
		r.Announce("reading it back")
		reading := t.Elapsed(func() error { return cluster.Take(cluster.QueueName(0), 1, size).Run(ctx, ctx, c) })
		o.Body = &oneBody{
			Bytes: size, Replicas: o.replicas, Published: float64(size) / 1e6 / publishing, Read: float64(size) / 1e6 / reading,
			Work: cpu, PeakRSS: t.Memory().PeakRSS,
		}
	})
}

// WriteText implements report.Printer.
func (o *Bench) WriteText(w io.Writer) {
	b := o.Body
	fmt.Fprintf(w, "\none body of %s on %s\n  published at %.1f MB/s, using %.1f s of CPU on the nodes\n",
		report.SizeName(b.Bytes), report.Plural(b.Replicas, "replica"), b.Published, b.Work)
	fmt.Fprintf(w, "  read back at %.1f MB/s; peak RSS of a node %s\n", b.Read, report.MiB(b.PeakRSS))
}
