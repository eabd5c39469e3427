//go:build full

package rabbitapi_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/control"
)

// applyManifest applies a manifest through the admin API.
func (r rig) applyManifest(kind control.Kind, name string, spec any) *adminclient.Resource {
	r.T.Helper()
	it, err := r.Admin(0).Apply(adminclient.WithConsent(r.Ctx), adminclient.NewManifest(kind, name, spec),
		adminclient.ChangeOptions{})
	r.Check(err)
	return it
}

func (r rig) putPolicy(name, definition string) {
	r.T.Helper()
	r.ask("root", "PUT policies/%2F/"+name+` {"pattern":"^[qe]","definition":`+definition+"}")
	r.ask("root", "GET policies/%2F/"+name).has(200, definition)
}

func (r rig) wantDelivery(name string, want control.DeliveryPolicy) {
	r.T.Helper()
	if got := r.queueNamed(name).Spec.Delivery; got != want {
		r.T.Errorf("%s has %+v, want %+v", name, got, want)
	}
}

func TestPolicyComesWithTheFirstWrite(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyDefaults("*", control.DeliveryPolicy{MaxLength: 5, MaxLengthBytes: 9000, RejectPublish: true})
		r.putPolicy("p", `{"alternate-exchange":"x","dead-letter-exchange":"x","max-length":1000,"overflow":"drop-head"}`)
		app := r.connect("root", "/")
		app.fill("q.app", 0, nil)
		r.Check(app.ch.ExchangeDeclare("e.app", "direct", true, false, false, false, nil))
		r.ask("root", "PUT queues/%2F/q.put").has(201)
		r.ask("root", "PUT exchanges/%2F/e.put").has(201)
		r.applyManifest(control.KindQueue, "q.manifest", control.QueueSpec{})
		r.applyManifest(control.KindExchange, "e.manifest", control.ExchangeSpec{Type: control.ExchangeFanout})
		time.Sleep(3 * time.Second)
		want := control.DeliveryPolicy{MaxLength: 1000, DeadLetterExchange: "x"}
		r.wantDelivery("q.manifest", want)
		want.MaxLengthBytes = 9000
		r.wantDelivery("q.app", want)
		r.wantDelivery("q.put", want)
		for _, q := range r.Nodes[0].Registry().Queues {
			if q.Metadata.Generation != 1 || q.Status.SetBy != "" {
				t.Errorf("%+v is set by %q", q.Metadata, q.Status.SetBy)
			}
		}
		for _, e := range r.Nodes[0].Registry().Exchanges {
			if e.Metadata.Generation != 1 || e.Spec.AlternateExchange != "x" || e.Status.SetBy != "" {
				t.Errorf("an exchange is %+v", e)
			}
		}
	})
}

func TestManifestLiftsNoPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.putPolicy("p", `{"max-length":5}`)
		r.applyManifest(control.KindQueue, "q", control.QueueSpec{})
		exported := r.queueNamed("q").Spec
		exported.Replicas = 0 // as an export of a single node has it
		r.putPolicy("p", `{"max-length":500}`)
		r.ask("root", `POST exchanges/%2F/amq.default/publish {"routing_key":"q","payload":"","properties":{},`+
			`"payload_encoding":"string"}`).has(200)
		for _, spec := range []control.QueueSpec{exported, {}} {
			if it := r.applyManifest(control.KindQueue, "q", spec); it.Changed || len(it.Warnings) > 0 {
				t.Errorf("changed: %t, with the warnings %q", it.Changed, it.Warnings)
			}
		}
		it := r.applyManifest(control.KindQueue, "q", control.QueueSpec{DrainDeadline: control.Duration(time.Hour)})
		if q := adminclient.As[control.Queue](it); !it.Changed || q.Spec.Delivery.MaxLength != 500 {
			t.Errorf("the queue has %+v", q.Spec)
		}
	})
}

func TestValuesOfAnAbsentPolicyStay(t *testing.T) {
	run(t, 1, func(r rig) {
		const definition = `{"alternate-exchange":"x","dead-letter-exchange":"x","max-length":1000}`
		r.putPolicy("p", definition)
		app := r.connect("root", "/")
		app.fill("q", 0, nil)
		r.ask("root", "PUT exchanges/%2F/e").has(201)
		queue, exchange := r.queueNamed("q").Spec, r.Nodes[0].Registry().Exchanges[0].Spec
		r.ask("root", "DELETE policies/%2F/p").has(204)
		restore := func() {
			r.applyManifest(control.KindQueue, "q2", queue)
			r.applyManifest(control.KindExchange, "e2", exchange)
		}
		restore()
		time.Sleep(15 * time.Second)
		r.unchanged(restore)
		r.wantDelivery("q2", queue.Delivery)
		app.fill("q2", 0, nil)
		r.ask("root", "GET policies/%2F").has(200, `"pattern":"^(?:q2$)"`, `"pattern":"^(?:e2$)"`)
		if e := r.Nodes[0].Registry().Exchanges[1]; e.Spec.AlternateExchange != "x" {
			t.Errorf("the exchange is %+v", e)
		}

		r.putPolicy("p", definition)
		r.ask("root", "GET queues/%2F/q2").has(200, `"policy":"p"`)
		r.ask("root", "GET exchanges/%2F/e2").has(200, `"policy":"p"`)
		r.ask("root", "DELETE policies/%2F/p").has(204)
		r.wantDelivery("q2", control.DeliveryPolicy{})

		r.applyManifest(control.KindQueue, "q3", queue)
		r.ask("root", "DELETE policies/%2F/p").has(204)
		r.wantDelivery("q3", control.DeliveryPolicy{})
	})
}

func TestDeletedPolicyLeavesWhatTheQueueStates(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyDefaults("*", control.DeliveryPolicy{MaxLength: 5, DeadLetterExchange: "x"})
		r.connect("root", "/").fill("q", 0, nil)
		r.putPolicy("p", `{"dead-letter-routing-key":"k","max-length":1000}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 1000, DeadLetterExchange: "x"})
		r.ask("root", "DELETE policies/%2F/p").has(204)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 5, DeadLetterExchange: "x"})

		r.applyQueue("q.groups", control.QueueSpec{Delivery: control.DeliveryPolicy{GroupConcurrency: 1}})
		r.putPolicy("p", `{"max-length-bytes":1000,"overflow":"reject-publish-dlx"}`)
		under := r.queueNamed("q.groups").Spec.Limits.Bytes
		r.ask("root", "DELETE policies/%2F/p").has(204)
		if after := r.queueNamed("q.groups").Spec.Limits.Bytes; under != 1000 || after != 0 {
			t.Errorf("limits.bytes is %d under the policy, and %d after it", under, after)
		}
	})
}

func TestQueueWithGroupsTakesAPolicyWithoutItsLengths(t *testing.T) {
	run(t, 1, func(r rig) {
		app, groups := r.connect("root", "/"), amqp091.Table{"x-weida-group-concurrency": 1}
		app.fill("q.before", 0, groups)
		for _, overflow := range []string{"drop-head", "reject-publish-dlx"} {
			r.putPolicy("p", `{"dead-letter-exchange":"x","max-length":5,"overflow":"`+overflow+`"}`)
			app.fill("q."+overflow, 0, groups)
			for _, name := range []string{"q.before", "q." + overflow} {
				if got := r.queueNamed(name).Spec.Delivery; got.DeadLetterExchange != "x" || got.HasMaxLength() {
					t.Errorf("%s has %+v", name, got)
				}
			}
		}
	})
}

func TestQueueWithGroupsTakesLengthsAsLimits(t *testing.T) {
	run(t, 1, func(r rig) {
		app := r.connect("root", "/")
		own := amqp091.Table{"x-weida-group-concurrency": 1, "x-overflow": "reject-publish", "x-max-length": 5}
		app.fill("q.amqp", 0, own)
		r.do(`PUT queues/%2F/q.api {"durable":true,
			"arguments":{"x-weida-group-concurrency":1,"x-overflow":"reject-publish","x-max-length":5}}`)
		r.applyQueue("q.manifest", control.QueueSpec{
			Delivery: control.DeliveryPolicy{GroupConcurrency: 1}, Limits: control.QueueLimits{Messages: 5},
		})
		want := func(declared, ofManifest uint64) {
			t.Helper()
			app.fill("q.amqp", 0, own)
			for name, n := range map[string]uint64{"q.amqp": declared, "q.api": declared, "q.manifest": ofManifest} {
				if got := r.queueNamed(name).Spec; got.Limits.Messages != n || got.Delivery.HasMaxLength() {
					t.Errorf("%s has %+v, want a limit of %d", name, got, n)
				}
			}
		}
		r.putPolicy("p", `{"max-length":3}`)
		want(3, 5)
		r.putPolicy("p", `{"max-length":4,"overflow":"reject-publish"}`)
		want(4, 4)
		r.putPolicy("p", `{"max-length":9}`)
		want(5, 5)
		r.putPolicy("p", `{"max-length":8,"overflow":"reject-publish"}`)
		want(5, 5)
		r.putPolicy("p", `{"max-length":2,"overflow":"reject-publish"}`)
		r.do("DELETE policies/%2F/p")
		want(5, 5)
	})
}

func TestPermissionOfAnotherClientTakesNoPolicyAway(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT policies/%2F/p {"pattern":"jobs","definition":{"dead-letter-exchange":"x","alternate-exchange":"x"}}`)
		declare := func(client, name string) {
			app := r.connect(client, "/")
			app.fill(name, 0, nil)
			r.Check(app.ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
		}
		declare("root", "eu/jobs")
		r.addOwner("eu")
		declare("root", "eu/jobs.later")
		declare("eu", "eu/jobs.own") // it has no right in the host of the policy
		time.Sleep(3 * time.Second)
		for i, want := range []string{"x", "x", ""} {
			registry := r.Nodes[0].Registry()
			q, e := registry.Queues[i], registry.Exchanges[i]
			if q.Spec.Delivery.DeadLetterExchange != want || e.Spec.AlternateExchange != want {
				t.Errorf("%s has %+v and %+v", q.Metadata.Name, q.Spec, e.Spec)
			}
		}
	})
}

func TestDeclareThroughAnOuterHostEvadesNoPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.do("PUT vhosts/shop {}", `PUT operator-policies/shop/cap {"pattern":"","definition":{"max-length":2}}`,
			`PUT policies/shop/p {"pattern":"","definition":{"alternate-exchange":"x"}}`)
		for _, client := range []string{"shop", "root"} {
			app, name := r.connect(client, "/"), "shop/"+client
			for range 2 {
				app.fill(name, 0, amqp091.Table{"x-dead-letter-exchange": "shop/dlx"})
				r.Check(app.ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
			}
			r.wantDelivery(name, control.DeliveryPolicy{MaxLength: 2, DeadLetterExchange: "shop/dlx"})
			r.ask("root", "GET exchanges/shop/"+client).has(200, `"policy":"p"`)
		}
	})
}

func TestExclusiveQueueTakesItsPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT exchanges/%2F/dlx {"type":"fanout"}`, `PUT queues/%2F/dead {"durable":true}`,
			"POST bindings/%2F/e/dlx/q/dead",
			`PUT policies/%2F/p {"pattern":"^amq\\.gen","definition":{"max-length":5,"dead-letter-exchange":"dlx"}}`)
		app := r.connect("root", "/")
		q, err := app.ch.QueueDeclare("", false, true, true, false, nil)
		r.Check(err)
		app.publish(q.Name, 25)
		for _, d := range app.hold(q.Name, 5) {
			r.Check(d.Reject(false))
		}
		r.awaitAnswer("queues/%2F/dead", `"messages":25`)
	})
}

func TestTimeToLiveOfAPolicyActsOnNewMessagesOnly(t *testing.T) {
	run(t, 3, func(r rig) {
		app := r.connect("root", "/")
		app.fill("q", 2, nil)
		time.Sleep(5 * time.Second)
		r.putPolicy("p", `{"message-ttl":60000}`)
		app.fill("q", 1, nil)
		r.putPolicy("p", `{"message-ttl":1000}`)
		app.fill("q", 4, nil)
		r.StopAll()
		r.StartAll()
		time.Sleep(10 * time.Second)
		app = r.connect("root", "/")
		for i := range 4 {
			if _, found, err := app.ch.Get("q", true); err != nil || found != (i < 3) {
				t.Fatalf("get %d has a message: %t, %v", i, found, err)
			}
		}
		r.awaitAnswer("queues/%2F/q", `"messages":0`)
	})
}

func TestLiftedDeliveryLimitReadsBack(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT queues/%2F/q {"durable":true,"arguments":{"x-queue-type":"quorum"}}`)
		r.ask("root", "GET queues/%2F/q").has(200).lacks("delivery_limit")
		r.putPolicy("p", `{"delivery-limit":-1}`)
		r.ask("root", "GET queues/%2F/q").has(200, `"delivery_limit":"unlimited"`)
	})
}

func TestInvalidPolicyInAManifestIsRefused(t *testing.T) {
	run(t, 1, func(r rig) {
		spec := control.DefinitionSpec{
			Type: "policy", VirtualHost: "/", Name: "p", Value: `{"pattern":"","definition":{"max-count":1}}`,
		}
		if got := r.tryManifest(control.KindDefinition, "p", spec); !strings.Contains(got, "max-count") {
			t.Errorf("the manifest gets %s", got)
		}
	})
}

func TestExchangeReadsBackOnlyHowItRoutes(t *testing.T) {
	run(t, 1, func(r rig) {
		app := r.connect("root", "/")
		for kind, key := range map[string]string{"x-delayed-message": "x-delayed-type", "x-consistent-hash": "hash-header"} {
			r.Check(app.ch.ExchangeDeclare(kind, kind, true, false, false, false, amqp091.Table{key: "direct"}))
			put := fmt.Sprintf(`PUT exchanges/%%2F/%s {"type":%[1]q,"durable":true,"arguments":{%q:`, kind, key)
			for range 2 { // without a record, and with one
				r.unchanged(func() { r.ask("root", put+`"topic"}}`).has(400, key) })
				r.ask("root", put+`"direct"}}`).has(204)
			}
		}
	})
}
