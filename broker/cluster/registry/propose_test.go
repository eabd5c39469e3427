package registry

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/raftstore"
)

// idleGroup is a group that takes every proposal and does nothing with it.
type idleGroup struct{ raftstore.Group }

// Propose implements raftstore.Group.
func (idleGroup) Propose(*raftstore.Batch) error { return nil }

// formerLeader returns a registry that has stepped down with one change in flight, at entry 70 of term 2.
func formerLeader(t *testing.T) (*Registry, *change) {
	t.Helper()
	r := New(slog.New(slog.DiscardHandler))
	r.AllowChanges()
	r.Attach(idleGroup{})
	r.Role(raftstore.LeaderRole, 2, raftstore.Leader{Replica: 1, Node: 1})
	c := &change{command: control.Command{Mutation: &control.Mutation{
		Verb: control.Apply, Kind: control.KindQueue, Name: "q", Queue: &control.QueueSpec{Replicas: 1}, At: 1,
	}}.Append(nil), answer: make(chan error, 1)}
	r.mu.Lock()
	r.enqueue(c)
	r.mu.Unlock()
	r.Appended(c.tag, 2, 70)
	r.Role(raftstore.Follower, 3, raftstore.Leader{})
	return r, c
}

// After its leader stepped down, a change is decided by what is applied at its index: its own entry commits it, another
// entry refuses it, and a snapshot leaves it indeterminate.
func TestChangeOfAFormerLeader(t *testing.T) {
	moved := raftstore.Marks{Term: 3, Committed: 71, Applied: 71}
	r, c := formerLeader(t)
	r.Apply(2, 70, []raftstore.Item{{Command: c.command}})
	r.Moved(moved)
	if err := <-c.answer; err != nil || c.result.Queue == nil {
		t.Errorf("its own entry: %v, %+v", err, c.result)
	}

	r, c = formerLeader(t)
	r.Apply(3, 70, nil)
	r.Moved(moved)
	if err := <-c.answer; !errors.Is(err, ErrNotLeader) {
		t.Errorf("another leader's entry: %v", err)
	}

	r, c = formerLeader(t)
	if err := r.Restore(raftstore.PlainSnapshot(control.NewState().Snapshot())); err != nil {
		t.Fatal(err)
	}
	r.Moved(moved)
	var unknown *wire.Error
	if err := <-c.answer; !errors.As(err, &unknown) || unknown.Code != wire.MutationIndeterminate {
		t.Errorf("a snapshot: %v", err)
	}
}

// A node that leads again may have changes of an earlier term beyond the end of its log. They must not hold back new
// changes, because only new entries decide them.
func TestOldChangesDoNotBlockNewOnes(t *testing.T) {
	r, old := formerLeader(t)
	for i := range raftstore.Index(InFlightMax) {
		c := &change{command: old.command, answer: make(chan error, 1), tag: 1000 + uint64(i), term: 2, index: 71 + i}
		r.changes.inFlight = append(r.changes.inFlight, c)
	}
	r.Role(raftstore.LeaderRole, 4, raftstore.Leader{Replica: 1, Node: 1})
	c := &change{command: old.command, answer: make(chan error, 1)}
	r.mu.Lock()
	r.enqueue(c)
	r.mu.Unlock()
	if c.tag == 0 {
		t.Fatal("it is not proposed")
	}
	r.Appended(c.tag, 4, 70)
	r.Apply(4, 70, []raftstore.Item{{Command: c.command}})
	r.Moved(raftstore.Marks{Term: 4, Committed: 70, Applied: 70})
	if err := <-old.answer; !errors.Is(err, ErrNotLeader) {
		t.Errorf("the old one: %v", err)
	}
	if err := <-c.answer; err != nil {
		t.Errorf("the new one: %v", err)
	}
}

func TestLateCommitNamesTheLikelyCause(t *testing.T) {
	r, old := formerLeader(t)
	r.Role(raftstore.LeaderRole, 4, raftstore.Leader{Replica: 1, Node: 1})
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	_, err := r.ProposeLocal(ctx, old.command)
	if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.MutationIndeterminate ||
		!strings.Contains(e.Detail, "a majority of its members is unavailable") {
		t.Errorf("got %v", err)
	}
}

// Nothing replaces a control replica that halts while it runs, so its error must tell the operator what to do.
func TestHaltedRegistryGivesAdvice(t *testing.T) {
	for cause, advice := range map[error]string{
		raftstore.ErrForgot: "move groups/1 out of", raftstore.ErrDiverged: "to a safe place",
	} {
		r, _ := formerLeader(t)
		r.Halted(cause)
		if err := r.Err(); !errors.Is(err, cause) || !strings.Contains(err.Error(), advice) {
			t.Errorf("got %v, want the advice %q", err, advice)
		}
	}
}

// Each leader is replaced while it has the change, so there is no pause between the attempts.
func TestProposeEndsWhileLeadersKeepChanging(t *testing.T) {
	for each, want := range map[time.Duration]raftstore.Term{time.Second: 20, time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			r, attempts := New(slog.New(slog.DiscardHandler)), raftstore.Term(0)
			r.AllowChanges()
			elect := func() { r.Role(raftstore.Follower, attempts+1, raftstore.Leader{Replica: 2, Node: 2}) }
			r.Connect(func(context.Context, raftstore.NodeID, []byte) (control.Result, error) {
				if attempts++; attempts > want {
					t.Fatalf("there are more than %d attempts of %v", want, each)
				}
				time.Sleep(each)
				elect()
				return control.Result{}, ErrNotLeader
			}, nil)
			elect()
			_, err := r.Propose(t.Context(), control.Command{Raise: &control.Raise{To: 2}})
			if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.NotCommitted || attempts != want {
				t.Errorf("after %d attempts of %v: %v", attempts, each, err)
			}
		})
	}
}
