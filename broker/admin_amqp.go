package broker

import (
	"context"
	"sync"
	"time"

	"weida/broker/control"
	"weida/internal/admin/status"
)

// amqpAskTimeout limits the wait for a member's list of AMQP connections or consumers.
const amqpAskTimeout = 3 * time.Second

// AMQP implements httpapi.Operations.
func (v *adminView) AMQP(ctx context.Context, q status.AMQPQuery) []status.AMQPAnswer {
	ctx, cancel := context.WithTimeout(ctx, amqpAskTimeout)
	defer cancel()
	members := v.Nodes()
	answers := make([]status.AMQPAnswer, len(members))
	var all sync.WaitGroup
	for i := range members {
		all.Go(func() {
			answers[i] = v.askAMQP(ctx, &members[i], q)
			answers[i].Node = members[i].Metadata.Name
		})
	}
	all.Wait()
	return answers
}

func (v *adminView) askAMQP(ctx context.Context, member *control.Node, q status.AMQPQuery) (a status.AMQPAnswer) {
	q.Node = member.Metadata.Name
	if member.Spec.Fingerprint == v.c.Identity.Fingerprint().String() {
		return v.amqp.Load().Describe(q)
	}
	if v.cluster.Version() < control.MaintenanceVersion {
		a.Why = "the cluster's version is too low for AMQP"
		return a
	}
	reply, err := v.ask(ctx, member.Number(), nodeRequest{Op: "amqp", AMQP: q})
	if err != nil {
		a.Why = err.Error()
		return a
	}
	return reply.AMQP
}
