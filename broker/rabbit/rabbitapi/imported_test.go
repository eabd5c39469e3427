//go:build full

package rabbitapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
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
	for _, d := range set.Others[control.KindDefinition] {
		r.applyManifest(control.KindDefinition, d.Name, d.Spec)
	}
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

var recording = definitions.Options{Declared: true, Replicas: 1}

// postImported sends importedFile, in which it first replaces some pairs of texts.
func (r rig) postImported(status int, reason string, edits ...string) {
	r.T.Helper()
	r.ask("root", "POST definitions "+strings.NewReplacer(edits...).Replace(importedFile)).has(status, reason)
}

// tryManifest returns the refusal of a manifest as a text.
func (r rig) tryManifest(kind control.Kind, name string, spec any) string {
	_, err := r.Admin(0).Apply(r.Ctx, adminclient.NewManifest(kind, name, spec), adminclient.ChangeOptions{})
	return fmt.Sprint(err)
}

func TestImportedPolicyIsAStoredOne(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT policies/%2F/other {"pattern":"^other","definition":{"max-length":2}}`)
		r.applyImport(recording)
		r.connect("root", "/").fill("q.later", 0, nil)
		time.Sleep(3 * time.Second)
		r.unchanged(func() { r.applyImport(recording) })
		r.ask("root", "GET policies/%2F/p").has(200, `"pattern":"^[qe]"`).lacks("imported")
		for range 2 {
			for _, name := range []string{"q", "q.own", "q.later"} {
				r.wantDelivery(name, importedDelivery)
			}
			r.wantAlternate("x")
			r.postImported(204, "")
		}
		r.ask("root", "DELETE policies/%2F/p").has(204)
		r.wantNoImportedValues()
	})
}

// On RabbitMQ, a policy does not change what an application has to declare.
func TestDeclaresMatchDespiteImportedPolicies(t *testing.T) {
	run(t, 1, func(r rig) {
		for _, o := range []definitions.Options{{}, recording} {
			r.applyImport(o, `"x-max-length":20`, `"x-max-length":20,"x-overflow":"drop-head","x-message-ttl":900000`)
			r.connect("root", "/").fill("q.own", 0,
				amqp091.Table{"x-max-length": 20, "x-overflow": "drop-head", "x-message-ttl": 900000})
		}
	})
}

func TestImportCreatesItsHosts(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording, `{"policies"`,
			`{"vhosts":[{"name":"empty","metadata":{"description":"new","default_queue_type":"quorum"}}],"policies"`)
		r.ask("root", "GET vhosts/empty").has(200, `"description":"new"`)
		r.do(`PUT queues/empty/q {"durable":true}`)
		r.ask("root", "GET queues/empty/q").has(200, `"type":"quorum"`)
	})
}

func TestImportedBindingEndsWithItsDeletion(t *testing.T) {
	run(t, 1, func(r rig) {
		const binding = `"routing_key":"","arguments":{"x-match":"all","a":"1"}}`
		set, err := definitions.Convert([]byte(`{"queues":[{"vhost":"/","name":"q"}],
			"exchanges":[{"vhost":"/","name":"e","type":"headers"}],
			"bindings":[{"vhost":"/","source":"e","destination":"q","destination_type":"queue",`+binding+`]}`), recording)
		r.Check(err)
		r.do("PUT queues/%2F/q", `PUT exchanges/%2F/e {"type":"headers"}`)
		for _, bind := range []func(){
			func() {
				_, err := r.Admin(0).Bind(r.Ctx, "e", set.Exchanges[0].Spec.Bindings, adminclient.BindOptions{})
				r.Check(err)
			},
			func() { // as release 0.7.0 has imported it
				old := control.Binding{Queue: "q", Headers: map[string]string{"a": "1"}, Types: map[string]string{"a": "string"}}
				_, err := r.Admin(0).Bind(r.Ctx, "e", []control.Binding{old}, adminclient.BindOptions{})
				r.Check(err)
			},
			func() {
				r.Check(r.connect("root", "/").ch.QueueBind("q", "", "e", false, amqp091.Table{"x-match": "all", "a": "1"}))
			},
		} {
			bind()
			location := r.ask("root", "POST bindings/%2F/e/e/q/q {"+binding).has(201).header.Get("Location")
			r.do("DELETE bindings/%2F/e/e/q/" + location)
			r.ask("root", "GET bindings/%2F/e/e/q/q").is("[]")
		}
		r.do(`POST bindings/%2F/e/e/q/q {"arguments":{"a":"1"}}`) // this is another binding
		location := r.ask("root", "POST bindings/%2F/e/e/q/q {"+binding).has(201).header.Get("Location")
		r.do("DELETE bindings/%2F/e/e/q/" + location)
		r.ask("root", "GET bindings/%2F/e/e/q/q?columns=arguments").is(`[{"arguments":{"a":"1"}}]`)
	})
}

func TestImportedRightEndsAtItsHost(t *testing.T) {
	run(t, 1, func(r rig) {
		set, err := definitions.Convert([]byte(`{"queues":[{"vhost":"/","name":"shop/own"}],"permissions":[
			{"vhost":"/","user":"u","configure":"","write":"","read":"^(shop.*|bank/.*|post/jobs)$"}]}`), recording)
		r.Check(err)
		for name, want := range map[string]bool{
			"shop.jobs": true, "shop/own": true, "shop-eu/jobs": false, "bank/jobs": false, "post/jobs": false,
		} {
			if consume := set.Clients[0].Spec.Consume; control.Covers(consume, name) != want {
				t.Errorf("%q covers %s: %t", consume, name, !want)
			}
		}
		r.applyManifest(control.KindClient, "u", set.Clients[0].Spec)
		r.connect("root", "shop").fill("own", 0, nil)
		for range 2 {
			for _, c := range r.Nodes[0].Registry().Clients {
				if c.Metadata.Name == "u" && control.Covers(c.Spec.Consume, "shop/own") {
					t.Errorf("%q covers the queue of a later host", c.Spec.Consume)
				}
			}
			r.applyManifest(control.KindClient, "u", set.Clients[0].Spec)
		}
	})
}

func TestImportedArgumentsCanWinOverStoredPolicies(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(definitions.Options{Declared: true, KeepArguments: true})
		r.postImported(204, "")
		r.putPolicy("p", `{"max-length":7}`)
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 7})
		r.wantDelivery("q.own", control.DeliveryPolicy{MaxLength: 20})
	})
}

func TestOnlyAnAdminMovesARouteToAnotherHost(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.do(`PUT policies/shop/p {"pattern":"","definition":{"dead-letter-exchange":"x","alternate-exchange":"x"}}`,
			"PUT queues/shop/q")
		spec := r.queueNamed("shop/q").Spec
		r.do("DELETE policies/shop/p")
		r.applyManifest(control.KindQueue, "shop/absent", spec)
		spec = r.queueNamed("shop/absent").Spec
		spec.VirtualHost = "/"
		put := func(path string, m *adminclient.Manifest, reason string) {
			metadata := control.Metadata{Name: m.Name}
			body, err := json.Marshal(map[string]any{"kind": m.Kind, "metadata": metadata, "spec": m.Spec})
			r.Check(err)
			req := r.request(0, "shop", "PUT x "+string(body))
			req.URL.Path = "/v1/" + path + "/" + m.Name
			req.URL.RawPath = "/v1/" + path + "/" + url.PathEscape(m.Name)
			req.Header = http.Header{
				"Authorization": {"Bearer " + tokenOf("shop")}, "X-Weida": {"1"}, "Content-Type": {"application/json"},
			}
			r.send(req).has(403, reason)
		}
		put("queues", adminclient.NewManifest(control.KindQueue, "shop/absent", spec), "spec.policies")
		put("exchanges", adminclient.NewManifest(control.KindExchange, "shop/e", control.ExchangeSpec{
			Type: control.ExchangeFanout, AlternateExchange: "shop/x",
			DeclaredArguments: `{"alternate-exchange":"x","imported":"p"}`,
		}), "record of a policy")

		// This client may change two resources, and declare nothing else in their host.
		r.do(`PUT policies/%2F/p {"pattern":"","definition":{"dead-letter-exchange":"x","alternate-exchange":"x"}}`)
		r.applyManifest(control.KindQueue, "lone/q", control.QueueSpec{})
		r.applyManifest(control.KindExchange, "lone/e", control.ExchangeSpec{Type: control.ExchangeFanout})
		it, err := r.Admin(0).Get(r.Ctx, control.KindClient, "shop")
		r.Check(err)
		client := adminclient.As[control.Client](it).Spec
		client.Admin = []string{"lone/q"}
		client.Exchanges.Admin = []string{"lone/e"}
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "shop", Client: &client})
		put("queues", adminclient.NewManifest(control.KindQueue, "lone/q", control.QueueSpec{VirtualHost: "/"}), "moves")
		put("exchanges", adminclient.NewManifest(control.KindExchange, "lone/e",
			control.ExchangeSpec{Type: control.ExchangeFanout, VirtualHost: "/"}), "moves")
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
