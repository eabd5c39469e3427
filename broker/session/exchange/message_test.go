package exchange

import (
	"context"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// The queue's node has applied the deletion, and this node has not.
func TestCopyForAQueueThatWasJustDeleted(t *testing.T) {
	for _, code := range []wire.Code{wire.UnknownQueue, wire.QueueDeleted, wire.QueueClosing} {
		for _, deleted := range []bool{true, false} {
			state := control.NewState()
			change := func(m control.Mutation) {
				m.Kind, m.Name, m.At = control.KindQueue, "q", 1
				if res := state.Apply(state.Version()+1, control.Command{Mutation: &m}); res.Err != nil {
					t.Error(res.Err)
				}
			}
			change(control.Mutation{Verb: control.Create, Queue: new(control.QueueSpec)})
			r := NewRouter(Options{
				Read: func(f func(*control.State)) { f(state) },
				CatchUp: func(context.Context) bool {
					if deleted {
						change(control.Mutation{Verb: control.Delete})
					}
					return true
				},
			})
			answer := make(chan []wire.Copy, 1)
			m := &Message{
				router: r, queues: []*destination{{name: "q", uid: 1}}, results: make([]wire.Copy, 1),
				done: func(copies []wire.Copy) { answer <- copies },
			}
			m.left.Store(1)
			messageCopy{m, 0}.refuse(&wire.Error{Code: code})
			if copies := <-answer; (len(copies) == 0) != deleted {
				t.Errorf("%v, deleted %v: the results are %v", code, deleted, copies)
			}
			r.Close()
		}
	}
}

// The deletion ends the producer before it has answered the copy. This node's registry still has the queue.
func TestCopyThatADeletionLeavesInDoubt(t *testing.T) {
	state := control.NewState()
	create := control.Mutation{
		Verb: control.Create, Kind: control.KindQueue, Name: "q", At: 1, Queue: new(control.QueueSpec),
	}
	if res := state.Apply(1, control.Command{Mutation: &create}); res.Err != nil {
		t.Fatal(res.Err)
	}
	r := NewRouter(Options{Read: func(f func(*control.State)) { f(state) }, Down: func(string) bool { return false }})
	defer r.Close()
	for _, tc := range []struct {
		exclusiveTo       string
		numbered, unbound bool
	}{{"n2", true, true}, {"n2", false, true}, {"", true, true}, {"", false, false}} {
		q, answer := &destination{name: "q", uid: 1, exclusiveTo: tc.exclusiveTo}, make(chan []wire.Copy, 1)
		m := &Message{
			router: r, numbered: tc.numbered, queues: []*destination{q}, results: make([]wire.Copy, 1),
			done: func(copies []wire.Copy) { answer <- copies },
		}
		m.left.Store(1)
		inDoubt := client.Result{Outcome: client.Indeterminate, Err: &wire.Error{Code: wire.ConnectionLost}}
		deleted := func() error { return &wire.Error{Code: wire.QueueDeleted} }
		c := messageCopy{m, 0}
		if q.isExclusive() {
			r.keeper.add(c)
		}
		newTarget(r, r.keyOf(c), c).finish(c, inDoubt, deleted)
		if copies := <-answer; (len(copies) == 0) != tc.unbound {
			t.Errorf("%+v: the results are %v", tc, copies)
		}
	}
}
