package exchange

import (
	"testing"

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
