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

	"weida/broker/control"
	"weida/internal/admin/adminclient"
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

var recording = definitions.Options{Declared: true}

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

func TestImportedPoliciesChangeOnlyTogether(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording)
		r.connect("root", "/").fill("q.later", 0, nil)
		time.Sleep(3 * time.Second)
		r.unchanged(func() {
			r.applyImport(recording)
			const policy = ` {"pattern":"","definition":{"max-length":2}}`
			for _, request := range []string{
				"PUT policies/%2F/p" + policy, "PUT policies/%2F/other" + policy, "PUT operator-policies/%2F/o" + policy,
				"DELETE policies/%2F/p", "DELETE operator-policies/%2F/o",
			} {
				r.ask("root", request).has(400, "/api/definitions")
			}
			spec := control.DefinitionSpec{Type: "policy", VirtualHost: "/", Name: "p", Value: policy[1:]}
			if got := r.tryManifest(control.KindDefinition, "p", spec); !strings.Contains(got, "/api/definitions") {
				t.Errorf("the manifest of a policy gets %s", got)
			}
			r.postImported(400, `lacks the policy \"p\"`, `"p"`, `"renamed"`)
			r.postImported(400, "same priority", `"policies":[`, `"policies":[{"vhost":"/","name":"a",`+policy[2:]+",")
		})
		r.do(`PUT vhosts/other`, `PUT policies/other/p {"pattern":"","definition":{"max-length":2}}`)
		r.postImported(204, "")
		for _, name := range []string{"q", "q.own", "q.later"} {
			r.wantDelivery(name, importedDelivery)
		}
		r.wantAlternate("x")
		r.ask("root", "GET exchanges/%2F/e").has(200, `"policy":"p"`)
		r.unchanged(func() { r.postImported(204, "") })
		r.ask("root", "DELETE policies/%2F/p").has(204)
		r.wantNoImportedValues()
	})
}

func TestImportedDefaultsAloneCount(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording, `"^[qe]"`, `"^later"`)
		r.connect("root", "/").fill("later", 0, nil)
		r.ask("root", "DELETE policies/%2F/p").has(400, "/api/definitions")
		imported := r.Nodes[0].Registry().QueueDefaults[0].Spec
		edited := imported
		edited.Queue.Delivery.MaxAttempts = 3
		r.applyManifest(control.KindQueueDefaults, "p", edited)
		r.unchanged(func() { r.postImported(400, `\"p\" have been edited`) })
		r.applyManifest(control.KindQueueDefaults, "p", imported)
		r.applyDefaults("*", control.DeliveryPolicy{MaxLength: 1})
		r.postImported(400, "would lose its dead-letter route")
		r.postImported(204, "", `"policies":[`,
			`"policies":[{"vhost":"/","name":"l","pattern":"^later","definition":{"dead-letter-exchange":"y"}},`)
		r.wantDelivery("later", control.DeliveryPolicy{DeadLetterExchange: "y"})
		r.do("DELETE policies/%2F/l")
		r.wantDelivery("later", control.DeliveryPolicy{})
		if registry := r.Nodes[0].Registry(); len(registry.QueueDefaults) != 1 || len(registry.Definitions) != 1 {
			t.Errorf("these are left: %+v, %+v", registry.QueueDefaults, registry.Definitions)
		}
	})
}

func TestInterruptedPoliciesHaveNoEffect(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording)
		app := r.connect("root", "/")
		app.fill("q.later", 3, nil)
		for _, spec := range []control.DefinitionSpec{
			{Type: definitions.PendingType, VirtualHost: "/", Name: "all", Value: "{}"},
			{Type: "policy", VirtualHost: "/", Name: "low", Value: `{"pattern":"","definition":{"max-length":1}}`},
		} {
			r.applyManifest(control.KindDefinition, definitions.RecordName(spec), spec)
		}
		time.Sleep(3 * time.Second)
		app.fill("q.new", 0, nil)
		for _, name := range []string{"q", "q.later", "q.new"} {
			r.wantDelivery(name, importedDelivery)
		}
		r.ask("root", "DELETE policies/%2F/low").has(400, "/api/definitions")
		r.awaitStatus("POST the definitions again")
		r.postImported(204, "")
		r.Until("the notice is gone", func() bool { return !strings.Contains(r.clusterStatus(), "ImportedPolicies") })
		r.wantDelivery("q.later", importedDelivery)
		r.ask("root", "DELETE policies/%2F/p").has(204)
		r.wantNoImportedValues()
	})
}

func TestImportIsRefusedBesideStoredPolicies(t *testing.T) {
	run(t, 1, func(r rig) {
		r.putPolicy("stored", `{"max-length":50}`)
		set, err := definitions.Convert([]byte(importedFile), definitions.Options{Declared: true, Replicas: 1})
		r.Check(err)
		mark := set.Others[control.KindDefinition][0]
		r.applyManifest(control.KindDefinition, mark.Name, mark.Spec)
		r.unchanged(func() {
			for _, got := range []string{
				r.tryManifest(control.KindQueueDefaults, "p", set.QueueDefaults[0].Spec),
				r.tryManifest(control.KindQueue, "q", set.Queues[0].Spec),
				r.tryManifest(control.KindExchange, "e", set.Exchanges[0].Spec.Own()),
			} {
				if !strings.Contains(got, "has stored policies") {
					t.Errorf("a manifest gets %s", got)
				}
			}
		})
		r.applyManifest(control.KindQueueDefaults, "p", control.QueueDefaultsSpec{
			Match: "own", Queue: control.DefaultValues{Delivery: control.DeliveryPolicy{MaxLength: 9}},
		})
		r.ask("root", "DELETE operator-policies/%2F/o").has(404)
		r.applyImport(definitions.Options{Declared: true, StoredPolicies: []string{"/"}})
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 50})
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
		}), "imported policy")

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
		r.do("DELETE policies/%2F/p")
		r.applyImport(recording)
		r.postImported(204, "")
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
