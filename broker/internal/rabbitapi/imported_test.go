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

var importedDelivery = control.DeliveryPolicy{
	MaxLength: 5, RejectPublish: true, TTL: control.Duration(10 * time.Minute), DeadLetterExchange: "x",
}

// applyImport applies the manifests of importedFile, in which it first replaces some pairs of texts.
func (r rig) applyImport(o definitions.Options, edits ...string) (warnings []string) {
	o.Replicas = 1
	set, err := definitions.Convert([]byte(strings.NewReplacer(edits...).Replace(importedFile)), o)
	r.Check(err)
	for _, d := range set.QueueDefaults {
		r.applyManifest(control.KindQueueDefaults, d.Name, d.Spec)
	}
	for _, q := range set.Queues {
		warnings = append(warnings, r.applyManifest(control.KindQueue, q.Name, q.Spec).Warnings...)
	}
	for _, e := range set.Exchanges {
		r.applyManifest(control.KindExchange, e.Name, e.Spec.Own())
	}
	return warnings
}

func (r rig) wantAlternate(want string) {
	r.T.Helper()
	if e := r.Nodes[0].Registry().Exchanges[0]; e.Spec.AlternateExchange != want {
		r.T.Errorf("the exchange is %+v, want the alternate exchange %q", e, want)
	}
}

// wantNoImportedValues also declares a new queue.
func (r rig) wantNoImportedValues() {
	r.T.Helper()
	time.Sleep(3 * time.Second)
	r.connect("root", "/").fill("q.last", 0, nil)
	for _, name := range []string{"q", "q.later", "q.last"} {
		r.wantDelivery(name, control.DeliveryPolicy{})
	}
	r.wantDelivery("q.own", control.DeliveryPolicy{MaxLength: 20})
	r.wantAlternate("")
	r.ask("root", "DELETE policies/%2F/p").has(404)
}

var recording = definitions.Options{Declared: true}

func TestImportedPolicyCanBeReplaced(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording)
		r.unchanged(func() {
			time.Sleep(3 * time.Second)
			r.applyImport(recording)
		})
		app := r.connect("root", "/")
		app.fill("q.later", 0, nil)
		app.fill("q.own", 0, amqp091.Table{"x-max-length": 20})
		r.do(`PUT operator-policies/%2F/o {"pattern":"","definition":{"max-length":1000}}`,
			`PUT policies/%2F/low {"pattern":"own","priority":-1,"definition":{"expires":9000,"max-length":2}}`)
		r.wantDelivery("q", importedDelivery)
		r.wantDelivery("q.own", importedDelivery)
		r.putPolicy("p", `{"alternate-exchange":"y","dead-letter-exchange":"y","max-length":50}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 50, DeadLetterExchange: "y"})
		r.wantDelivery("q.later", control.DeliveryPolicy{MaxLength: 50, DeadLetterExchange: "y"})
		r.wantAlternate("y")
		r.do("DELETE policies/%2F/low", "DELETE policies/%2F/p", "DELETE operator-policies/%2F/o")
		r.wantNoImportedValues()

		r.applyImport(definitions.Options{Declared: true, KeepArguments: true})
		r.putPolicy("p", `{"max-length":7}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 7})
		r.wantDelivery("q.own", control.DeliveryPolicy{MaxLength: 20})
	})
}

func TestImportedPolicyCanBeDeleted(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording)
		r.connect("root", "/").fill("q.later", 0, nil)
		r.wantDelivery("q.later", importedDelivery)
		r.ask("root", "DELETE operator-policies/%2F/p").has(404)
		r.ask("root", "DELETE policies/%2F/p").has(204)
		r.wantNoImportedValues()
	})
}

func TestImportedOperatorPolicyEndsAlone(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording, `"queues":`, `"parameters":[{"vhost":"/","component":"operator_policy","name":"o",
			"value":{"pattern":"^q","definition":{"max-length":3}}}],"queues":`)
		r.putPolicy("p", `{"max-length":50}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 3})
		r.logged(1, "imported defaults keep the former values")
		r.awaitStatus("have the name of a policy")
		r.ask("root", "DELETE operator-policies/%2F/o").has(204)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 50})
	})
}

func TestReplacedImportedValueDoesNotReturn(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording)
		edited := r.queueNamed("q").Spec
		edited.Delivery.MaxLength = 500
		r.applyManifest(control.KindQueue, "q", edited)
		r.do(`PUT operator-policies/%2F/o {"pattern":"","definition":{"max-length":1000}}`,
			"DELETE operator-policies/%2F/o")
		r.wantDelivery("q", edited.Delivery)

		r.putPolicy("renamed", `{"max-length":50}`)
		r.do("DELETE policies/%2F/renamed")
		r.wantDelivery("q.own", control.DeliveryPolicy{MaxLength: 20})
	})
}

func TestNewImportChangesOnlyTheQueuesOfItsFile(t *testing.T) {
	run(t, 1, func(r rig) {
		r.connect("root", "/").fill("q.other", 0, nil)
		r.applyImport(recording)
		if warnings := r.applyImport(recording, `"p"`, `"renamed"`, `"max-length":5`, `"max-length":50`,
			`"^[qe]"`, `"^q$"`); strings.Contains(strings.Join(warnings, ""), "x-max-length=5") {
			t.Errorf("the warnings are %q", warnings)
		}
		raised := importedDelivery
		raised.MaxLength = 50
		time.Sleep(3 * time.Second)
		r.wantDelivery("q", raised)
		r.wantDelivery("q.own", control.DeliveryPolicy{MaxLength: 20})
		r.wantDelivery("q.other", control.DeliveryPolicy{})
		r.wantAlternate("")
	})
}

func TestPolicyThatAnEarlierImportOverrulesIsReported(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(definitions.Options{})
		r.putPolicy("p", `{"alternate-exchange":"y","max-length":50}`)
		r.awaitStatus(`queue \"q\" (max-length), queue \"q.own\" (max-length), exchange \"e\" (alternate-exchange)`)
		r.logged(1, "a policy has no effect.*hold against")
		if status := r.clusterStatus(); !strings.Contains(status, `"healthy":true`) || strings.Contains(status, "failing") {
			t.Errorf("the status is %s", status)
		}
		r.applyImport(recording)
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
