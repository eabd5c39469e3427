package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/report"
	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// AppendRow is the rate of one strategy for appending durably to many logs.
type AppendRow struct {
	Groups int           `json:"groups"`
	Bytes  int           `json:"bytes"`
	Way    string        `json:"way"`
	Rate   report.Sample `json:"per_second"`
	// Plain and Reserved are the rate as a multiple of the baselines with growing and with preallocated files.
	Plain    float64 `json:"times_plain"`
	Reserved float64 `json:"times_preallocated"`
}

// The append strategies, as the report names them.
const (
	StoreWay    = "wal"
	PlainWay    = "append + fdatasync, a goroutine per log"
	plainWayPA  = "the same, preallocated files"
	togetherWay = "write to all, one syncfs, no log"
)

const appendBytes = 256

// benchAppends runs n writers with one log each. A writer waits for each flush before its next append. The store
// alternates with three baselines: growing files, preallocated files, and one goroutine that writes to all files and
// calls syncfs once. The last shows the limit of the file system itself.
func benchAppends(dir string, n int, sz Sizes) (rows []AppendRow, err error) {
	r, err := OpenStore(dir, "store")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.close(), os.RemoveAll(filepath.Join(dir, "store"))) }()
	driver, err := newLogDriver(r, n, appendBytes)
	if err != nil {
		return nil, err
	}
	d, reserve := time.Duration(sz.AppendMillis)*time.Millisecond, max(1<<20, plainAllocate/int64(n))
	var ways []way
	for i, baseline := range []struct {
		name    string
		reserve int64
		run     func(*plainFiles, time.Duration) (float64, error)
	}{
		{PlainWay, 0, (*plainFiles).run},
		{plainWayPA, reserve, (*plainFiles).run},
		{togetherWay, reserve, (*plainFiles).runTogether},
	} {
		p, failure := createFiles(filepath.Join(dir, fmt.Sprint("baseline-", i)), n, baseline.reserve)
		if failure != nil {
			return nil, failure
		}
		defer func() { err = errors.Join(err, p.remove()) }()
		ways = append(ways, way{baseline.name, func() (float64, error) { return baseline.run(p, d) }})
	}
	ways = append(ways, way{StoreWay, func() (float64, error) { return driver.run(d, r.Flusher.Failed()) }})
	rates, err := alternate(ways, sz.Samples)
	for _, w := range ways {
		rate := rates[w.name]
		rows = append(rows, AppendRow{
			Groups: n, Bytes: appendBytes, Way: w.name, Rate: rate,
			Plain: rate.Median / rates[PlainWay].Median, Reserved: rate.Median / rates[plainWayPA].Median,
		})
	}
	return rows, err
}

// run returns the flushed messages per second of all writers. It waits for the appends in flight at the end, and counts
// them and the wait.
func (ld *logDriver) run(d time.Duration, failed <-chan struct{}) (rate float64, err error) {
	began := time.Now()
	end := began.Add(d)
	count := 0
	for {
		ending := !time.Now().Before(end)
		n, err := ld.step(ending)
		if err != nil {
			return 0, err
		}
		count += n
		if ending && !slices.ContainsFunc(ld.writers, func(w *writer) bool { return w.waiting || w.job }) {
			return float64(count) / time.Since(began).Seconds(), nil
		}
		if err := ld.wait(failed); err != nil {
			return 0, err
		}
	}
}

// plainAllocate bounds the total preallocation of a baseline, except that each file gets at least 1 MiB.
const plainAllocate = 64 << 20

// run gives each file a goroutine that writes and calls fdatasync.
func (p *plainFiles) run(d time.Duration) (float64, error) {
	began := time.Now()
	end := began.Add(d)
	var count atomic.Int64
	var writers errgroup.Group
	for i, f := range p.files {
		writers.Go(func() error {
			buf := make([]byte, appendBytes)
			for time.Now().Before(end) {
				if err := p.append(i, buf); err != nil {
					return err
				}
				if err := f.Sync(); err != nil {
					return err
				}
				count.Add(1)
			}
			return nil
		})
	}
	err := writers.Wait()
	return float64(count.Load()) / time.Since(began).Seconds(), err
}

// runTogether repeatedly writes to all files from one goroutine and flushes them with one syncfs.
func (p *plainFiles) runTogether(d time.Duration) (rate float64, err error) {
	root, err := fsync.OS().OpenDir(p.dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	buf := make([]byte, appendBytes)
	count := 0
	began := time.Now()
	for time.Since(began) < d {
		if err := p.appendToAll(buf); err != nil {
			return 0, err
		}
		if err := root.SyncFS(); err != nil {
			return 0, err
		}
		count += len(p.files)
	}
	return float64(count) / time.Since(began).Seconds(), nil
}

// writer is one log with one writer that waits for each append to be flushed before it makes the next.
type writer struct {
	log     *wal.Log
	last    segment.Index
	waiting bool
	job     bool // a job of the log is running
}

// logDriver drives many writers from one goroutine, as a shard does. It appends to each log whose last append was
// flushed, and never waits for a flush. Slow jobs run on their own goroutines.
type logDriver struct {
	waker   *waker
	writers []*writer
	payload []byte
	batch   wal.Append
	data    []byte
	jobs    chan jobDone
}

type jobDone struct {
	w   *writer
	err error
}

func newLogDriver(r *runningStore, n, size int) (*logDriver, error) {
	ld := &logDriver{waker: NewWaker(), payload: make([]byte, size), jobs: make(chan jobDone, n)}
	for i := range n {
		log, err := r.Store.OpenLog(segment.GroupID(i + 1))
		if err != nil {
			return nil, err
		}
		log.SetWaker(ld.waker)
		if err := log.SetHardState(wal.HardState{Term: 1}); err != nil {
			return nil, err
		}
		ld.writers = append(ld.writers, &writer{log: log})
	}
	return ld, nil
}

// append writes the next message of w: a body and the entry that holds its commit record.
func (ld *logDriver) append(w *writer) error {
	next := w.last + 1
	ld.payload[0] = byte(next)
	ref := segment.BodyRef{Term: 1, Seq: uint64(next)}
	commit := segment.Commit{Ref: ref, Length: int64(len(ld.payload)), Digest: segment.DigestOf(ld.payload)}
	ld.data = segment.AppendData(ld.data[:0], []segment.Commit{commit}, nil)
	ld.batch.Bodies = append(ld.batch.Bodies[:0], wal.Body{Ref: ref, Payload: ld.payload})
	ld.batch.Entries = append(ld.batch.Entries[:0], segment.Entry{Index: next, Term: 1, Data: ld.data})
	ld.batch.Commit = w.last
	err := w.log.Append(&ld.batch)
	if errors.Is(err, wal.ErrNotReady) {
		return nil // a job is creating the next segment; step retries when it ends
	}
	if err != nil {
		return fmt.Errorf("append %d: %w", next, err)
	}
	w.last, w.waiting = next, true
	w.log.RequestFlush()
	return nil
}

// step counts the completed flushes and, unless the run is ending, appends again.
func (ld *logDriver) step(ending bool) (flushed int, err error) {
	for _, w := range ld.writers {
		if err := w.log.Advance(); err != nil {
			return 0, err
		}
		if w.waiting && w.log.Flushed().Index >= w.last {
			w.waiting = false
			flushed++
		}
		if !w.waiting && !ending {
			if err := ld.append(w); err != nil {
				return 0, err
			}
		}
		if job := w.log.Job(); job != nil && !w.job { // checked last, because the append may have created a job
			w.job = true
			go func() {
				ld.jobs <- jobDone{w, job.Run()}
				ld.waker.Wake()
			}()
		}
	}
	return flushed, nil
}

// wait blocks until something was flushed or a job ended.
func (ld *logDriver) wait(failed <-chan struct{}) error {
	select {
	case <-ld.waker.Woken:
	case <-failed:
		return errors.New("the store's flusher failed")
	}
	for {
		select {
		case d := <-ld.jobs:
			d.w.job = false
			if d.err != nil {
				return d.err
			}
		default:
			return nil
		}
	}
}
