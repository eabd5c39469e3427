//go:build system

package cluster

import (
	"cmp"
	"fmt"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// recorder checks the events of one queue and counts the test's progress. A fault excuses
// a loss only if the test records it. It is safe for concurrent use.
type recorder struct {
	*checker.Recorder
	t     *testing.T
	queue string
	uid   uint64
	// rewinds means that power cuts may undo what the queue has delivered but not confirmed. See allowRewinds.
	rewinds bool
	// written means that the queue is or was written, so a blackout may undo confirmations and accepts.
	written bool

	// WithChecker guards these fields.
	sequences map[string]uint64 // messages made so far, by producer
	accepted  map[position]bool // an accept was sent
	left      map[position]bool // confirmed, and no accept was sent
	errors    []string          // of producers and consumers
	changed   chan struct{}     // closed and replaced at every event
}

type position struct{ offset, term uint64 }

// record returns a recorder for an existing queue.
func (r *rig) record(queue string) *recorder {
	r.t.Helper()
	l := &recorder{
		t: r.t, queue: queue, sequences: make(map[string]uint64), accepted: make(map[position]bool),
		left: make(map[position]bool), changed: make(chan struct{}),
	}
	var err error
	l.Recorder, err = checker.NewRecorder("", "test", checker.New(checker.Options{LinearMax: -1}), l.observe)
	r.must(err)
	r.within(hang, "queue "+queue+" exists", func() error {
		q, err := r.queue(queue)
		if err == nil {
			l.uid = q.Metadata.UID
		}
		return err
	})
	return l
}

func (l *recorder) id() checker.Queue { return checker.Queue{Name: l.queue, UID: l.uid} }

// allowRewinds tells the checker that the queue has one replica and may lose power at any time. Such a queue delivers
// messages before they are flushed.
func (l *recorder) allowRewinds() {
	l.rewinds = true
	l.changing(1, control.Flushed)()
	l.Fault(checker.PowerCut, "", "n1")
}

// changing records that the queue's spec is about to be set, and returns the function that records the end.
func (l *recorder) changing(replicas int, d control.Durability) (done func()) {
	ref := l.Ref()
	l.Note(&checker.Change{Ref: ref, Name: l.queue, Do: checker.Apply, Replicas: replicas, Durability: string(d)})
	return func() { l.Note(&checker.Changed{Ref: ref, Fate: checker.Done, UID: l.uid}) }
}

func (l *recorder) observe(line *checker.Line) {
	switch e := line.Event.(type) {
	case *checker.Answer:
		if at := (position{e.Offset, e.Term}); e.Committed && !l.accepted[at] {
			l.left[at] = true
		}
	case *checker.Settle:
		l.accepted[position{e.Offset, e.Term}] = true
		delete(l.left, position{e.Offset, e.Term})
	case *checker.Audit:
		if l.written { // the checker has just judged the difference
			clear(l.left)
			for _, m := range e.Messages {
				l.left[position{m.Offset, m.Term}] = true
			}
		}
	}
	l.wake()
}

// wake wakes the callers of await.
func (l *recorder) wake() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// fail records an error, which check reports.
func (l *recorder) fail(format string, args ...any) {
	l.WithChecker(func(*checker.Checker) {
		l.errors = append(l.errors, fmt.Sprintf(format, args...))
		l.wake()
	})
}

// next makes a producer's next message. producer is "" for one without an id.
func (l *recorder) next(producer string, size int, want wire.Want) *load.Message {
	var seq uint64
	if producer != "" {
		l.WithChecker(func(*checker.Checker) {
			l.sequences[producer]++
			seq = l.sequences[producer]
		})
	}
	m := load.NewMessage(l.Recorder, l.id(), producer, seq, size, want)
	m.Stream = cmp.Or(producer, "-")
	return m
}

// tally counts messages by how far they have come.
type tally struct {
	sent, answered, confirmed int
	accepted, settled         int // an accept was sent, and was confirmed
	left                      int // confirmed, and no accept was sent
	redelivered, problems     int
	lost                      int // confirmed, and taken by a fault
}

// watch returns the counts, and a channel that is closed when they may have changed.
func (l *recorder) watch() (t tally, changed <-chan struct{}) {
	l.WithChecker(func(c *checker.Checker) {
		n := c.Counted()
		t = tally{
			sent: n.Published, answered: n.Confirmed + n.Below + n.Refused + n.Unknown, confirmed: n.Written + n.Flushed,
			accepted: len(l.accepted), settled: n.Accepted, left: len(l.left), redelivered: n.Redelivered,
			problems: len(l.errors) + c.Broken(), lost: n.Undone,
		}
		changed = l.changed
	})
	return t, changed
}

func (l *recorder) tally() tally {
	t, _ := l.watch()
	return t
}

// check records an audit and fails the test for every problem so far.
func (l *recorder) check(audit *checker.Audit) tally {
	l.t.Helper()
	l.Note(audit)
	l.report()
	return l.tally()
}

// report fails the test for every error and violation so far.
func (l *recorder) report() {
	l.t.Helper()
	l.WithChecker(func(c *checker.Checker) {
		for _, text := range l.errors[:min(len(l.errors), 10)] {
			l.t.Errorf("queue %s: %s", l.queue, text)
		}
		for _, v := range c.Violations() {
			l.t.Error(v.Text(nil))
		}
	})
}
