package broker

import (
	"context"
	"errors"
	"testing"

	"weida/broker/control"
	"weida/broker/internal/amqp"
	"weida/broker/peer"
	"weida/raftstore"
)

// Only a node's own refusal says that it is alive. A call that fails with its link must not lock the queue.
func TestFailedCallSaysNothingOfAnOwner(t *testing.T) {
	for err, want := range map[error]amqp.OwnerState{
		errors.New("timeout: no recent network activity"):         amqp.OwnerUnknown,
		&peer.StreamRefusedError{Reason: "unknown admin request"}: amqp.OwnerConnected,
	} {
		v := &adminView{askNode: func(context.Context, raftstore.NodeID, []byte) ([]byte, error) { return nil, err }}
		if got := v.askOwner(t.Context(), 2, control.Exclusive{}); got != want {
			t.Errorf("after %q the owner's state is %d, want %d", err, got, want)
		}
	}
}
