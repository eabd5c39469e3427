package operations

import (
	"context"
	"time"

	"weida/broker/control"
	"weida/internal/admin/status"
)

// amqpAskTimeout limits the wait for a member's list of AMQP connections or consumers.
const amqpAskTimeout = 3 * time.Second

var describeAMQP = nodeFunc("amqp", control.MaintenanceVersion,
	func(o *Node, _ context.Context, q status.AMQPQuery) (status.AMQPAnswer, error) {
		return o.Ports.AMQP.Load().Describe(q), nil
	})

// AMQP implements httpapi.Operations.
func (o *Node) AMQP(ctx context.Context, q status.AMQPQuery) []status.AMQPAnswer {
	ctx, cancel := context.WithTimeout(ctx, amqpAskTimeout)
	defer cancel()
	return askAll(o.Nodes(), func(member *control.Node) status.AMQPAnswer {
		q := q
		q.Node = member.Metadata.Name
		a, err := describeAMQP.on(ctx, o, member.Number(), q)
		if err != nil {
			a.Why = err.Error()
		}
		a.Node = q.Node
		return a
	})
}
