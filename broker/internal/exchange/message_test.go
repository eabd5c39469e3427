package exchange

import (
	"context"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
)

// The router has no Dial, so any attempt to reach the queue would panic.
func TestCopyForALostSubscriberDoesNotWait(t *testing.T) {
	r := NewRouter(Options{Down: func(node string) bool { return node == "silent" }})
	defer r.Close()
	m := &Message{router: r, queues: []*destination{{name: "subscriber", uid: 7, exclusiveTo: "silent"}}}
	answered := false
	m.Send(nil, func(copies []wire.Copy) { answered = len(copies) == 0 })
	if !answered {
		t.Error("the message waits for the queue, or has a copy")
	}
}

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
