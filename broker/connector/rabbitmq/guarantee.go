package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// The queue types, as the management API names them.
const (
	typeClassic = "classic"
	typeQuorum  = "quorum"
	typeStream  = "stream"
)

const askManagement = "set policy.managementURL to let the connector find out"

func sinkGuarantee(e wire.Evidence, basis string) driver.Guarantee {
	return driver.Guarantee{Evidence: e, Losses: []string{driver.LossDuplicates}, Basis: basis}
}

func sourceGuarantee(kind string) driver.Guarantee {
	g := driver.Guarantee{Losses: []string{driver.LossDuplicates}}
	switch kind {
	case typeStream:
		return driver.Guarantee{Basis: "The queue is a stream, whose offsets identify its messages."}
	case typeQuorum:
		g.Basis = "A quorum queue delivers unacknowledged messages again, and drops one that exceeds its delivery-limit."
	case typeClassic:
		g.Basis = "A classic queue delivers unacknowledged messages again."
	default:
		g.Basis = "The queue's type is unknown; it may deliver unacknowledged messages again."
	}
	return g
}

// checkExists fails if the queue or exchange does not exist. It creates nothing.
func (r *remote) checkExists(ctx context.Context, c *connection) error {
	return c.withChannel(ctx, func(ch *amqp.Channel) (err error) {
		if r.exchange != "" {
			err = ch.ExchangeDeclarePassive(r.exchange, amqp.ExchangeDirect, false, false, false, false, nil)
		} else {
			_, err = ch.QueueDeclarePassive(r.queue, false, false, false, false, nil)
		}
		if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.AccessRefused {
			return nil // the user may still be allowed to publish or consume
		}
		return err
	})
}

// askType returns the queue's type, or "". AMQP has no such request, so askType asks for a consumer that every type
// refuses in its own words: a stream for the missing prefetch limit, the others for the offset. That needs the read
// permission and takes no message. weida has the same words only for a stream.
func askType(ctx context.Context, c *connection, queue string) (kind string, err error) {
	if !c.isRabbitMQ() && !c.isWeida() {
		return "", nil
	}
	err = c.withChannel(ctx, func(ch *amqp.Channel) error {
		if err := ch.Qos(0, 0, false); err != nil { // the server may have a default limit
			return err
		}
		_, err := ch.Consume(queue, "weida", false, false, false, false, amqp.Table{offsetName: "next"})
		if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.PreconditionFailed {
			kind = typeFromRefusal(e.Reason)
			return nil
		}
		return err
	})
	return kind, err
}

func typeFromRefusal(reason string) string {
	switch {
	case strings.HasPrefix(reason, "PRECONDITION_FAILED - consumer prefetch count is not set"):
		return typeStream
	case strings.HasSuffix(reason, "of queue type rabbit_quorum_queue"):
		return typeQuorum
	case strings.HasSuffix(reason, "of queue type rabbit_classic_queue"):
		return typeClassic
	}
	return "" // RabbitMQ cuts a long reason short
}

// inspector finds out what a confirm certifies for a sink's destination.
type inspector struct {
	remote  *remote
	conn    *connection
	api     *management // nil without policy.managementURL
	claimed wire.Evidence

	asked  bool
	byType driver.Guarantee // from askType; Basis lacks its end
}

func newInspector(r *remote, c *connection, o driver.Options) *inspector {
	i := &inspector{remote: r, conn: c, claimed: o.Evidence}
	if r.management != "" {
		i.api = newManagement(r, o.Credentials)
	}
	return i
}

func (i *inspector) close() {
	if i.api != nil {
		i.api.client.CloseIdleConnections()
	}
}

func (i *inspector) inspect(ctx context.Context) (driver.Guarantee, error) {
	if err := i.remote.checkExists(ctx, i.conn); err != nil {
		return driver.Guarantee{}, err
	}
	remedy := askManagement
	if i.api != nil {
		g, err := i.api.guarantee(ctx)
		if err == nil {
			return g, nil
		}
		remedy = fmt.Sprintf("correct policy.managementURL to let the connector find out (%v)", err)
	}
	// RabbitMQ logs each askType as an error, so it is repeated only if the spec relies on the answer.
	if !i.asked || i.claimed != wire.Accepted() {
		g, err := i.overAMQP(ctx)
		if err != nil {
			return driver.Guarantee{}, err
		}
		i.asked, i.byType = true, g
	}
	return sinkGuarantee(i.byType.Evidence, i.byType.Basis+"; "+remedy+"."), nil
}

func (i *inspector) overAMQP(ctx context.Context) (driver.Guarantee, error) {
	if i.remote.exchange != "" {
		return sinkGuarantee(wire.Accepted(), "The queues of the exchange are unknown"), nil
	}
	unknown := sinkGuarantee(wire.Accepted(), "The queue's type is unknown")
	if !i.conn.isRabbitMQ() { // elsewhere the type does not say what a confirm certifies
		return unknown, nil
	}
	kind, err := askType(ctx, i.conn, i.remote.queue)
	if e, ok := errors.AsType[*driver.Error](err); ok && e.Reason == driver.PermissionMissing {
		return sinkGuarantee(wire.Accepted(), "The queue's type is unknown, because the user may not read the queue"), nil
	}
	switch kind {
	case typeQuorum:
		const basis = "A quorum queue confirms after a flush, but its members are unknown"
		return sinkGuarantee(wire.Stored(wire.Flushed), basis), nil
	case typeStream:
		return sinkGuarantee(wire.Stored(wire.Written), "A stream confirms without a flush, and its members are unknown"), nil
	case typeClassic:
		return sinkGuarantee(wire.Accepted(), "The queue is a classic queue that may not be durable"), nil
	}
	return unknown, err
}

// confirms returns what the queue's confirm certifies, and a description of the queue.
func (q *queueInfo) confirms() (wire.Evidence, string) {
	var e wire.Evidence
	var text string
	switch {
	case q.Type == typeQuorum:
		e = majority(len(q.Members), wire.Flushed)
		text = "a quorum queue with " + q.members() + ", which confirms a flushed majority"
	case q.Type == typeStream:
		e = majority(len(q.Members), wire.Written)
		text = "a stream with " + q.members() + ", which confirms a majority without a flush"
	case q.Type != typeClassic:
		e, text = wire.Accepted(), "of an unknown type"
	case !q.Durable || q.Exclusive || q.AutoDelete:
		e, text = wire.Accepted(), "a classic queue that is transient, exclusive or auto-delete"
	default:
		e, text = wire.Stored(wire.Written), "a durable classic queue, which confirms without a flush"
	}
	if limits := q.limits(); len(limits) > 0 {
		text += "; it drops confirmed messages by " + strings.Join(limits, ", ")
	}
	return e, text
}

func (q *queueInfo) members() string {
	switch len(q.Members) {
	case 0:
		return "unknown members"
	case 1:
		return "1 member"
	}
	return fmt.Sprintf("%d members", len(q.Members))
}

func majority(members int, p wire.Persistence) wire.Evidence {
	if members < 2 {
		return wire.Stored(p)
	}
	return wire.Replicated(uint32(min(members/2+1, wire.ReplicasMax)), p)
}

// limits returns the queue's settings that remove messages which nobody has consumed.
func (q *queueInfo) limits() (names []string) {
	rejects := true // only if no setting says otherwise, because their precedence depends on the queue's type
	overflows := []string{string(q.Arguments["x-overflow"]), string(q.Policy["overflow"])}
	for _, overflow := range overflows {
		rejects = rejects && (overflow == "" || strings.HasPrefix(overflow, `"reject-publish`))
	}
	rejects = rejects && strings.Join(overflows, "") != "" && q.Type != typeStream
	for _, name := range []string{"max-length", "max-length-bytes", "max-age", "message-ttl", "expires"} {
		set := q.Arguments["x-"+name] != nil || q.Policy[name] != nil
		if set && (!rejects || !strings.HasPrefix(name, "max-length")) {
			names = append(names, name)
		}
	}
	return names
}

// weaker returns the most that both a and b certify.
func weaker(a, b wire.Evidence) wire.Evidence {
	switch {
	case a.Covers(b):
		return b
	case b.Covers(a):
		return a
	case min(a.Replicas, b.Replicas) == 1:
		return wire.Stored(wire.Written)
	}
	return wire.Replicated(min(a.Replicas, b.Replicas), wire.Written)
}
