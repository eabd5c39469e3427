package exchange

import (
	"testing"

	"weida/broker/client"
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

// The registry may not know yet that the node of an exclusive queue has restarted.
func TestExclusiveQueueThatHasEndedIsUnbound(t *testing.T) {
	closing, lost := &wire.Error{Code: wire.QueueClosing}, &wire.Error{Code: wire.LeaderChanged}
	unanswered := client.Result{Outcome: client.Indeterminate, Err: lost}
	if r := afterExclusiveEnd(unanswered, lost); r.Outcome != client.Indeterminate {
		t.Errorf("after another end of the producer, the result is %+v", r)
	}
	r := afterExclusiveEnd(unanswered, closing)
	m := Message{router: &Router{o: Options{Down: func(string) bool { return false }}}}
	if r.Outcome != client.Refused ||
		!m.unbound(&destination{exclusiveTo: "n3"}, &wire.Copy{Answer: wire.TypeRefused, Code: r.Err.Code}) {
		t.Errorf("the result %+v counts", r)
	}
}
