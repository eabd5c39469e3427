package fsync_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"weida/fsync"
)

func TestWriterStepRunsJobsInOrder(t *testing.T) {
	w := fsync.NewFlusher(fsync.Options{Strategy: fsync.Files}).NewWriter()
	var ran []string
	for _, name := range []string{"a", "b", "c"} {
		w.Add(&fsync.WriteJob{Name: name, Run: func() bool {
			ran = append(ran, name)
			return len(ran) == 1
		}})
	}
	if w.Kick(); len(ran) != 0 {
		t.Fatalf("%v ran before Step", ran)
	}
	if !w.Step() || w.Step() || !slices.Equal(ran, []string{"a", "b", "c", "a"}) {
		t.Fatalf("ran %v", ran)
	}
}

// Jobs that block are passed by the later ones, each time they block, and go on when their call returns.
func TestWriterDetachesBlockedJobs(t *testing.T) {
	w := fsync.NewFlusher(fsync.Options{Strategy: fsync.Files}).NewWriter()
	w.Start()
	release, ended := make(chan struct{}), make(chan string)
	job := func(name string, blocks bool) *fsync.WriteJob {
		return &fsync.WriteJob{Name: name, Run: func() bool {
			if blocks {
				<-release
			}
			ended <- name
			return false
		}}
	}
	jobs := []*fsync.WriteJob{job("blocked", true), job("blocked", true), job("quick", false)}
	for range 3 {
		for _, j := range jobs {
			w.Add(j)
		}
		w.Kick()
		for i, want := range []string{"quick", "blocked", "blocked"} {
			if i > 0 {
				release <- struct{}{}
			}
			if got := <-ended; got != want {
				t.Fatalf("job %d to end is %s", i, got)
			}
		}
	}
}

func TestStalledWriteFailsTheNode(t *testing.T) {
	events := make(chan fsync.Event, 8)
	f := fsync.NewFlusher(fsync.Options{
		Strategy: fsync.Files, SlowAfter: 10 * time.Millisecond, StallAfter: 30 * time.Millisecond,
		Event: func(e fsync.Event) { events <- e },
	})
	w := f.NewWriter()
	w.Add(&fsync.WriteJob{Name: "log", Run: func() bool {
		<-f.Failed()
		return false
	}})
	w.Start()
	if e := <-events; e.Kind != fsync.EventFlushSlow || e.Target != "log" {
		t.Errorf("first event: %+v", e)
	}
	if <-f.Failed(); !errors.Is(f.Err(), fsync.ErrStalled) {
		t.Errorf("the node failed with %v", f.Err())
	}
}
