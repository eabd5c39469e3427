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

// awaitAnswer waits until a GET has some text.
func (r rig) awaitAnswer(path, part string) {
	r.T.Helper()
	r.Until(path+" has "+part, func() bool { return strings.Contains(r.ask("root", "GET "+path).body, part) })
}

// clusterStatus returns the text of the cluster's status.
func (r rig) clusterStatus() string {
	req := r.request(0, "root", "GET x")
	req.URL.Path = "/v1/cluster"
	req.Header.Set("Authorization", "Bearer "+tokenOf("root"))
	return r.send(req).has(200).body
}

func (r rig) awaitStatus(part string) {
	r.T.Helper()
	r.Until("the status has "+part, func() bool { return strings.Contains(r.clusterStatus(), part) })
}

// storePolicy writes a policy as a manifest does.
func (r rig) storePolicy(value string) {
	spec := control.DefinitionSpec{Type: "policy", VirtualHost: "/", Name: "p", Value: value}
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindDefinition, Name: "p", Definition: &spec})
}

func TestDeadLettersStayInTheirVirtualHost(t *testing.T) {
	run(t, 1, func(r rig) {
		const expiring = `{"durable":true,"arguments":{"x-dead-letter-exchange":"","x-message-ttl":1}}`
		r.ask("root", `PUT policies/%2F/p {"pattern":"^policy","definition":{"dead-letter-exchange":"",`+
			`"message-ttl":1}}`).has(201)
		r.ask("root", `PUT policies/%2F/fixed {"pattern":"^fixed","definition":{"dead-letter-exchange":"bank/e",`+
			`"alternate-exchange":"bank/e","message-ttl":1}}`).has(201)
		r.ask("root", "PUT exchanges/%2F/fixed").has(201)
		r.do("PUT vhosts/bank")
		r.applyQueue("a/first", control.QueueSpec{})
		r.applyManifest(control.KindQueue, "a/b/first", control.QueueSpec{VirtualHost: "a/b"})
		for _, line := range []string{
			`PUT queues/bank/q {"durable":true}`, `PUT exchanges/bank/e {"type":"fanout"}`, "POST bindings/bank/e/e/q/q",
			`PUT queues/a%2Fb/q {"durable":true}`, `PUT queues/a/own%2Fq {"durable":true}`, "PUT queues/a/api " + expiring,
			"PUT queues/%2F/api " + expiring, "PUT queues/%2F/copied " + expiring, "PUT queues/%2F/policy",
			"PUT queues/%2F/fixed",
		} {
			r.ask("root", line).has(201)
		}
		send := func(host, queue, key string, headers amqp091.Table) {
			app := r.connect("root", host)
			r.Check(app.ch.ExchangeDeclare("to."+queue, "fanout", true, false, false, false, nil))
			r.Check(app.ch.QueueBind(queue, "", "to."+queue, false, nil))
			r.Check(app.ch.Publish("to."+queue, key, false, false, amqp091.Publishing{Headers: headers}))
		}
		fixedKey := amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "bank/q"}
		r.connect("root", "/").fill("policy.key", 0, fixedKey)
		r.connect("root", "/").fill("amqp", 0, amqp091.Table{"x-dead-letter-exchange": "", "x-message-ttl": 1})
		for _, queue := range []string{"amqp", "api", "policy", "policy.key", "fixed"} {
			send("/", queue, "bank/q", nil)
			r.awaitAnswer("queues/%2F/"+queue, `"messages_dlx":1`)
		}
		send("/", "copied", "absent", amqp091.Table{"CC": []any{"bank/q"}})
		send("a", "api", "b/q", nil)
		r.awaitAnswer("queues/a/api", `"messages_dlx":1`)
		send("a", "api", "own/q", nil)
		r.awaitAnswer("queues/a/own%2Fq", `"messages":1`)
		time.Sleep(3 * time.Second)
		r.awaitStatus("is not in the virtual host")
		r.ask("root", "GET queues/%2F/copied").has(200, `"messages_dlx":1`)
		r.ask("root", "GET queues/bank/q?columns=messages").is(`{"messages":0}`)
		r.ask("root", "GET queues/a%2Fb/q?columns=messages").is(`{"messages":0}`)
		for _, e := range r.Nodes[0].Registry().Exchanges {
			if e.Spec.AlternateExchange != "" {
				t.Errorf("an exchange is %+v", e)
			}
		}

		r.addOwner("a")
		spec := r.queueNamed("a/api").Spec
		spec.DeclaredArguments = "{}"
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "a/api", Queue: &spec, By: "a"})
		if by := r.queueNamed("a/api").Status.SetBy; by != "a" {
			r.T.Errorf("a route that a client has freed from its host is set by %q", by)
		}
	})
}

func TestPolicyAppliesToItsDeadLetterQueue(t *testing.T) {
	run(t, 1, func(r rig) {
		for _, line := range []string{
			`PUT policies/%2F/p {"pattern":"","definition":{"dead-letter-exchange":"dlx","message-ttl":1000}}`,
			"PUT exchanges/%2F/dlx", `PUT queues/%2F/a {"durable":true}`, `PUT queues/%2F/dead {"durable":true}`,
			`POST bindings/%2F/e/dlx/q/a {"routing_key":"retry"}`, `POST bindings/%2F/e/dlx/q/dead {"routing_key":"a"}`,
		} {
			r.ask("root", line).has(201)
		}
		r.connect("root", "/").fill("a", 2, nil)
		r.awaitStatus("would circle for ever")
		time.Sleep(5 * time.Second)
		r.ask("root", "GET queues/%2F/a").has(200, `"messages":0`).lacks("messages_dlx")
		r.ask("root", "GET queues/%2F/dead").has(200, `"messages_ready":0`, `"messages_dlx":2`)
	})
}

func TestClusterCompletesPolicies(t *testing.T) {
	run(t, 3, func(r rig) {
		r.ask("root", "PUT queues/%2F/q").has(201)
		r.storePolicy(`{"pattern":"","definition":{"max-length":5,"alternate-exchange":"other"}}`)
		r.awaitAnswer("queues/%2F/q", `"policy":"p"`)
		r.awaitAnswer("exchanges/%2F/amq.topic", `"policy":"p"`)

		apply := func(kind control.Kind, spec any) {
			_, err := r.Admin(0).Apply(r.Ctx, adminclient.NewManifest(kind, "m", spec), adminclient.ChangeOptions{})
			r.Check(err)
		}
		for _, ttl := range []control.Duration{0, control.Duration(time.Hour)} {
			applyBoth := func() {
				apply(control.KindQueue, control.QueueSpec{Delivery: control.DeliveryPolicy{TTL: ttl}})
				apply(control.KindExchange, control.ExchangeSpec{Type: control.ExchangeFanout})
			}
			applyBoth()
			r.Until("the queue has its policy", func() bool { return r.queueNamed("m").Spec.Delivery.MaxLength == 5 })
			r.awaitAnswer("exchanges/%2F/m", `"policy":"p"`)
			r.unchanged(applyBoth)
		}

		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindDefinition, Name: "p"})
		r.StopAll()
		r.StartAll()
		r.Until("the values of the policy are gone", func() bool {
			registry := r.Nodes[0].Registry()
			text := fmt.Sprint(registry.Queues, registry.Exchanges)
			return len(registry.Queues) == 2 && !strings.Contains(text, "max-length") && !strings.Contains(text, "other")
		})
	})
}

func TestPolicyDoesNotExpireAQueueThatIsBeingRestored(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyQueue("q", control.QueueSpec{Lifetime: control.LoadingLifetime})
		r.storePolicy(`{"pattern":"","definition":{"expires":60000}}`)
		time.Sleep(3 * time.Second)
		if lifetime := r.queueNamed("q").Spec.Lifetime; lifetime != control.LoadingLifetime {
			r.T.Errorf("the lifetime is %+v", lifetime)
		}
		r.applyQueue("q", control.QueueSpec{})
		r.awaitAnswer("queues/%2F/q", `"policy":"p"`)
	})
}

func TestOldExportBringsBackNoDeletedPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do("PUT queues/%2F/q", `PUT policies/%2F/p {"pattern":"","definition":{"max-length":5}}`)
		exported := r.queueNamed("q").Spec
		r.do("DELETE policies/%2F/p")
		r.applyManifest(control.KindQueue, "q", exported)
		if spec := r.queueNamed("q").Spec; spec.Delivery.MaxLength != 0 || spec.Policies != "" {
			r.T.Errorf("the queue has the spec %+v", spec)
		}
	})
}

func TestDeletedPolicyLeavesTheEarlierRoutes(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do("PUT queues/%2F/dead", "PUT queues/%2F/q.before", "PUT queues/%2F/q.after", "PUT exchanges/%2F/dlx")
		values := control.DefaultValues{Delivery: control.DeliveryPolicy{DeadLetterQueue: "dead"}}
		r.applyManifest(control.KindQueueDefaults, "d", control.QueueDefaultsSpec{Match: "q.defaults", Queue: values})
		r.do("PUT queues/%2F/q.defaults")
		own := r.queueNamed("q.before").Spec
		own.Delivery.DeadLetterExchange = "dlx"
		r.applyManifest(control.KindQueue, "q.before", own)
		r.applyManifest(control.KindExchange, "q.e", control.ExchangeSpec{AlternateExchange: "dlx"})
		r.do(`PUT policies/%2F/p {"pattern":"^q","definition":{"dead-letter-exchange":"dlx","alternate-exchange":"dlx"}}`)
		r.applyManifest(control.KindQueue, "q.after", own)
		r.do("DELETE policies/%2F/p")
		for name, want := range map[string]string{"q.before": "dlx", "q.after": "dlx", "q.defaults": "dead"} {
			if p := r.queueNamed(name).Spec.Delivery; p.DeadLetterExchange+p.DeadLetterQueue != want {
				r.T.Errorf("%s has the policy %+v", name, p)
			}
		}
		r.ask("root", "GET exchanges/%2F/q.e").has(200, `"alternate-exchange":"dlx"`)
	})
}

func TestManifestCannotBendOrBlockAPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do("PUT queues/%2F/q", `PUT policies/%2F/p {"pattern":"","definition":{"dead-letter-exchange":""}}`)
		spec := r.queueNamed("q").Spec
		spec.Delivery.DeadLetterRoutingKey = "secret"
		spec.DeclaredArguments = `{"arguments":{"x-max-length":"abc"}}`
		r.applyManifest(control.KindQueue, "q", spec)
		spec = r.queueNamed("q").Spec
		if spec.PolicyRecord().GivesRoute() {
			r.T.Error("an edited route needs nobody's permissions")
		}
		r.do(`PUT operator-policies/%2F/o {"pattern":"","definition":{"max-length":5}}`)
		if n := r.queueNamed("q").Spec.Delivery.MaxLength; n != 5 {
			r.T.Errorf("the queue has the maximum length %d", n)
		}
	})
}
