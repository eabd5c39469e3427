//go:build system

package interop

import (
	"context"
	"errors"
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// rabbitPrefetch is the bare client's limit of unacknowledged deliveries, and of unconfirmed messages.
const rabbitPrefetch = 1024

// rabbitQueues is the system of one queue type over AMQP 0-9-1.
type rabbitQueues struct {
	server    *rabbitServer
	queueType string
}

func useRabbitQueues(t *testing.T, queueType string) rabbitQueues {
	t.Helper()
	return rabbitQueues{useRabbitMQ(t), queueType}
}

func (q rabbitQueues) Addr() string           { return q.server.Addr }
func (q rabbitQueues) Key(name string) string { return name }

func (q rabbitQueues) Restart(context.Context) error {
	return errors.Join(q.server.Kill(), q.server.Start())
}

func (q rabbitQueues) Create(_ context.Context, name string) error {
	return q.server.Declare(name, q.queueType)
}

func (q rabbitQueues) Spec(d direction, name string) control.ConnectorSpec {
	spec := control.ConnectorSpec{
		Protocol: "rabbitmq", Address: "amqp://" + q.Addr(), Evidence: "stored:flushed", Loss: "duplicates",
		Policy: map[string]string{"queue": name},
	}
	if d == sink {
		spec.Policy["managementURL"] = q.server.ManagementURL
	}
	switch {
	case d == source && q.queueType == "stream":
		spec.Loss = "none"
	case d == sink && q.queueType != "quorum":
		spec.Evidence, spec.Loss = "stored:written", "duplicates,power-cut"
	}
	return spec
}

// channel runs f on a new connection of the bare client.
func (q rabbitQueues) channel(ctx context.Context, f func(*amqp091.Channel) error) error {
	conn, err := amqp091.Dial("amqp://" + rabbitUser + ":" + rabbitPassword + "@" + q.Addr())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // f has reported what matters
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return errors.Join(f(ch), ch.Close())
}

func (q rabbitQueues) Publish(ctx context.Context, name string, list []message) error {
	return q.channel(ctx, func(ch *amqp091.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		confirms := make([]*amqp091.DeferredConfirmation, len(list))
		for i, m := range list {
			p := amqp091.Publishing{
				Body: m.Body, ContentType: m.ContentType, DeliveryMode: amqp091.Persistent, Headers: amqp091.Table{},
			}
			for name, value := range m.Headers {
				p.Headers[name] = value
			}
			if i >= rabbitPrefetch {
				confirms[i-rabbitPrefetch].Wait()
			}
			var err error
			if confirms[i], err = ch.PublishWithDeferredConfirm("", name, true, false, p); err != nil {
				return err
			}
		}
		for i, confirm := range confirms {
			if !confirm.Wait() {
				return fmt.Errorf("RabbitMQ did not confirm message %d", i)
			}
		}
		return nil
	})
}

func (q rabbitQueues) Consume(ctx context.Context, name string, each func(message) bool) error {
	return q.channel(ctx, func(ch *amqp091.Channel) error {
		args := amqp091.Table{}
		if q.queueType == "stream" {
			args["x-stream-offset"] = "first"
		}
		if err := ch.Qos(rabbitPrefetch, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(name, "", false, false, false, false, args)
		if err != nil {
			return err
		}
		for d := range deliveries {
			m := message{Body: d.Body, Key: d.RoutingKey, ContentType: d.ContentType, Headers: make(map[string]string)}
			for name, value := range d.Headers {
				m.Headers[name] = fmt.Sprint(value)
			}
			if !each(m) {
				return d.Ack(true)
			}
			if d.DeliveryTag%(rabbitPrefetch/8) == 0 {
				if err := d.Ack(true); err != nil {
					return err
				}
			}
		}
		return errors.New("the consumer has ended")
	})
}

func TestRabbitMQClassicSourceUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useRabbitQueues(t, "classic"), source)
}

func TestRabbitMQClassicSinkUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useRabbitQueues(t, "classic"), sink)
}

func TestRabbitMQQuorumSourceUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useRabbitQueues(t, "quorum"), source)
}

func TestRabbitMQQuorumSinkUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useRabbitQueues(t, "quorum"), sink)
}

func TestRabbitMQStreamSourceUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useRabbitQueues(t, "stream"), source)
}

func TestRabbitMQStreamSourceToAnExchangeUnderKills(t *testing.T) {
	tier.Long(t)
	routedUnderKills(t, useRabbitQueues(t, "stream"))
}

func TestRabbitMQStreamSinkUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useRabbitQueues(t, "stream"), sink)
}

func TestRabbitMQMistakes(t *testing.T) {
	tier.Long(t)
	withMistakes(t, useRabbitQueues(t, "quorum"))
}

func TestRabbitMQWithoutControlQuorum(t *testing.T) {
	tier.Long(t)
	withoutControlQuorum(t, useRabbitQueues(t, "quorum"))
}

func TestRabbitMQManual(t *testing.T) {
	tier.Long(t)
	manualManifests(t, useRabbitQueues(t, "quorum"), "RabbitMQ connector", "incoming", "outgoing")
}

func TestRabbitMQRoundTripAndRate(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	for _, queueType := range []string{"classic", "quorum", "stream"} {
		t.Run(queueType, func(t *testing.T) {
			sys := rabbitQueues{server, queueType}
			roundTrip(t, sys)
			rateBesideBareClient(t, sys, source)
			rateBesideBareClient(t, sys, sink)
		})
	}
}
