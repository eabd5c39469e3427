package listeners

import (
	"errors"
	"testing"

	"weida/broker/endpoint/peer"
	"weida/broker/rabbit/amqp"
)

// Only a node's own refusal says that it is alive. A call that fails with its link must not lock the queue.
func TestFailedCallSaysNothingOfAnOwner(t *testing.T) {
	for err, want := range map[error]amqp.OwnerState{
		errors.New("timeout: no recent network activity"):         amqp.OwnerUnknown,
		&peer.StreamRefusedError{Reason: "unknown admin request"}: amqp.OwnerConnected,
	} {
		if got := ownerStateOf(amqp.OwnerGone, err); got != want {
			t.Errorf("after %q the owner's state is %d, want %d", err, got, want)
		}
	}
}
