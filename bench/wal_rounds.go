package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"weida/fsync"
)

// roundRow is the time that one strategy takes to flush a number of dirty files.
type roundRow struct {
	Groups   int    `json:"groups"`
	Bytes    int    `json:"bytes"`
	Strategy string `json:"strategy"`
	Time     sample `json:"us"`
	// Plain and Parallel are the speed-ups over serial fdatasync calls and over 64 concurrent calls.
	Plain    float64 `json:"times_plain"`
	Parallel float64 `json:"times_parallel"`
}

// The flush strategies, as the report names them.
const (
	onePlain     = "fdatasync one by one"
	oneParallel  = "fdatasync, 64 goroutines"
	flusherAuto  = "Flusher auto"
	oneElsewhere = "fdatasync on another goroutine"
)

// way is one strategy for flushing the dirty files.
type way struct {
	name  string
	flush func() error
	close func() error
}

// dirtyFiles are preallocated files that all receive the same appends.
type dirtyFiles struct {
	dir   string
	files []fsync.File
	pos   int64
}

// benchRounds appends size bytes to each of n files and times how long each strategy takes to flush them. The
// strategies alternate, so that a change in disk speed affects them all.
func benchRounds(dir string, n, size, samples int) ([]roundRow, error) {
	per := roundsPerSample(n)
	const strategies = 6
	df := &dirtyFiles{dir: filepath.Join(dir, fmt.Sprintf("rounds-%d-%d", n, size))}
	var err error
	if df.files, err = createFiles(df.dir, n, int64((samples+1)*per*strategies*size)); err != nil {
		return nil, err
	}
	ways, err := df.ways()
	if err != nil {
		return nil, err
	}
	times := make([][]float64, len(ways))
	for s := range samples + 1 {
		for w := range ways {
			took, err := df.time(ways[w].flush, size, per)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", ways[w].name, err)
			}
			if s > 0 { // the first is warm-up
				times[w] = append(times[w], micros(took))
			}
		}
	}
	var errs []error
	for _, w := range ways {
		errs = append(errs, w.close())
	}
	return roundRows(n, size, ways, times), errors.Join(append(errs, df.remove())...)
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

func (df *dirtyFiles) remove() error {
	var errs []error
	for i, f := range df.files {
		errs = append(errs, f.Close(), fsync.OS().Remove(fileName(df.dir, i)))
	}
	return errors.Join(append(errs, fsync.OS().Remove(df.dir))...)
}

// time returns the mean flush time of several rounds, excluding the writes.
func (df *dirtyFiles) time(flush func() error, size, rounds int) (time.Duration, error) {
	buf := make([]byte, size)
	var sum time.Duration
	for range rounds {
		for i := range buf {
			buf[i] = byte(df.pos>>8) | 1
		}
		for _, f := range df.files {
			if _, err := f.WriteAt(buf, df.pos); err != nil {
				return 0, err
			}
		}
		df.pos += int64(size)
		began := time.Now()
		if err := flush(); err != nil {
			return 0, err
		}
		sum += time.Since(began)
	}
	return sum / time.Duration(rounds), nil
}

func (df *dirtyFiles) ways() ([]way, error) {
	none := func() error { return nil }
	list := []way{{onePlain, df.oneByOne, none}, {oneParallel, df.parallel, none}}
	if len(df.files) == 1 {
		flush, stop := df.elsewhere()
		list = append(list, way{oneElsewhere, flush, stop})
	}
	for _, s := range []struct {
		name     string
		strategy fsync.Strategy
	}{{flusherAuto, fsync.Auto}, {"Flusher files", fsync.Files}, {"Flusher whole", fsync.Whole}} {
		root, err := fsync.OS().OpenDir(df.dir)
		if err != nil {
			return nil, err
		}
		f := fsync.NewFlusher(fsync.Options{Root: root, Strategy: s.strategy})
		f.Start()
		list = append(list, way{s.name, df.flusher(f), f.Close})
	}
	return list, nil
}

func (df *dirtyFiles) oneByOne() error {
	for _, f := range df.files {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// elsewhere flushes the files one by one on another goroutine. This is the baseline for the hand-off that a Flusher
// needs so that its callers do not block.
func (df *dirtyFiles) elsewhere() (flush, stop func() error) {
	ask, answer := make(chan struct{}), make(chan error)
	go func() {
		for range ask {
			answer <- df.oneByOne()
		}
	}()
	flush = func() error {
		ask <- struct{}{}
		return <-answer
	}
	stop = func() error {
		close(ask)
		return nil
	}
	return flush, stop
}

// parallel flushes the files with at most 64 concurrent calls.
func (df *dirtyFiles) parallel() error {
	return forEach(len(df.files), 64, func(i int) error { return df.files[i].Sync() })
}

// flusher requests a flush of every file through its own target, as the owner of many logs does, and waits for the
// last mark. The first request starts a round at once; the others share the next.
func (df *dirtyFiles) flusher(f *fsync.Flusher) func() error {
	w := newWaker()
	targets := make([]*fsync.Target, len(df.files))
	for i := range targets {
		targets[i] = f.NewTarget(fileName(df.dir, i), w)
	}
	mark := uint64(0)
	return func() error {
		mark++
		for i, t := range targets {
			t.Dirty(df.files[i])
			t.Request(mark)
		}
		for done := 0; done < len(targets); {
			if t := targets[done]; t.Flushed() >= mark {
				done++
			} else if err := errors.Join(t.Err(), f.Err()); err != nil {
				return err
			} else {
				<-w.woken
			}
		}
		return nil
	}
}

func roundRows(n, size int, ways []way, times [][]float64) []roundRow {
	rows := make([]roundRow, len(ways))
	median := make(map[string]float64)
	for i, w := range ways {
		rows[i] = roundRow{Groups: n, Bytes: size, Strategy: w.name, Time: summarize(times[i])}
		median[w.name] = rows[i].Time.Median
	}
	for i := range rows {
		rows[i].Plain = median[onePlain] / rows[i].Time.Median
		rows[i].Parallel = median[oneParallel] / rows[i].Time.Median
	}
	return rows
}
