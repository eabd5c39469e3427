package main

import (
	"context"
	"fmt"
	"io"

	"weida/broker/wire"
)

// bodyBench is `bench body`.
type bodyBench struct {
	size     sizeFlag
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
func (o *bodyBench) Declare(f *flags) {
	f.describe("body", "One large body: how fast it is published and read back, and the peak memory of a node")
	o.size = 1 << 30
	f.Var(&o.size, "size", "size of the body, such as 16GiB; each replica needs as much disk")
	f.replicas(&o.replicas, 3, "replicas of the queue, and number of node processes: 1 or 3")
	f.want("size", "more than "+sizeName(wire.InlineMax)+" and at most "+sizeName(bodyMax),
		func() bool { return o.size > wire.InlineMax && o.size <= bodyMax })
}

// Measure implements runner.Benchmark.
func (o *bodyBench) Measure(ctx context.Context, r *run) error {
	if err := needSpace(r.dir, int64(o.size)*int64(o.replicas)); err != nil {
		return err
	}
	spec := clusterSpec{queues: 1, replicas: o.replicas, configure: setting("messageMax", bodyMax)}
	return r.withTrial(ctx, spec, func(t *trial) {
		c, size := t.dial(0), int64(o.size)
		r.announce("publishing " + o.size.String())
		publishing, cpu := t.timed(func() error { return publishBody(ctx, c, queueName(0), size, o.replicas) })
		r.announce("reading it back")
		reading := t.elapsed(func() error { return take(queueName(0), 1, size).run(ctx, ctx, c) })
		o.Body = &oneBody{
			Bytes: size, Replicas: o.replicas, Published: float64(size) / 1e6 / publishing, Read: float64(size) / 1e6 / reading,
			Work: cpu, PeakRSS: t.memory().PeakRSS,
		}
	})
}

// WriteText implements report.Printer.
func (o *bodyBench) WriteText(w io.Writer) {
	b := o.Body
	fmt.Fprintf(w, "\none body of %s on %s\n  published at %.1f MB/s, using %.1f s of CPU on the nodes\n",
		sizeName(b.Bytes), plural(b.Replicas, "replica"), b.Published, b.Work)
	fmt.Fprintf(w, "  read back at %.1f MB/s; peak RSS of a node %s\n", b.Read, mib(b.PeakRSS))
}
