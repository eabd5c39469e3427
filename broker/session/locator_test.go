package session

import (
	"context"
	"testing"

	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// laggingQueues learns of its queue by CatchUp, and opens the replica once a client waits for it.
type laggingQueues struct {
	Queues
	q           *engine.Queue
	known, open bool
}

func (l *laggingQueues) Local(string) (*engine.Queue, *wire.Error) {
	switch {
	case !l.known:
		return nil, &wire.Error{Code: wire.UnknownQueue}
	case !l.open:
		return nil, &wire.Error{Code: wire.NotReady}
	}
	return l.q, nil
}

func (l *laggingQueues) CatchUp(context.Context) bool {
	l.known = true
	return true
}

func (l *laggingQueues) Opening(string) <-chan struct{} {
	if l.open = l.known; !l.open {
		return nil
	}
	opened := make(chan struct{})
	close(opened)
	return opened
}

// A client uses a queue right after its creation, through a node whose registry does not have it yet.
func TestLaggingNodeWaitsForItsNewReplica(t *testing.T) {
	queues := &laggingQueues{q: newScriptedGroup(t, 3).q}
	loc := &locator{queues: queues, router: secondNode{unknown: true}}
	if q, refused := loc.replica(t.Context(), "demo", nil); q != queues.q || refused != nil {
		t.Errorf("the node refuses the queue: %v", refused)
	}
}
