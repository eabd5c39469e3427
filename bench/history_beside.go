package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os/exec"
	"path/filepath"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/testbed"
)

// purgeWaitMax limits the wait for the removal of a purged stream's files.
const purgeWaitMax = 5 * time.Minute

// disturbance is background work on the stream. Only run is timed.
type disturbance struct {
	name         string
	prepare, run func() error
}

// disturbed is the result of one disturbance. The latencies of the other queue are in microseconds.
type disturbed struct {
	name              string
	seconds, p50, p99 float64
}

// beside runs each disturbance on two clusters: alone, and beside the messages of another queue.
func (o *historyBench) beside(ctx context.Context, r *run) error {
	spec := o.streamSpec(0)
	var err error
	if spec.bin, err = testbed.Build(r.dir); err != nil { // for `weida read`
		return err
	}
	var alone, beside [][]disturbed
	for range r.Samples {
		without, err := o.disturb(ctx, r, spec, false)
		if err != nil {
			return err
		}
		with, err := o.disturb(ctx, r, spec, true)
		if err != nil {
			return err
		}
		alone, beside = append(alone, without), append(beside, with)
	}
	median := func(runs [][]disturbed, f func([]disturbed) float64) float64 { return summarizeBy(runs, f).Median }
	r.figure("p50 of another queue alone, µs", median(beside, func(d []disturbed) float64 { return d[0].p50 }))
	r.figure("p99 of another queue alone, µs", median(beside, func(d []disturbed) float64 { return d[0].p99 }))
	for i := 1; i < len(beside[0]); i++ {
		name, seconds := beside[0][i].name, func(d []disturbed) float64 { return d[i].seconds }
		r.figure("seconds for "+name+" alone", median(alone, seconds))
		r.atLeast("speed of "+name+" beside another queue, times", median(alone, seconds)/median(beside, seconds), 0.7)
		r.atMost("p50 of another queue beside "+name+", times",
			median(beside, func(d []disturbed) float64 { return d[i].p50 / d[0].p50 }), 4)
		r.figure("p99 of another queue beside "+name+", times",
			median(beside, func(d []disturbed) float64 { return d[i].p99 / d[0].p99 }))
	}
	return nil
}

// disturb runs the disturbances on a new cluster. With probe, the second queue gets messages meanwhile. The first
// result is that of a rest.
func (o *historyBench) disturb(ctx context.Context, r *run, spec clusterSpec, probe bool) (list []disturbed, _ error) {
	messages := o.scaled(5_000_000)
	scenario := func(n *cluster) error {
		if err := n.fillStream(ctx, messages); err != nil {
			return err
		}
		for _, d := range n.disturbances(ctx, messages, time.Duration(min(o.scale*10, 1)*5e9)) {
			if err := d.prepare(); err != nil {
				return err
			}
			result := disturbed{name: d.name}
			timed := func() (err error) {
				result.seconds, _, err = n.timed(d.run)
				return err
			}
			var err error
			if probe {
				result.p50, result.p99, err = n.latencyDuring(ctx, timed)
			} else {
				err = timed()
			}
			if err != nil {
				return fmt.Errorf("%s: %w", d.name, err)
			}
			list = append(list, result)
		}
		return nil
	}
	err := inDir(r.dir, "cluster", func(dir string) error {
		return o.volume.with(dir, func(func() deviceCounts) error {
			n, err := startCluster(ctx, dir, spec)
			if err != nil {
				return err
			}
			return errors.Join(scenario(n), n.end())
		})
	})
	return list, err
}

// disturbances returns a rest, and then the kinds of background work on a stream that has so many messages.
func (n *cluster) disturbances(ctx context.Context, messages int, rest time.Duration) []disturbance {
	var lost lostReplica
	var full int64
	pause := func() error { return load.Pause(ctx, rest) }
	return []disturbance{
		{"a rest", pause, pause},
		{
			"ten cold readers",
			func() (err error) {
				for _, x := range n.Nodes {
					err = errors.Join(err, dropCache(x.Dir))
				}
				return err
			},
			func() error { return n.readInProcesses(ctx, messages) },
		},
		{
			"an install",
			func() (err error) {
				if lost, err = n.loseReplica(ctx); err != nil {
					return err
				}
				return n.Nodes[lost.node].Start()
			},
			func() error { return n.awaitFollowers(ctx, lost.leader, lost.id) },
		},
		{
			"a purge", // the files stay for five seconds, so only their removal is timed
			func() (err error) {
				if full, err = n.streamBytes(); err == nil {
					err = n.purgeStream(ctx)
				}
				return errors.Join(err, n.awaitStreamBelow(ctx, full*19/20))
			},
			func() error { return n.awaitStreamBelow(ctx, full/10) },
		},
	}
}

// readInProcesses has ten commands read a part each. In this process, the probe would wait for their goroutines.
func (n *cluster) readInProcesses(ctx context.Context, messages int) (err error) {
	count := messages / load.StreamReaders
	readers, ended := make([]*exec.Cmd, load.StreamReaders), make(chan error)
	for i := range readers {
		readers[i] = n.Command(ctx, "read", queueName(0), fmt.Sprint("--from=", i*count), fmt.Sprint("--count=", count))
	}
	for _, reader := range readers {
		go func() { ended <- reader.Run() }()
	}
	for range readers {
		err = errors.Join(err, <-ended)
	}
	return err
}

func (n *cluster) purgeStream(ctx context.Context) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.CutHistory(ctx, queueName(0), wire.Cursor{Offset: math.MaxUint64})
	return err
}

// streamBytes returns the space that the nodes' logs take.
func (n *cluster) streamBytes() (sum int64, _ error) {
	for _, x := range n.Nodes {
		bytes, err := allocated(filepath.Join(x.Dir, "groups"))
		if errors.Is(err, fs.ErrNotExist) { // a file was removed meanwhile
			return n.streamBytes()
		} else if err != nil {
			return 0, err
		}
		sum += bytes
	}
	return sum, nil
}

// awaitStreamBelow waits until streamBytes is below a limit, or the logs have about one segment each.
func (n *cluster) awaitStreamBelow(ctx context.Context, limit int64) error {
	return n.await(ctx, purgeWaitMax, func() error {
		bytes, err := n.streamBytes()
		if err == nil && bytes >= max(limit, load.Nodes*(32<<20)) {
			err = fmt.Errorf("the nodes still have %d bytes", bytes)
		}
		return err
	})
}

// latencyDuring publishes to the second queue while disturb runs. It returns microseconds.
func (n *cluster) latencyDuring(ctx context.Context, disturb func() error) (p50, p99 float64, _ error) {
	c, err := n.Dial(ctx)
	if err != nil {
		return 0, 0, err
	}
	defer c.Close()
	want := wantOf(load.Nodes)
	p, err := c.Producer(ctx, queueName(1), client.ProducerOptions{Want: want, ID: "probe"})
	if err != nil {
		return 0, 0, err
	}
	ended, times := make(chan error, 1), load.NewHistogram()
	go func() { ended <- disturb() }()
	const interval = 10 * time.Millisecond
	for more := true; more && err == nil; more = len(ended) == 0 {
		began := time.Now()
		result, failure := p.Publish(ctx, client.Message{Bytes: make([]byte, smallBody)})
		took := time.Since(began)
		err = errors.Join(failure, testbed.CheckResult(result, want), load.Pause(ctx, interval-took),
			times.RecordCorrectedValue(took.Microseconds(), interval.Microseconds()))
	}
	return float64(times.ValueAtQuantile(50)), float64(times.ValueAtQuantile(99)), errors.Join(err, <-ended, p.Close(ctx))
}
