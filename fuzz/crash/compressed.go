package main

import (
	"context"
	"fmt"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// codecs are those of the compressed slots, by their number modulo 20. Each codec has a steady, a moved, a recreated
// and a written slot, and S2 also one with a single replica.
var codecs = map[int]control.Compression{
	1: control.CompressionS2, 3: control.CompressionS2, 7: control.CompressionS2, 9: control.CompressionS2,
	12: control.CompressionS2,
	2:  control.CompressionZstd, 4: control.CompressionZstd, 11: control.CompressionZstd, 18: control.CompressionZstd,
}

// sampler is the producer id of leaveSamples.
const sampler = "sample"

// leaveSamples publishes a compressible body of each size class to a drained queue. The disks may have dropped all
// earlier bodies by the time when they are dumped.
func (e *drainer) leaveSamples(ctx context.Context) error {
	for n := range load.Samples {
		want := wire.Stored(e.slot.persistence())
		m := load.NewMessage(e.r.history, e.q, sampler, uint64(n+1), load.CompressibleLength(n), want).Compressible()
		if err := wait.Poll(ctx, 200*time.Millisecond, func() error { return e.publish(ctx, m) }); err != nil {
			return fmt.Errorf("publish a sample: %w", err)
		}
	}
	e.slot.sampled = true
	return nil
}

// checkCompression checks that the dumps show the samples of each queue as compressed. It returns the number of queues.
func (r *run) checkCompression(dumps []checker.Event) (checked int) {
	for _, s := range r.slots {
		if !s.sampled {
			continue
		}
		var forms checker.BodyForms
		for _, e := range dumps {
			if end, ok := e.(*checker.DumpEnd); ok && end.Group == s.last {
				forms.Add(end.Compressed...)
			}
		}
		if err := forms.Check(s.codec); err != nil {
			r.wrong("queue %s: %v", s.name, err)
		}
		checked++
	}
	return checked
}
