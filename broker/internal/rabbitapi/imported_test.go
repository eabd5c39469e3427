package rabbitapi_test

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/internal/admin/definitions"
)

const importedFile = `{"policies":[{"vhost":"/","name":"p","pattern":"^[qe]","definition":{"max-length":5,
	"overflow":"reject-publish","message-ttl":600000,"dead-letter-exchange":"x","alternate-exchange":"x"}}],
	"queues":[{"vhost":"/","name":"q","durable":true},
		{"vhost":"/","name":"q.own","durable":true,"arguments":{"x-max-length":20}}],
	"exchanges":[{"vhost":"/","name":"e","type":"fanout","durable":true}]}`

// applyImport applies the manifests of importedFile.
func (r rig) applyImport(o definitions.Options) {
	o.Replicas = 1
	set, err := definitions.Convert([]byte(importedFile), o)
	r.Check(err)
	for _, d := range set.Others[control.KindDefinition] {
		r.applyManifest(control.KindDefinition, d.Name, d.Spec)
	}
	for _, q := range set.Queues {
		r.applyManifest(control.KindQueue, q.Name, q.Spec)
	}
	for _, e := range set.Exchanges {
		r.applyManifest(control.KindExchange, e.Name, e.Spec.Own())
	}
}

func TestImportedPolicyCanBeChangedAndDeleted(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(definitions.Options{Declared: true})
		imported := control.DeliveryPolicy{
			MaxLength: 5, RejectPublish: true, TTL: control.Duration(10 * time.Minute), DeadLetterExchange: "x",
		}
		r.unchanged(func() {
			time.Sleep(3 * time.Second)
			r.applyImport(definitions.Options{Declared: true})
		})
		app := r.connect("root", "/")
		app.fill("q.later", 0, nil)
		app.fill("q.own", 0, amqp091.Table{"x-max-length": 20})
		for _, name := range []string{"q", "q.own", "q.later"} {
			r.wantDelivery(name, imported)
		}
		r.do(`PUT operator-policies/%2F/o {"pattern":"","definition":{"max-length":1000}}`)
		r.putPolicy("p", `{"alternate-exchange":"y","dead-letter-exchange":"y","max-length":50}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 50, DeadLetterExchange: "y"})
		r.ask("root", "GET exchanges/%2F/e").has(200, `"policy":"p"`)
		r.do("DELETE policies/%2F/p", "DELETE operator-policies/%2F/o")
		r.wantDelivery("q", control.DeliveryPolicy{})
		r.wantDelivery("q.later", control.DeliveryPolicy{})
		r.wantDelivery("q.own", control.DeliveryPolicy{MaxLength: 20})
		if e := r.Nodes[0].Registry().Exchanges[0]; e.Spec.AlternateExchange != "" {
			t.Errorf("the exchange is %+v", e)
		}

		r.applyImport(definitions.Options{Declared: true, KeepArguments: true})
		r.putPolicy("p", `{"max-length":7}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 7})
		r.wantDelivery("q.own", control.DeliveryPolicy{MaxLength: 20})
	})
}

func TestPolicyThatAnEarlierImportOverrulesIsReported(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(definitions.Options{})
		r.putPolicy("p", `{"alternate-exchange":"y","max-length":50}`)
		r.awaitStatus(`queue \"q\" (max-length), queue \"q.own\" (max-length), exchange \"e\" (alternate-exchange)`)
		r.logged(1, "a policy has no effect")
		if status := r.clusterStatus(); !strings.Contains(status, `"healthy":true`) || strings.Contains(status, "failing") {
			t.Errorf("the status is %s", status)
		}
		r.applyImport(definitions.Options{Declared: true})
		r.putPolicy("p", `{"max-length":50}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 50})
		r.Until("the notice is gone", func() bool { return !strings.Contains(r.clusterStatus(), "hold against") })
	})
}

func TestReturningLengthDropsNoMessage(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyQueue("q", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 2}})
		r.do(`PUT queues/%2F/q {"durable":true}`)
		r.putPolicy("p", `{"max-length":50}`)
		r.connect("root", "/").fill("q", 3, nil)
		r.ask("root", "DELETE policies/%2F/p").has(400, "would delete messages at once")
		r.applyManifest(control.KindQueue, "q", control.QueueSpec{})
		r.do("DELETE policies/%2F/p")
		r.wantDelivery("q", control.DeliveryPolicy{})
	})
}

func TestStatedDefaultWinsOverAPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		app := r.connect("root", "/")
		declare := func(name string, autoDelete bool) {
			stated := amqp091.Table{"x-max-length": 3, "x-overflow": "drop-head", "x-dead-letter-strategy": "at-most-once"}
			_, err := app.ch.QueueDeclare(name, true, autoDelete, false, false, stated)
			r.Check(err)
		}
		declare("q.before", false)
		declare("q.brief", true)
		for range 2 {
			r.putPolicy("p", `{"overflow":"reject-publish"}`)
			declare("q.after", false)
			for _, name := range []string{"q.before", "q.brief", "q.after"} {
				r.wantDelivery(name, control.DeliveryPolicy{MaxLength: 3})
			}
			r.do("DELETE policies/%2F/p")
		}
	})
}

func TestRouteKeepsItsNewSetterAfterAPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.connect("shop", "shop").fill("q", 0, amqp091.Table{"x-dead-letter-exchange": "x"})
		const policy = `PUT policies/shop/p {"pattern":"","definition":{"dead-letter-exchange":"x"}}`
		r.do(policy, "DELETE users/shop")
		heir := r.queueNamed("shop/q").Status.SetBy
		r.do(strings.Replace(policy, `"x"`, `"y"`, 1), "DELETE policies/shop/p")
		if by := r.queueNamed("shop/q").Status.SetBy; by != heir || by == "shop" {
			t.Errorf("the route has passed to %q, and is now set by %q", heir, by)
		}
	})
}
