//go:build full

package rabbitapi_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/control"
)

func (r rig) queueNamed(name string) control.Queue {
	r.T.Helper()
	for _, q := range r.Nodes[0].Registry().Queues {
		if q.Metadata.Name == name && q.Metadata.DeletionTimestamp == 0 {
			return q
		}
	}
	r.T.Fatalf("there is no queue %s", name)
	return control.Queue{}
}

// versions returns a text that changes with any queue, exchange, binding or definition.
func (r rig) versions() string {
	var text strings.Builder
	registry := r.Nodes[0].Registry()
	for _, q := range registry.Queues {
		fmt.Fprint(&text, q.Metadata.Name, q.Metadata.UID, q.Metadata.Generation, q.Status.SetBy, "\n")
	}
	for _, e := range registry.Exchanges {
		fmt.Fprint(&text, e.Metadata, "\n")
	}
	for _, d := range registry.Definitions {
		fmt.Fprint(&text, d.Metadata, "\n")
	}
	return text.String()
}

// unchanged fails the test if some requests change a resource.
func (r rig) unchanged(requests func()) {
	r.T.Helper()
	before := r.versions()
	requests()
	if after := r.versions(); after != before {
		r.T.Errorf("the resources were\n%sand are\n%s", before, after)
	}
}

func (r rig) applyQueue(name string, spec control.QueueSpec) {
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: name, Queue: &spec})
}

func (r rig) applyDefaults(match string, p control.DeliveryPolicy) {
	spec := control.QueueDefaultsSpec{Match: match, Queue: control.DefaultValues{Delivery: p}}
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueueDefaults, Name: "d", QueueDefaults: &spec})
}

const flags = "?columns=durable,auto_delete,arguments"

func TestQueueReadsBackAsWritten(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.applyDefaults("*", control.DeliveryPolicy{MaxLength: 50})
		const body = `{"durable":true,"auto_delete":false,"arguments":{"own":[1.5,{"a":null}],"x-max-priority":0,` +
			`"x-message-ttl":60000,"x-queue-mode":"lazy"}}`
		r.ask("shop", "PUT queues/shop/jobs "+body).has(201)
		r.logged(1, `who="client shop.*name=shop/jobs.*result=done`)
		r.ask("shop", "GET queues/shop/jobs"+flags).is(body)
		r.ask("shop", "GET queues/shop/jobs").has(200, `"effective_policy_definition":{"max-length":50}`)
		r.connect("shop", "shop").fill("jobs", 1, amqp091.Table{"x-message-ttl": 60000})

		restored := control.Lifetime{AutoDelete: true, Expires: control.Duration(24 * time.Hour)}
		r.applyQueue("shop/jobs", control.QueueSpec{Durability: control.Written, Lifetime: restored})
		r.ask("shop", "GET queues/shop/jobs"+flags).is(body)
		r.unchanged(func() {
			r.ask("shop", "PUT queues/shop/jobs "+body).has(204)
			r.ask("shop", `PUT queues/shop/jobs {"durable":true}`).has(400, "inequivalent arg 'x-max-priority'")
			r.ask("shop", "PUT queues/shop/jobs {}").has(400, "inequivalent arg 'durable'")
			for _, bad := range []string{
				`[]`, `{"durable":`, `{"durable":"maybe"}`, `{"arguments":3}`, `{"exclusive":true}`,
				`{"arguments":{"x-message-ttl":"5"}}`, `{"arguments":{"x-queue-type":"other"}}`,
				`{"arguments":{"a":"` + strings.Repeat("x", 5000) + `"}}`,
			} {
				r.ask("shop", "PUT queues/shop/bad "+bad).has(400, "bad_request")
			}
			r.ask("shop", "PUT queues/shop/amq.mine {}").has(403, "reserved")
			r.ask("shop", "DELETE queues/shop/jobs?if-empty=true").has(400, "not empty")
			r.ask("shop", "DELETE queues/shop/jobs?if-empty=1").has(400, "true or false")
		})
		r.ask("shop", "DELETE queues/shop/jobs?if-unused=true").has(204)
		r.ask("shop", "DELETE queues/shop/jobs").has(404, `"reason":"Not Found"`)
		r.ask("shop", `PUT queues/shop/jobs {"durable":true,"type":"quorum"}`).has(201)
		r.ask("shop", "GET queues/shop/jobs?columns=type,arguments,messages").is(
			`{"type":"quorum","arguments":{},"messages":0}`)

		r.connect("shop", "shop").fill("old", 1, amqp091.Table{"x-message-ttl": 9000})
		r.ask("shop", "GET queues/shop/old?columns=arguments").is(
			`{"arguments":{"x-message-ttl":9000,"x-queue-type":"classic"}}`)
		r.ask("shop", `PUT queues/shop/old {"durable":true,"arguments":{"x-message-ttl":1}}`).has(400, "inequivalent")
		r.ask("shop", `PUT queues/shop/old {"durable":true,"arguments":{"x-message-ttl":9000}}`).has(204)
		r.ask("shop", "GET queues/shop/old?columns=arguments,messages").is(
			`{"arguments":{"x-message-ttl":9000},"messages":1}`)
	})
}

func TestExchangesAndBindingsReadBackAsWritten(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		const body = `{"durable":false,"auto_delete":false,"arguments":{"own":"1"}}`
		r.ask("shop", `PUT exchanges/shop/events {"type":"headers",`+body[1:]).has(201)
		spec := control.ExchangeSpec{Type: control.ExchangeHeaders}
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindExchange, Name: "shop/events", Exchange: &spec})
		r.ask("shop", "GET exchanges/shop/events"+flags).is(body)
		r.ask("shop", `PUT exchanges/shop/late {"type":"x-delayed-message","arguments":{"x-delayed-type":"topic"}}`).has(201)
		r.ask("shop", "GET exchanges/shop/late").has(200, `"x-delayed-message"`, `{"x-delayed-type":"topic"}`)
		app := r.connect("shop", "shop")
		app.fill("jobs", 0, nil)
		filter := amqp091.Table{"x-match": "all", "size": 1.5}

		const path, arguments = "bindings/shop/e/events/q/jobs", `"arguments":{"size":1.5,"x-match":"all"}`
		key := strings.TrimPrefix(r.ask("shop", "POST "+path+" {"+arguments+"}").has(201).header.Get("Location"), "jobs/")
		r.ask("shop", "GET "+path+"?columns=arguments,properties_key").is(
			`[{` + arguments + `,"properties_key":"` + key + `"}]`)
		r.unchanged(func() {
			r.Check(app.ch.QueueBind("jobs", "", "events", false, filter))
			r.ask("shop", "POST "+path+" {"+arguments+"}").has(201)
			r.ask("shop", `PUT exchanges/shop/events {"type":"headers",`+body[1:]).has(204)
			r.ask("shop", `PUT exchanges/shop/events {"type":"topic"}`).has(400, "inequivalent arg 'type'")
			r.ask("shop", `PUT exchanges/shop/other {"type":"x-random"}`).has(400, "not supported")
			r.ask("shop", `PUT exchanges/shop/amq.topic {"type":"topic","durable":true}`).has(204)
			r.ask("shop", "POST "+path+` {"arguments":{"x-match":"some"}}`).has(400, "x-match")
			r.ask("shop", "POST bindings/shop/e/events/q/absent {}").has(404)
			r.ask("shop", "POST bindings/shop/e/absent/q/jobs {}").has(404)
			r.ask("shop", "DELETE exchanges/shop/events?if-unused=true").has(400, "in use")
			r.ask("shop", "DELETE exchanges/shop/amq.topic").has(403)
		})
		const publish = `POST exchanges/shop/events/publish {"routing_key":"","payload":"","payload_encoding":"string",`
		r.ask("shop", publish+`"properties":{"headers":{"size":1.5}}}`).is(`{"routed":true}`)
		r.ask("shop", publish+`"properties":{}}`).is(`{"routed":false}`)
		r.ask("shop", "DELETE "+path+"/"+key).has(204)
		r.ask("shop", "GET "+path).is(`[]`)
		r.ask("shop", "DELETE "+path+"/"+key).has(404, `"reason":"Not Found"`)

		const other = "bindings/shop/e/amq.topic/e/events"
		for key, inPath := range map[string][2]string{
			"": {"~", "~"}, "a.#": {"a.%2523", "a.%23"}, "a b~": {"a%2Bb%257E", "a%20b%257E"},
			"a+b%": {"a%252Bb%2525", "a+b%25"},
		} {
			for _, segment := range inPath {
				a := r.ask("shop", "POST "+other+` {"routing_key":"`+key+`"}`).has(201)
				if got := a.header.Get("Location"); got != "events/"+inPath[0] {
					r.T.Errorf("the key %q has the location %s", key, got)
				}
				r.ask("shop", "GET "+other+"/"+segment).has(200, `"routing_key":"`+key+`"`)
				r.ask("shop", "DELETE "+other+"/"+segment).has(204)
			}
		}
		r.ask("shop", "DELETE exchanges/shop/events").has(204)
		r.ask("shop", "DELETE exchanges/shop/events").has(404)
		r.ask("shop", "GET bindings/shop/e/events/q/absent").is(`[]`)
	})
}

func TestWritesStayInTheirVirtualHost(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		own := []string{"*@/"}
		r.addClient("plain", control.ClientSpec{
			Publish: own, Consume: own, Admin: own,
			Exchanges: control.ExchangePermissions{Publish: own, Consume: own, Admin: own},
		})
		r.ask("root", "PUT vhosts/bank").has(201)
		for _, line := range []string{
			"PUT queues/bank/q", "PUT exchanges/bank/e", "POST bindings/bank/e/e/q/q", "PUT queues/%2F/q", "PUT exchanges/%2F/e",
		} {
			r.ask("root", line).has(201)
		}
		const message = ` {"routing_key":"%s","payload":"","payload_encoding":"string","properties":{}}`
		const get = ` {"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`
		r.ask("root", "POST exchanges/bank/amq.default/publish"+fmt.Sprintf(message, "q")).is(`{"routed":true}`)
		viaDefaultHost := []string{
			"PUT queues/%2F/bank%2Fq", "PUT queues/%2F/bank%2Fnew", "DELETE queues/%2F/bank%2Fq", "PUT exchanges/%2F/bank%2Fe",
			"DELETE exchanges/%2F/bank%2Fe", "POST bindings/%2F/e/bank%2Fe/q/q", "POST bindings/%2F/e/e/q/bank%2Fq",
			"DELETE bindings/%2F/e/bank%2Fe/q/bank%2Fq/~", "POST queues/%2F/bank%2Fq/get" + get,
			"POST exchanges/%2F/bank%2Fe/publish" + fmt.Sprintf(message, ""),
			"POST exchanges/%2F/amq.default/publish" + fmt.Sprintf(message, "bank/q"),
			`PUT queues/%2F/new {"arguments":{"x-dead-letter-exchange":"bank/e"}}`,
			`PUT exchanges/%2F/new {"arguments":{"alternate-exchange":"bank/e"}}`,
			`PUT policies/%2F/p {"pattern":"","definition":{"dead-letter-exchange":"bank/e"}}`,
			`POST definitions/%2F {"queues":[{"name":"bank/new"}]}`,
		}
		r.unchanged(func() {
			for _, line := range viaDefaultHost {
				r.ask("root", line).has(400, "another virtual host")
				if a := r.ask("plain", line); a.status != 403 && a.status != 400 {
					a.has(403)
				}
			}
			for _, line := range []string{
				"PUT queues/bank/q", "DELETE queues/bank/q", "DELETE queues/bank/absent", "PUT exchanges/bank/e",
				"DELETE exchanges/bank/e", "POST bindings/bank/e/e/q/q", "GET bindings/bank/e/e/q/q",
				"DELETE bindings/bank/e/e/q/q/~", "POST queues/bank/q/get" + get, "GET policies", "GET definitions",
				"GET definitions/bank", "POST definitions/shop {}", "DELETE policies/bank/p",
				"POST exchanges/bank/amq.default/publish" + fmt.Sprintf(message, "q"),
				`PUT policies/shop/p {"pattern":"","definition":{"max-length":1}}`,
			} {
				r.ask("shop", line).has(403)
			}
		})
		r.ask("root", `PUT policies/%2F/p {"pattern":".*","definition":{"max-length":0,"alternate-exchange":"e"}}`).has(201)
		r.ask("root", "GET queues/bank/q?columns=messages,policy").is(`{"messages":1}`)
		r.ask("root", "GET exchanges/bank/e").lacks("policy")
		r.ask("root", "GET queues/%2F/q?columns=policy").is(`{"policy":"p"}`)
	})
}

func TestPoliciesChangeQueuesAndExchanges(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addClient("app", control.ClientSpec{Admin: []string{"shop/*"}, Publish: []string{"shop/*"}})
		r.applyDefaults("*", control.DeliveryPolicy{MaxLengthBytes: 1 << 20})
		app, own := r.connect("app", "shop"), amqp091.Table{"x-message-ttl": 90_000}
		app.fill("a.jobs", 3, own)
		app.fill("other", 0, nil)
		before := r.queueNamed("shop/a.jobs").Spec.Delivery
		r.ask("root", `PUT exchanges/shop/dead {"type":"fanout"}`).has(201)
		r.ask("root", `PUT exchanges/shop/in.jobs`).has(201)

		const value = `"pattern":"\\.jobs$","apply-to":"all","definition":{"alternate-exchange":"dead",` +
			`"dead-letter-exchange":"dead","ha-mode":"all","max-length-bytes":5000,"message-ttl":60000},"priority":1}`
		r.ask("root", "PUT policies/shop/p {"+value).has(201)
		r.ask("root", "GET policies/shop/p").is(`{"vhost":"shop","name":"p",` + value)
		app.fill("b.jobs", 0, nil)
		r.ask("root", `PUT exchanges/shop/out.jobs`).has(201)
		want := control.DeliveryPolicy{
			TTL: control.Duration(time.Minute), MaxLengthBytes: 5000, DeadLetterExchange: "shop/dead",
		}
		for _, name := range []string{"shop/a.jobs", "shop/b.jobs"} {
			if q := r.queueNamed(name); q.Spec.Delivery != want || q.Status.SetBy != "" {
				r.T.Errorf("%s has %+v, set by %q", name, q.Spec.Delivery, q.Status.SetBy)
			}
		}
		r.ask("root", "GET queues/shop/a.jobs?columns=arguments,policy").is(
			`{"arguments":{"x-message-ttl":90000,"x-queue-type":"classic"},"policy":"p"}`)
		r.ask("root", "GET queues/shop/other").lacks(`"policy"`)
		r.ask("root", "GET exchanges/shop?name=jobs&columns=arguments,policy").is(
			`[{"arguments":{},"policy":"p"},{"arguments":{},"policy":"p"}]`)
		r.unchanged(func() {
			app.fill("a.jobs", 0, own)
			r.ask("root", "PUT policies/shop/p {"+value).has(204)
			for _, bad := range []string{
				`{}`, `{"message-ttl":"1"}`, `{"message-ttl":-1}`, `{"expires":0}`, `{"overflow":"x"}`, `{"max-age":"x"}`,
				`{"federation-upstream":"x"}`, `{"dead-letter-strategy":"x"}`, `{"alternate-exchange":1}`,
				`{"delayed-retry-type":"all"}`, `{"delayed-retry-min":5,"delayed-retry-max":4}`, `{"max-length":null}`,
			} {
				r.ask("root", `PUT policies/shop/bad {"pattern":"","definition":`+bad+`}`).has(400)
			}
			r.ask("root", `PUT policies/shop/bad {"pattern":"(","definition":{"max-length":1}}`).has(400, "pattern")
			r.ask("root", `PUT operator-policies/shop/bad {"pattern":"","definition":{"dead-letter-exchange":""}}`).has(400)
		})

		r.ask("root", "PUT queues/shop/dead.jobs").has(201)
		r.ask("root", "POST bindings/shop/e/dead/q/dead.jobs").has(201)
		r.ask("root", `PUT operator-policies/shop/cap {"pattern":"^a","definition":{"max-length":2}}`).has(201)
		r.ask("root", `POST exchanges/shop/in.jobs/publish {"routing_key":"","payload":"","payload_encoding":"string",`+
			`"properties":{}}`).is(`{"routed":true}`)
		app.fill("a.jobs", 1, own)
		r.Until("the cap and the alternate exchange fill the dead-letter queue", func() bool {
			return r.ask("root", "GET queues/shop/dead.jobs?columns=messages").body == `{"messages":3}`
		})

		r.ask("root", "DELETE operator-policies/shop/cap").has(204)
		r.ask("root", "DELETE policies/shop/p").has(204)
		r.ask("root", "DELETE policies/shop/p").has(404)
		r.ask("root", "GET policies").is(`[]`)
		if spec := r.queueNamed("shop/a.jobs").Spec; spec.Delivery != before || spec.Policies != "" {
			r.T.Errorf("the queue had %+v, and has %+v", before, spec)
		}
		for _, e := range r.Nodes[0].Registry().Exchanges {
			if e.Spec.AlternateExchange != "" {
				r.T.Errorf("%s keeps its alternate exchange", e.Metadata.Name)
			}
		}
	})
}

// The node applies policies with its own rights, so nothing that a client writes may steer them.
func TestPolicyGrantsNoRoute(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.ask("root", `PUT policies/%2F/p {"pattern":"","definition":{"dead-letter-exchange":"dead"}}`).has(201)
		r.ask("shop", "PUT queues/%2F/shop%2Fsmuggled").has(201)
		if spec := r.queueNamed("shop/smuggled").Spec; spec.Delivery.KeepsDeadLetters() {
			r.T.Errorf("a queue of another host has %+v", spec)
		}

		put := func(spec string) answer {
			req := r.request(0, "shop", `PUT x {"kind":"Queue","metadata":{"name":"shop/q"},"spec":`+spec+`}`)
			req.URL.Path = "/v1/queues/shop/q"
			req.URL.RawPath = "/v1/queues/shop%2Fq"
			req.Header = http.Header{
				"Authorization": {"Bearer " + tokenOf("shop")}, "X-Weida": {"1"}, "Content-Type": {"application/json"},
			}
			return r.send(req)
		}
		put(`{"policies":"{}"}`).has(403, "spec.policies")
		put(`{"declaredArguments":"{\"arguments\":{\"x-dead-letter-exchange\":\"forged\"}}",` +
			`"delivery":{"deadLetterExchange":"shop/own"}}`).has(201)
		r.ask("shop", `PUT queues/shop/later {"durable":true}`).has(201)
		spec := r.queueNamed("shop/later").Spec
		spec.Delivery.DeadLetterExchange = "shop/own"
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "shop/later", Queue: &spec, By: "shop"})
		routes := func(want string) {
			r.T.Helper()
			var got string
			for _, q := range []control.Queue{r.queueNamed("shop/q"), r.queueNamed("shop/later")} {
				got += q.Spec.Delivery.DeadLetterExchange + " by " + q.Status.SetBy + ";"
			}
			if got != want {
				r.T.Errorf("the routes are %s", got)
			}
		}
		r.ask("root", `PUT policies/shop/p {"pattern":"","definition":{"dead-letter-exchange":"dead"}}`).has(201)
		routes("shop/own by shop;shop/own by shop;")
		policies := strconv.Quote(r.queueNamed("shop/q").Spec.Policies)
		put(`{"virtualHost":"/","policies":`+policies+`}`).has(403, "spec.policies")
		put(`{"drainDeadline":"1h"}`).has(200)
		routes("shop/dead by ;shop/own by shop;")
		put(`{"delivery":{"deadLetterExchange":"shop/own"}}`).has(200)
		r.ask("root", "DELETE policies/shop/p").has(204)
		routes("shop/own by shop;shop/own by shop;")
	})
}

func TestDefaultsDoNotUndoAPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyDefaults("*", control.DeliveryPolicy{MaxLength: 50})
		r.do(`PUT policies/%2F/p {"pattern":"^a","definition":{"max-length":50}}`, "PUT queues/%2F/a")
		r.applyDefaults("*", control.DeliveryPolicy{MaxLength: 5})
		outdated, err := r.Admin(0).OutdatedQueues(r.Ctx)
		r.Check(err)
		_, err = r.Admin(0).UpdateQueue(r.Ctx, &outdated[0], adminclient.ChangeOptions{})
		r.Check(err)
		r.wantDelivery("a", control.DeliveryPolicy{MaxLength: 50})
		r.do("DELETE policies/%2F/p")
		r.wantDelivery("a", control.DeliveryPolicy{MaxLength: 5})
	})
}

func TestPublishAndGet(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.ask("shop", `PUT queues/shop/dead {"durable":true}`).has(201)
		r.ask("shop", `PUT queues/shop/q {"durable":true,"arguments":{"x-delivery-limit":1,"x-max-length":2,`+
			`"x-overflow":"reject-publish","x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"}}`).has(201)
		publish := func(rest string) answer {
			return r.ask("shop", `POST exchanges/shop/amq.default/publish {"routing_key":"q",`+rest+`}`)
		}
		get := func(queue, mode, rest string) answer {
			return r.ask("shop", `POST queues/shop/`+queue+`/get {"ackmode":"`+mode+`","encoding":"auto",`+rest+`}`)
		}
		const properties = `"properties":{"content_type":"","headers":{"a":[1,2.5,{"b":null}],"c":true},"priority":0,` +
			`"timestamp":7,"user_id":"shop"}`
		publish(properties + `,"payload":"grüß","payload_encoding":"string"`).is(`{"routed":true}`)
		publish(`"properties":[],"payload":"/wA=","payload_encoding":"base64"`).is(`{"routed":true}`)
		r.logged(2, `who="client shop.*verb=publish.*result=done`)
		const text = `,"payload":"x","payload_encoding":"string"`
		publish(`"properties":{}`+text).has(400, "refused")
		publish(`"properties":{"user_id":"root"}`+text).has(400, "user")
		publish(`"properties":{"priority":300}` + text).has(400)
		publish(`"properties":{"type":"`+strings.Repeat("x", 256)+`"}`+text).has(400, "255")
		publish(`"properties":{},"payload":"!","payload_encoding":"base64"`).has(400, "base64")
		publish(`"properties":{}`).has(400, "payload")
		r.ask("shop", `POST exchanges/shop/absent/publish {"routing_key":"","properties":{}`+text+`}`).has(404)
		get("absent", "ack_requeue_true", `"count":1`).has(404)
		get("q", "other", `"count":1`).has(400, "ackmode")

		get("q", "ack_requeue_true", `"count":1`).is(`[{"payload_bytes":6,"redelivered":false,"exchange":"",` +
			`"routing_key":"q","message_count":1,` + properties + `,"payload":"grüß","payload_encoding":"string"}]`)
		for range 3 { // a look at the messages uses none of their attempts
			get("q", "ack_requeue_true", `"count":"5","truncate":2`).has(200, `"payload":"gr"`, `"payload":"/wA="`)
		}
		get("q", "reject_requeue_true", `"count":1`).has(200, "grüß")
		get("q", "reject_requeue_false", `"count":1`).has(200, "grüß")
		get("q", "ack_requeue_false", `"count":9`).has(200, "/wA=").lacks("grüß")
		get("q", "ack_requeue_false", `"count":9`).is(`[]`)
		r.ask("shop", "GET queues/shop/q?columns=messages").is(`{"messages":0}`)
		r.Until("the rejected message is a dead letter", func() bool {
			return strings.Contains(get("dead", "ack_requeue_false", `"count":9`).body, `"reason":"rejected"`)
		})

		large := strings.Repeat("x", 600_000)
		publish(`"properties":{},"payload":"` + large + `","payload_encoding":"string"`).is(`{"routed":true}`)
		if !strings.Contains(get("q", "ack_requeue_false", `"count":1`).body, `"`+large+`"`) {
			r.T.Error("a large message has changed")
		}
	})
}

func TestDefinitionsMoveThroughAnyNode(t *testing.T) {
	run(t, 3, func(r rig) {
		const file = `{"vhosts":[{"name":"shop"}],"policies":[{"vhost":"shop","name":"p","pattern":"^j",` +
			`"definition":{"max-length":9}}],"parameters":[{"vhost":"shop","component":"operator_policy","name":"cap",` +
			`"value":{"pattern":"","definition":{"max-length":5}}}],` +
			`"queues":[{"vhost":"shop","name":"jobs","arguments":{"x-max-length":7}}],` +
			`"exchanges":[{"vhost":"shop","name":"events","type":"topic"}],` +
			`"bindings":[{"vhost":"shop","source":"events","destination":"jobs","destination_type":"queue","routing_key":"#"}]}`
		r.unchanged(func() {
			for _, change := range [][2]string{
				{`"topic"`, `"x-random"`},
				{`"destination":"jobs"`, `"destination":"absent"`},
				{`:7`, `:-7`},
				{`:9`, `:"9"`},
				{`"operator_policy"`, `"shovel"`},
				{`"queues"`, `"queus"`},
				{`"topic"`, `"x-consistent-hash"`},
				{`"name":"jobs"`, `"name":"jobs"},{"vhost":"shop","name":"` + strings.Repeat("x", 256) + `"`},
			} {
				r.ask("root", "POST definitions "+strings.Replace(file, change[0], change[1], 1)).has(400)
			}
		})
		r.send(r.request(1, "root", "POST definitions "+file)).has(204)
		exported := r.send(r.request(2, "root", "GET definitions")).has(200, `"arguments":{"x-max-length":7}`).body
		ofHost := r.ask("root", "GET definitions/shop").has(200, `"name":"cap"`, `"routing_key":"#"`).body
		if q := r.queueNamed("shop/jobs"); q.Spec.Delivery.MaxLength != 5 || q.Spec.Replicas != 3 {
			r.T.Errorf("the queue has %+v", q.Spec)
		}
		r.unchanged(func() { r.ask("root", "POST definitions "+file).has(204) })
		r.ask("root", "POST definitions "+exported).has(204)
		r.ask("root", "GET definitions").is(exported)
		r.ask("root", "POST definitions/copy "+ofHost).has(204)
		r.ask("root", "GET definitions/copy").is(strings.ReplaceAll(ofHost, `"shop"`, `"copy"`))
	})
}

// A binding raises the version of its exchange, so versions show the order of the writes.
func TestImportBeginsARouteWhenItsTargetIsBound(t *testing.T) {
	run(t, 1, func(r rig) {
		r.ask("root", `POST definitions/%2F {"queues":[{"name":"jobs"}],`+
			`"exchanges":[{"name":"x","type":"fanout"}]}`).has(204)
		r.ask("root", `POST definitions/%2F {`+
			`"policies":[{"name":"p","pattern":"^x","definition":{"alternate-exchange":"z"}}],`+
			`"exchanges":[{"name":"y","type":"fanout"},{"name":"z","type":"fanout"}],"bindings":[`+
			`{"source":"x","destination":"y","destination_type":"exchange"},`+
			`{"source":"y","destination":"z","destination_type":"exchange"},`+
			`{"source":"z","destination":"jobs","destination_type":"queue"}]}`).has(204)
		registry := r.Nodes[0].Registry()
		at := make(map[string]uint64)
		for _, e := range registry.Exchanges {
			at[e.Metadata.Name] = e.Metadata.ResourceVersion
		}
		for _, d := range registry.Definitions {
			at[d.Spec.Name] = d.Metadata.ResourceVersion
		}
		if at["z"] >= at["y"] || at["y"] >= at["p"] {
			r.T.Errorf("the last writes have the versions %v", at)
		}
	})
}

func TestImportBindsToAnExchangeAfterItsPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.ask("root", `POST definitions/%2F {"queues":[{"name":"jobs"}],`+
			`"exchanges":[{"name":"x","type":"fanout"},{"name":"w","type":"fanout"}]}`).has(204)
		r.ask("root", `POST definitions/%2F {"policies":[`+
			`{"name":"first","pattern":"^w","priority":1,"definition":{"alternate-exchange":"y"}},`+
			`{"name":"p","pattern":"^y","definition":{"alternate-exchange":"z"}}],`+
			`"exchanges":[{"name":"y","type":"fanout"},{"name":"z","type":"fanout"}],"bindings":[`+
			`{"source":"x","destination":"y","destination_type":"exchange"},`+
			`{"source":"z","destination":"jobs","destination_type":"queue"}]}`).has(204)
		registry := r.Nodes[0].Registry()
		at := make(map[string]uint64)
		for _, e := range registry.Exchanges {
			at[e.Metadata.Name] = e.Metadata.ResourceVersion
		}
		for _, d := range registry.Definitions {
			at[d.Spec.Name] = d.Metadata.ResourceVersion
		}
		if at["z"] >= at["p"] || at["p"] >= at["x"] || at["p"] >= at["first"] {
			r.T.Errorf("the last writes have the versions %v", at)
		}
	})
}
