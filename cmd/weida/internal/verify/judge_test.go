package verify

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/workload/checker"
	"weida/workload/checker/load"
	"weida/workload/verdict"
)

// script writes the record of a run on two nodes. Each has a flushed queue. The first has a message of each level, and
// the second is in a pool.
type script struct {
	*run
	replicas [2]status.NodeReplica
	stored   []checker.Stored
}

func newScript(t *testing.T) *script {
	path := filepath.Join(t.TempDir(), "record")
	rec, err := createRecord(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(rec.close)
	s := &script{run: newRun(nil, Options{Record: path}, &plan{Format: recordFormat}, rec)}
	levels := []checker.Evidence{checker.Of(wire.Stored(wire.Flushed)), checker.Of(wire.Stored(wire.Written))}
	for i := range s.replicas {
		name := fmt.Sprint("n", i+1)
		q := checker.Queue{Name: "q-" + name, UID: uint64(i + 10)}
		s.plan.Queues = append(s.plan.Queues, queue{q, 0, 1, control.Flushed, name, false, levels, []string{"", "p"}[i]})
		s.replicas[i] = status.NodeReplica{Node: name, Answers: true, Serves: true, Flushed: 5, Opened: 1}
		s.replicas[i].Start = status.Start{ID: "first", Incarnation: 1, Cache: "first"}
	}
	rec.add(note{Plan: s.plan})
	s.poll()
	for i, level := range levels {
		m := load.NewMessage(s.history, s.plan.Queues[0].Queue, producerID, uint64(i+1), SizeMin, level.Evidence)
		m.Record()(client.Result{Outcome: client.OK, Evidence: level.Evidence, Committed: true, Offset: uint64(i), Term: 1})
		s.stored = append(s.stored, checker.Stored{Offset: uint64(i), Term: 1, Message: m.Message})
	}
	s.poll()
	return s
}

func (s *script) poll() {
	s.record.add(note{Poll: &poll{[][]status.NodeReplica{{s.replicas[0]}, {s.replicas[1]}}}})
}

func (s *script) start(node int, afterCrash bool, cache string) {
	s.replicas[node].Start = status.Start{ID: "second", Incarnation: 2, AfterCrash: afterCrash, Cache: cache}
	s.replicas[node].Opened = 5
}

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*script)
		left    int // of the two messages
		verdict verdict.Verdict
		says    string
	}{
		"nothing happens":           {func(*script) {}, 2, verdict.Passed, "No node lost power"},
		"a power cut takes written": {func(s *script) { s.start(0, true, "new") }, 1, verdict.Passed, "1 (allowed)"},
		"a power cut takes flushed": {func(s *script) { s.start(0, true, "new") }, 0, verdict.Failed, "node n1 has returned"},
		"a kill takes written":      {func(s *script) { s.start(0, true, "first") }, 1, verdict.Failed, "1 kill (n1)"},
		"a reboot takes written":    {func(s *script) { s.start(0, false, "new") }, 1, verdict.Failed, "1 restart (n1)"},
		"another node loses power":  {func(s *script) { s.start(1, true, "new") }, 1, verdict.Failed, "not tested on n1"},
		"a node stays away":         {func(s *script) { s.replicas[1].Answers = false }, 2, verdict.Inconclusive, "node n2"},
		"a cut tests flushes":       {func(s *script) { s.start(0, true, "new") }, 2, verdict.Passed, "tested on n2,"},
		"an idle node loses power":  {func(s *script) { s.start(1, true, "new") }, 2, verdict.Passed, "tested on n1 and n2"},
		"a cut comes after the load": {func(s *script) {
			for range 5 {
				s.poll()
			}
			s.start(0, true, "new")
		}, 2, verdict.Passed, "not tested on n1 and n2"},
		"a start is missed": {func(s *script) {
			s.start(0, false, "new")
			s.replicas[0].Start.Incarnation = 3
		}, 1, verdict.Passed, "No power cut is certain"},
		"a purge takes flushed": {func(s *script) {
			s.start(0, false, "first")
			s.record.add(note{Taken: &remark{Queue: "q-n1", Count: 2}})
		}, 0, verdict.Failed, "\n\nfailed: a command, a policy or another consumer has removed 2 messages from q-n1"},
		"a consumer is refused": {func(s *script) {
			s.record.add(note{Refused: &remark{Queue: "q-n1", Text: "too many"}})
		}, 2, verdict.Inconclusive, "q-n1 delivered nothing: too many"},
		"a publish is refused": {func(s *script) {
			m := load.NewMessage(s.history, s.plan.Queues[0].Queue, producerID, 3, SizeMin, wire.Stored(wire.Flushed))
			m.Record()(client.Result{Outcome: client.Refused, Err: &wire.Error{Code: wire.NotAllowed}})
		}, 2, verdict.Passed, fmt.Sprintf("1 message got no confirm; the most frequent cause is %v", wire.NotAllowed)},
		"damage is repaired": {func(s *script) { s.replicas[1].Damaged = 1 }, 2, verdict.Failed, "node n2 has returned"},
		"a log is shorter": {func(s *script) {
			s.start(1, true, "new")
			s.replicas[1].Opened = 4
		}, 2, verdict.Failed, "n2 has returned without data that it had flushed: its log of the pool p ends at entry 4"},
		"a start is forgotten": {func(s *script) {
			s.start(1, false, "new")
			s.replicas[1].Start.Incarnation = 1
		}, 2, verdict.Failed, "node n2 has returned"},
	} {
		s := newScript(t)
		c.fault(s)
		s.poll()
		s.history.Note(&checker.Audit{Queue: s.plan.Queues[0].Queue, Messages: s.stored[:c.left]})
		s.history.Note(&checker.Audit{Queue: s.plan.Queues[1].Queue})
		if err := s.record.sync(); err != nil {
			t.Fatal(err)
		}
		r, err := judge(s.options.Record, nil)
		if err != nil {
			t.Fatal(err)
		}
		if r.Verdict != c.verdict || !strings.Contains(r.Text(), c.says) {
			t.Errorf("%s: want %s and %q, got:\n%s", name, c.verdict, c.says, r.Text())
		}
	}
}

func TestRunWithoutAnAuditProvesNothing(t *testing.T) {
	s := newScript(t)
	if err := s.record.sync(); err != nil {
		t.Fatal(err)
	}
	if r, err := judge(s.options.Record, nil); err != nil || r.Verdict != verdict.Inconclusive || r.final {
		t.Errorf("%+v, %v", r, err)
	}
}
