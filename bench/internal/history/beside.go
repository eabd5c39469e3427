package history

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os/exec"
	"path/filepath"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
)

// purgeWaitMax limits the wait for the removal of a purged stream's files.
const purgeWaitMax = 5 * time.Minute

// disturbed is the result of one disturbance. The latencies of the other queue are in microseconds.
type disturbed struct {
	name              string
	seconds, p50, p99 float64
}

// beside runs each disturbance on two clusters: alone, and beside the messages of another queue.
func (o *Bench) beside(ctx context.Context, r *runner.Run) error {
	spec := o.streamSpec(0)
	var err error
	if spec.Bin, err = testbed.Build(r.Dir); err != nil { // for `weida read`
		return err
	}
	runs, err := runner.InTurns(r.Samples, []bool{false, true}, func(probe bool) (list []disturbed, err error) {
		err = o.volume.With(r.Dir, func(dir string, _ func() runner.DeviceCounts) error {
			spec.Parent = dir
			messages := o.scaled(5_000_000)
			return withFilledStream(ctx, r, spec, messages, func(t *cluster.Trial) { list = o.disturb(t, messages, probe) })
		})
		return list, err
	})
	if err != nil {
		return err
	}
	alone, beside := runs[0], runs[1]
	median := func(runs [][]disturbed, f func([]disturbed) float64) float64 {
		return report.SummarizeBy(runs, f).Median
	}
	r.Figure("p50 of another queue alone, µs", median(beside, func(d []disturbed) float64 { return d[0].p50 }))
	r.Figure("p99 of another queue alone, µs", median(beside, func(d []disturbed) float64 { return d[0].p99 }))
	for i := 1; i < len(beside[0]); i++ {
		name, seconds := beside[0][i].name, func(d []disturbed) float64 { return d[i].seconds }
		r.Figure("seconds for "+name+" alone", median(alone, seconds))
		r.AtLeast("speed of "+name+" beside another queue, times", median(alone, seconds)/median(beside, seconds), 0.7)
		r.AtMost("p50 of another queue beside "+name+", times",
			median(beside, func(d []disturbed) float64 { return d[i].p50 / d[0].p50 }), 4)
		r.Figure("p99 of another queue beside "+name+", times",
			median(beside, func(d []disturbed) float64 { return d[i].p99 / d[0].p99 }))
	}
	return nil
}

// disturb times the kinds of background work on a stream that has so many messages. With probe, the second queue gets
// messages meanwhile. The first result is that of a rest.
func (o *Bench) disturb(t *cluster.Trial, messages int, probe bool) (list []disturbed) {
	ctx, n, rest := t.Ctx, t.Cluster, time.Duration(min(o.scale*10, 1)*5e9)
	measure := func(name string, work func() error) {
		d := disturbed{name: name}
		timed := func() error {
			began := time.Now()
			err := work()
			d.seconds = time.Since(began).Seconds()
			return runner.Within(name, err)
		}
		if !probe {
			t.Do(timed)
		} else if t.Err == nil {
			d.p50, d.p99, t.Err = latencyDuring(ctx, n, timed)
		}
		list = append(list, d)
	}
	t.Pause(rest)
	measure("a rest", func() error { return load.Pause(ctx, rest) })

	for _, x := range n.Nodes {
		t.Do(func() error { return runner.DropCache(x.Dir) })
	}
	measure("ten cold readers", func() error { return readInProcesses(ctx, n, messages) })

	lost := loseReplica(t)
	t.Do(n.Nodes[lost.Node].Start)
	measure("an install", func() error { return n.AwaitFollowers(ctx, lost) })

	full, c := cluster.Get(t, func() (int64, error) { return streamBytes(n) }), t.Dial(0)
	if t.Err == nil {
		_, t.Err = c.CutHistory(ctx, cluster.QueueName(0), wire.Cursor{Offset: math.MaxUint64})
	}
	// The files stay for five seconds, so only their removal is timed.
	t.Do(func() error { return awaitStreamBelow(ctx, n, full*19/20) })
	measure("a purge", func() error { return awaitStreamBelow(ctx, n, full/10) })
	return list
}

// readInProcesses has ten commands read a part each. In this process, the probe would wait for their goroutines.
func readInProcesses(ctx context.Context, n *cluster.Cluster, messages int) error {
	count := messages / load.StreamReaders
	readers := make([]*exec.Cmd, load.StreamReaders)
	for i := range readers {
		readers[i] = n.Command(ctx, "read", cluster.QueueName(0), fmt.Sprint("--from=", i*count),
			fmt.Sprint("--count=", count))
	}
	return runner.ForEach(len(readers), len(readers), func(i int) error { return readers[i].Run() })
}

// streamBytes returns the space that the nodes' logs take.
func streamBytes(n *cluster.Cluster) (sum int64, _ error) {
	for _, x := range n.Nodes {
		bytes, err := runner.Allocated(filepath.Join(x.Dir, "groups"))
		if errors.Is(err, fs.ErrNotExist) { // a file was removed meanwhile
			return streamBytes(n)
		} else if err != nil {
			return 0, err
		}
		sum += bytes
	}
	return sum, nil
}

// awaitStreamBelow waits until streamBytes is below a limit, or the logs have about one segment each.
func awaitStreamBelow(ctx context.Context, n *cluster.Cluster, limit int64) error {
	return n.Await(ctx, purgeWaitMax, func() error {
		bytes, err := streamBytes(n)
		if err == nil && bytes >= max(limit, load.Nodes*(32<<20)) {
			err = fmt.Errorf("the nodes still have %d bytes", bytes)
		}
		return err
	})
}

// latencyDuring publishes to the second queue while disturb runs. It returns microseconds.
func latencyDuring(ctx context.Context, n *cluster.Cluster, disturb func() error) (p50, p99 float64, _ error) {
	c, err := n.Dial(ctx)
	if err != nil {
		return 0, 0, err
	}
	defer c.Close()
	p, err := c.Producer(ctx, cluster.QueueName(1), client.ProducerOptions{Want: cluster.WantOf(load.Nodes), ID: "probe"})
	if err != nil {
		return 0, 0, err
	}
	ended, times := make(chan error, 1), load.NewHistogram()
	go func() { ended <- disturb() }()
	const interval = 10 * time.Millisecond
	for more := true; more && err == nil; more = len(ended) == 0 {
		began := time.Now()
		failure := cluster.PublishChecked(ctx, p, client.Message{Bytes: make([]byte, cluster.SmallBody)})
		took := time.Since(began)
		err = errors.Join(failure, load.Pause(ctx, interval-took),
			times.RecordCorrectedValue(took.Microseconds(), interval.Microseconds()))
	}
	return float64(times.ValueAtQuantile(50)), float64(times.ValueAtQuantile(99)), errors.Join(err, <-ended, p.Close(ctx))
}
