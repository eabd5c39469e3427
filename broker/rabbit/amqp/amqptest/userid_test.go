//go:build full

package amqptest

import (
	"errors"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
)

func TestUserIDIsCheckedOnEveryWayIn(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		r.MakeQueue("dead", control.QueueSpec{Replicas: 3})
		r.MakeQueue("pay", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{DeadLetterQueue: "dead"}})
		r.MakeExchange("in", control.ExchangeFanout, control.Binding{Queue: "pay"})
		key := r.Identity("till")
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "till", Client: &control.ClientSpec{
			Fingerprint: key.Fingerprint().String(), Role: string(endpoint.RoleAdmin),
		}})
		till, err := client.Dial(r.Ctx, client.Options{
			Addrs: []string{r.Nodes[1].Addr().String()}, Identity: key, Trust: r.Trust,
		})
		r.Check(err)
		defer till.Close()
		direct, err := till.Producer(r.Ctx, "pay", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		r.Check(err)
		routed, err := till.ExchangeProducer(r.Ctx, "in", client.ProducerOptions{})
		r.Check(err)
		send := func(p *client.Producer, key, value string) (res client.Result) {
			m := client.Message{Headers: wire.Headers{{Key: key, Value: value}}}
			r.Check(errors.Join(p.Send(r.Ctx, m, func(got client.Result) { res = got }), p.Flush(r.Ctx)))
			return res
		}
		stored := frame.Properties{UserID: "treasurer"}
		forged := map[string]string{"amqp-user-id": "treasurer", wire.HeaderAMQPProperties: string(stored.Append(nil))}
		for _, p := range []*client.Producer{direct, routed} {
			for key, value := range forged {
				if res := send(p, key, value); res.Outcome != client.Refused || !strings.Contains(res.Err.Detail, "user-id") {
					t.Errorf("a forged %s gives %+v", key, res)
				}
			}
			if res := send(p, "amqp-user-id", "till"); res.Outcome != client.OK {
				t.Errorf("the caller's name gives %+v", res)
			}
		}

		ch := r.publisher(r.connect(0))
		for _, queue := range []string{"pay", "dead"} {
			deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
			r.Check(err)
			for range 2 {
				d := receive(r, deliveries)
				if d.UserId != "till" {
					t.Errorf("%s delivers the user-id %q", queue, d.UserId)
				}
				r.Check(d.Reject(false))
			}
		}
		ch.store("", "pay", amqp091.Publishing{UserId: "guest"})
	})
}
