package store

import (
	"errors"
	"path/filepath"
	"time"

	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/fsync"
)

// RoundRow is the time that one strategy takes to flush a number of dirty files.
type RoundRow struct {
	Groups   int           `json:"groups"`
	Bytes    int           `json:"bytes"`
	Strategy string        `json:"strategy"`
	Time     report.Sample `json:"us"`
	// Plain and Parallel are the speed-ups over serial fdatasync calls and over 64 concurrent calls.
	Plain    float64 `json:"times_plain"`
	Parallel float64 `json:"times_parallel"`
}

// The flush strategies, as the report names them.
const (
	onePlain     = "fdatasync one by one"
	OneParallel  = "fdatasync, 64 goroutines"
	FlusherAuto  = "Flusher auto"
	oneElsewhere = "fdatasync on another goroutine"
)

// benchRounds appends size bytes to each of n preallocated files and times how long each strategy takes to flush them.
func benchRounds(dir string, n, size, samples int) (rows []RoundRow, err error) {
	per := roundsPerSample(n)
	const strategies = 6
	p, err := createFiles(filepath.Join(dir, "rounds"), n, int64((samples+1)*per*strategies*size))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.remove()) }()
	timed := func(name string, flush func() error) way {
		return way{name, func() (float64, error) { return p.time(flush, size, per) }}
	}
	ways := []way{timed(onePlain, p.oneByOne), timed(OneParallel, p.parallel)}
	if n == 1 {
		flush, stop := p.elsewhere()
		defer stop()
		ways = append(ways, timed(oneElsewhere, flush))
	}
	for _, s := range []struct {
		name     string
		strategy fsync.Strategy
	}{{FlusherAuto, fsync.Auto}, {"Flusher files", fsync.Files}, {"Flusher whole", fsync.Whole}} {
		f, failure := startFlusher(p.dir, s.strategy)
		if failure != nil {
			return nil, failure
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		ways = append(ways, timed(s.name, p.flusher(f)))
	}
	times, err := alternate(ways, samples)
	for _, w := range ways {
		t := times[w.name]
		rows = append(rows, RoundRow{
			Groups: n, Bytes: size, Strategy: w.name, Time: t,
			Plain: times[onePlain].Median / t.Median, Parallel: times[OneParallel].Median / t.Median,
		})
	}
	return rows, err
}

// roundsPerSample returns more rounds for fewer files, because those rounds are short.
func roundsPerSample(n int) int {
	switch {
	case n <= 1:
		return 40
	case n <= 16:
		return 10
	case n <= 128:
		return 4
	}
	return 1
}

// time returns the mean flush time of several rounds in microseconds, excluding the writes.
func (p *plainFiles) time(flush func() error, size, rounds int) (float64, error) {
	buf := make([]byte, size)
	var sum time.Duration
	for range rounds {
		if err := p.appendToAll(buf); err != nil {
			return 0, err
		}
		began := time.Now()
		if err := flush(); err != nil {
			return 0, err
		}
		sum += time.Since(began)
	}
	return report.Micros(sum) / float64(rounds), nil
}

func (p *plainFiles) oneByOne() error {
	for _, f := range p.files {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// elsewhere flushes the files one by one on another goroutine. This is the baseline for the hand-off that a Flusher
// needs so that its callers do not block.
func (p *plainFiles) elsewhere() (flush func() error, stop func()) {
	ask, answer := make(chan struct{}), make(chan error)
	go func() {
		for range ask {
			answer <- p.oneByOne()
		}
	}()
	flush = func() error {
		ask <- struct{}{}
		return <-answer
	}
	return flush, func() { close(ask) }
}

// parallel flushes the files with at most 64 concurrent calls.
func (p *plainFiles) parallel() error {
	return runner.ForEach(len(p.files), 64, func(i int) error { return p.files[i].Sync() })
}

// flusher requests a flush of every file through its own target, as the owner of many logs does, and waits for the
// last mark. The first request starts a round at once; the others share the next.
func (p *plainFiles) flusher(f *fsync.Flusher) func() error {
	w := NewWaker()
	targets := make([]*fsync.Target, len(p.files))
	for i := range targets {
		targets[i] = f.NewTarget(p.name(i), w)
	}
	mark := uint64(0)
	return func() error {
		mark++
		for i, t := range targets {
			t.Dirty(p.files[i])
			t.Request(mark)
		}
		for done := 0; done < len(targets); {
			if t := targets[done]; t.Flushed() >= mark {
				done++
			} else if err := errors.Join(t.Err(), f.Err()); err != nil {
				return err
			} else {
				<-w.Woken
			}
		}
		return nil
	}
}
