package setup

import (
	"fmt"
	"math"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/nodefile"
)

// amqpOffset leads from a node's port to that of its AMQP listener, and from the usual 7443 to the usual 5671.
const amqpOffset = 5671 - 7443

// newAMQP is the listener that the flag --amqp asks for.
var newAMQP = status.JoinAMQP{PortOffset: amqpOffset, Declare: "admin"}

// amqpSection returns a node's section amqp, or why the node cannot have that listener.
func amqpSection(n plannedNode, like status.JoinAMQP, hasHTTPS bool) (*nodefile.AMQP, error) {
	const unprivileged = 1024
	switch port := n.address.Port + like.PortOffset; {
	case port < unprivileged || port > math.MaxUint16:
		return nil, fmt.Errorf("%s would have its AMQP listener on the port %d; choose another PORT", n.name, port)
	case !hasHTTPS && !like.Plaintext && !n.address.Loopback():
		return nil, fmt.Errorf("the AMQP listener of %s needs the certificate of the https port", n.name)
	}
	return &nodefile.AMQP{
		Listen: n.address.Bind(like.PortOffset), Declare: like.Declare, Plaintext: like.Plaintext, StopWait: like.StopWait,
		DeliveryCount: like.DeliveryCount, TemporaryQueues: like.TemporaryQueues,
		TemporaryQueuesPerSecond: like.TemporaryQueuesPerSecond, AutoDelete: like.AutoDelete, Priorities: like.Priorities,
		GlobalPrefetch: like.GlobalPrefetch, Handover: like.Handover,
	}, nil
}
