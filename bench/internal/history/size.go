package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/bench/internal/store"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/segment"
	"weida/wal"
)

func (o *Bench) size(ctx context.Context, r *runner.Run) error {
	var heaps, restarts []float64
	for _, messages := range []int{o.scaled(2_000_000), o.scaled(20_000_000)} {
		err := withFilledStream(ctx, r, o.streamSpec(0), messages, func(t *cluster.Trial) {
			heap := cluster.Get(t, func() (float64, error) { return liveHeap(ctx, t.Cluster) })
			times := make([]float64, r.Samples)
			for i := range times {
				times[i] = timeReopen(t)
			}
			heaps, restarts = append(heaps, heap/1e6), append(restarts, report.Summarize(times).Median)
		})
		if err != nil {
			return err
		}
		r.Figure(report.Plural(messages, "message")+", MB of live heap", heaps[len(heaps)-1])
		r.Figure(report.Plural(messages, "message")+", ms for a restart", 1e3*restarts[len(restarts)-1])
	}
	r.Below("MB more live heap with ten times the messages", heaps[1]-heaps[0], 8)
	r.AtMost("restart with ten times the messages, times", restarts[1]/restarts[0], 1.5)
	return nil
}

// liveHeap returns the bytes of the largest heap of a node, once the logs are idle.
func liveHeap(ctx context.Context, n *cluster.Cluster) (most float64, _ error) {
	if err := load.Pause(ctx, 2*time.Second); err != nil {
		return 0, err
	}
	request := adminclient.Request{Path: "/debug/pprof/heap", Query: url.Values{"gc": {"1"}, "debug": {"1"}}}
	for _, api := range n.Admins {
		var heap float64
		for range 2 { // the second collection empties the pools
			response, err := api.Do(ctx, request)
			if err != nil {
				return 0, err
			}
			_, rest, _ := strings.Cut(string(response.Body), "# HeapAlloc = ")
			if _, err := fmt.Sscan(rest, &heap); err != nil {
				return 0, fmt.Errorf("the heap profile has no HeapAlloc: %w", err)
			}
		}
		most = max(most, heap)
	}
	return most, nil
}

// timeReopen kills the first node, and returns the seconds from its start until its replica is where it was.
func timeReopen(t *cluster.Trial) float64 {
	before := cluster.Get(t, func() (status.Group, error) { return t.Cluster.QueueOn(t.Ctx, 0) }).Applied
	seconds := t.Restart()
	ready := time.Now()
	t.Await(cluster.RecoveryTimeout, func() error {
		g, err := t.Cluster.QueueOn(t.Ctx, 0)
		return cmp.Or(err, runner.FailIf(g.Applied < before, "the replica has applied %d of %d entries", g.Applied, before))
	})
	return seconds + time.Since(ready).Seconds()
}

// segmentRefs are the refs of each segment of the case segments. One has no body, so that the footer must be read.
const segmentRefs = 2000

func (o *Bench) segments(_ context.Context, r *runner.Run) error {
	count := o.scaled(5000)
	return runner.InDir(r.Dir, "segments", func(dir string) error {
		err := withAbandonedLog(dir, func(l *wal.Log) error { return writeSegments(l, count) })
		times := make([]float64, r.Samples)
		for i := 0; i < len(times) && err == nil; i++ {
			err = runner.DropCache(dir)
			began := time.Now()
			err = errors.Join(err, withAbandonedLog(dir, func(l *wal.Log) error { return retainSegments(l, count) }))
			times[i] = time.Since(began).Seconds()
		}
		if err == nil {
			r.AtMost("seconds to open a log of "+report.Plural(count, "segment"), report.Summarize(times).Median, 5)
		}
		return err
	})
}

// withAbandonedLog opens a log, calls f, and leaves the store without a clean stop.
func withAbandonedLog(dir string, f func(*wal.Log) error) error {
	s, err := store.OpenStore(dir, "data")
	if err != nil {
		return err
	}
	l, err := s.Store.OpenLog(2)
	if err == nil {
		err = f(l)
	}
	return errors.Join(err, s.Store.Abandon(), s.Flusher.Close())
}

func writeSegments(l *wal.Log, count int) (err error) {
	w := store.NewWaker()
	l.SetWaker(w)
	step := func() (err error) {
		if j := l.Job(); j != nil {
			err = j.Run()
		} else {
			<-w.Woken
		}
		return errors.Join(err, l.Advance())
	}
	for i := 0; i < count && err == nil; i++ {
		a := wal.Append{Entries: []segment.Entry{{Term: 1, Index: segment.Index(i + 1)}}}
		for k := range segmentRefs {
			if k != segmentRefs/3 {
				a.Bodies = append(a.Bodies, wal.Body{Ref: segment.BodyRef{Term: 1, Seq: uint64(i*segmentRefs + k + 1)}})
			}
		}
		if err = l.Append(&a); errors.Is(err, wal.ErrNotReady) {
			err = errors.Join(step(), l.Append(&a))
		}
		for l.Roll(); err == nil && l.Rolling(); {
			err = step()
		}
	}
	return err
}

func retainSegments(l *wal.Log, count int) error {
	for seq, end := uint64(1), uint64(count*segmentRefs+1); seq < end; {
		k, _, err := l.RetainRun(segment.BodyRef{Term: 1, Seq: seq}, end-seq)
		if err != nil {
			return err
		}
		seq += k
	}
	if st := l.Stats(); st.Segments < count || st.LiveBodies != int64(count*(segmentRefs-1)) {
		return fmt.Errorf("the log has only %d segments and %d bodies", st.Segments, st.LiveBodies)
	}
	return nil
}

func (o *Bench) disk(ctx context.Context, r *runner.Run) error {
	limit := int64(o.scaled(1 << 30))
	return cluster.WithCluster(ctx, r, o.streamSpec(limit), func(n *cluster.Cluster) error {
		filled := make(chan error, 1)
		go func() { filled <- fillStream(ctx, n, int(2*limit/load.StreamBody)) }()
		var peak int64
		for ended := false; !ended; time.Sleep(100 * time.Millisecond) {
			ended = len(filled) > 0
			for _, x := range n.Nodes {
				used, err := runner.Allocated(filepath.Join(x.Dir, "groups"))
				if err != nil && !errors.Is(err, fs.ErrNotExist) { // a trim removes files meanwhile
					return err
				}
				peak = max(peak, used)
			}
		}
		twoSegments := 2 * min(max(limit/256, 16<<20), 256<<20)
		r.AtMost("peak MB on a node's disk", float64(peak)/1e6, (1.1*float64(limit)+float64(twoSegments))/1e6)
		return <-filled
	})
}
