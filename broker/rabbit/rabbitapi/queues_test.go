//go:build full

package rabbitapi_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
)

const counts = "columns=name,messages,messages_ready,messages_unacknowledged,consumers"

// kedaRegex returns KEDA's request for the queues that match a regular expression.
func kedaRegex(pattern string) string {
	return "GET queues/%2F?page=1&use_regex=true&pagination=false&name=" + url.QueryEscape(pattern) + "&page_size=100"
}

// A purge would delete these messages, so the counts must not hide them.
func TestDeadMessagesAreCounted(t *testing.T) {
	run(t, 1, func(r rig) {
		r.MakeQueue("full", control.QueueSpec{Limits: control.QueueLimits{Messages: 1}})
		r.MakeQueue("orders", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "full"}})
		a := r.connect("root", "/")
		a.fill("orders", 3, nil)
		r.ask("root", "GET queues/%2F/orders").has(200, `"messages":3`).lacks("messages_dlx")
		for _, d := range a.hold("orders", 3) {
			r.Check(d.Reject(false))
		}
		r.Until("two dead messages wait", func() bool {
			return r.ask("root", "GET queues/%2F/orders?columns=messages,messages_dlx").body == `{"messages":2,"messages_dlx":2}`
		})
	})
}

func TestCountsAndRates(t *testing.T) {
	run(t, 1, func(r rig) {
		a := r.connect("root", "/")
		a.fill("orders", 5, nil)
		held := a.hold("orders", 2)
		r.ask("root", "GET queues/%2F/orders?"+counts).
			is(`{"name":"orders","messages":5,"messages_ready":3,"messages_unacknowledged":2,"consumers":1}`)

		const rates = "GET queues/%2F/orders?columns=message_stats"
		time.Sleep(3 * time.Minute) // the earlier samples are too old after this
		began := time.Now()
		r.ask("root", rates).has(200, `"publish":5,"publish_details":{"rate":0}`)
		a.fill("orders", 20, nil)
		r.Check(held[0].Ack(false))
		r.Check(held[1].Nack(false, true))
		time.Sleep(time.Until(began.Add(10 * time.Second)))
		rateIs := func(figure string, count int, rate float64) {
			t.Helper()
			var gotCount int
			var got float64
			_, text, _ := strings.Cut(r.ask("root", rates).body, `"`+figure+`":`)
			_, err := fmt.Sscanf(text, `%d,"`+figure+`_details":{"rate":%g}`, &gotCount, &got)
			if err != nil || gotCount != count || got < 0.95*rate || got > 1.05*rate {
				r.T.Errorf("%s is %s, want %d and %g in each second", figure, text, count, rate)
			}
		}
		rateIs("publish", 25, 2)
		rateIs("ack", 1, 0.1)
		rateIs("deliver_get", 4, 0.2)
	})
}

// An autoscaler may reach another node with each poll.
func TestFirstPollHasARate(t *testing.T) {
	run(t, 1, func(r rig) {
		a := r.connect("root", "/")
		a.fill("orders", 0, nil)
		time.Sleep(time.Minute)
		a.fill("orders", 40, nil)
		began := time.Now() // virtual time passes only while every goroutine waits
		body := r.ask("root", "GET queues/%2F/orders?columns=message_stats.publish_details").body
		var rate float64
		_, err := fmt.Sscanf(body, `{"message_stats":{"publish_details":{"rate":%g}}}`, &rate)
		if waited := time.Since(began); err != nil || rate < 4 || rate > 8 || waited >= time.Second {
			r.T.Errorf("got %s after %v; want 40 messages in 5 to 10 s, at once", body, waited)
		}
	})
}

func TestCountWithoutLeaderIsNeverZero(t *testing.T) {
	run(t, 3, func(r rig) {
		a := r.connect("root", "/")
		a.fill("orders", 3, nil)
		r.Check(a.conn.Close())
		r.MakeQueue("single", control.QueueSpec{Replicas: 1})
		for node := range r.Nodes {
			r.send(r.request(node, "root", "GET queues/%2F/orders")).has(200, `"messages":3,`)
		}
		lost := slices.IndexFunc(r.Configs, func(c broker.Config) bool { return c.Name == r.Live("single").Leader })
		left, last := (lost+1)%3, (lost+2)%3
		ask := func(line string) answer { return r.send(r.request(left, "root", line)) }
		r.Stop(lost)
		time.Sleep(10 * time.Second)
		ask("GET queues/%2F/orders").has(200, `"messages":3,`)
		ask(kedaRegex("^ord")).has(200, `"messages":3,`)
		ask("GET queues/%2F/single").has(503, `no leader of the queue \"single\"`)
		ask(kedaRegex("^(orders|single)$")).has(503, "single")
		ask("GET queues?columns=name,state,messages,consumers").
			has(200, `{"name":"orders","state":"running","messages":3,"consumers":0}`, `{"name":"single","state":"down"}`)
		ask("GET overview?columns=queue_totals,message_stats,object_totals").
			is(`{"object_totals":{"queues":2,"exchanges":6}}`)
		ask("GET vhosts").has(200).lacks("messages")
		ask("GET nodes?columns=name,running").has(200, fmt.Sprintf(`{"name":"n%d","running":false}`, lost+1))
		ask("GET health/checks/node-is-quorum-critical").has(503, `"failed"`)
		ask("GET queues/%2F/absent").has(404, "Object Not Found")

		_, err := r.Admin(left).TransferLeader(r.Ctx, "queue/orders", r.Configs[left].Name, false)
		r.Check(err)
		r.Stop(last)
		time.Sleep(10 * time.Second)
		ask("GET queues/%2F/orders").has(503, "no leader")
		ask("GET queues/%2F/absent").has(503, "control group")
		ask(kedaRegex("^absent")).has(503, "control group")
		ask("GET aliveness-test/%2F").has(503, "no majority")
	})
}

func TestListsAreFilteredSortedAndPaged(t *testing.T) {
	run(t, 1, func(r rig) {
		a := r.connect("root", "/")
		for name, n := range map[string]int{"jobs.a": 10, "jobs.b": 2, "Jobs.c": 0, "other": 1} {
			a.fill(name, n, nil)
		}
		r.connect("root", "eu").fill("jobs.d", 3, nil)
		const names = "&columns=name"
		r.ask("root", kedaRegex(`^jobs\.`)+names).is(`{"filtered_count":3,"item_count":3,"page":1,"page_count":1,` +
			`"page_size":100,"total_count":4,"items":[{"name":"Jobs.c"},{"name":"jobs.a"},{"name":"jobs.b"}]}`)
		r.ask("root", kedaRegex(`^eu/jobs`)+names).has(200, `"items":[{"name":"eu/jobs.d"}]`)
		r.ask("root", kedaRegex(`^none`)).has(200, `"items":[]`)
		r.ask("root", "GET queues/%2F/eu%2Fjobs.d").has(200, `{"name":"eu/jobs.d","vhost":"/"`)
		r.ask("root", "GET queues/eu?columns=name,vhost").is(`[{"name":"jobs.d","vhost":"eu"}]`)
		r.ask("root", "GET queues/?name=S.D"+names).is(`[{"name":"jobs.d"}]`)
		r.ask("root", "GET queues?sort=message_stats.publish&sort_reverse=true&page=1&page_size=2"+names).
			has(200, `"page_count":3`, `"items":[{"name":"jobs.a"},{"name":"jobs.d"}]`)
		r.ask("root", "GET queues?sort=name&page=3&page_size=2"+names).has(200, `"item_count":1`, `[{"name":"other"}]`)

		for request, reason := range map[string]string{
			"GET queues?page=4&page_size=2":        "page is a whole number from 1 to 3",
			"GET queues?page=x":                    "page is a whole number",
			"GET queues?page=1&page_size=501":      "page_size is a whole number from 1 to 500",
			"GET queues?name=%zz":                  "the query cannot be read",
			"GET queues/%00":                       "control characters",
			kedaRegex("(jobs"):                     "missing closing )",
			kedaRegex("^(?!other)"):                "no lookaround",
			kedaRegex(strings.Repeat("a", 1025)):   "the limit is 1024",
			"GET health/checks/port-listener/http": "is not a port",
		} {
			r.ask("root", request).has(http.StatusBadRequest, `"error":"bad_request"`, reason)
		}
		for i := range 8 {
			a.fill(fmt.Sprint(strings.Repeat("a", 250), i), 0, nil)
		}
		r.ask("root", kedaRegex(strings.Repeat(".{1000}", 140))).has(400, "costs too much")
	})
}

// NServiceBus refuses to start without these fields. It also makes a policy for a quorum queue that has delivery_limit.
func TestWhatNServiceBusNeeds(t *testing.T) {
	run(t, 1, func(r rig) {
		a := r.connect("root", "/")
		a.fill("Sales", 0, amqp091.Table{"x-queue-type": "quorum"})
		r.Check(a.ch.ExchangeDeclare("Sales", "fanout", true, false, false, false, nil))
		r.Check(a.ch.QueueBind("Sales", "", "Sales", false, nil))
		r.ask("root", "GET overview").has(200, `"product_name":"weida"`, `"rabbitmq_version":"4.`, `"disable_stats":false`)
		r.ask("root", "GET feature-flags").has(200, `{"name":"stream_queue","state":"enabled"`)
		r.ask("root", "GET queues/%2F/Sales").
			has(200, `"type":"quorum"`, `"arguments":{"x-queue-type":"quorum"}`, `"effective_policy_definition":{}`).
			lacks("limit")
		r.ask("root", "GET queues/%2F/?page=1&page_size=500").has(200, `"page":1,"page_count":1`, `"ack":0`)
		r.ask("root", "GET exchanges/%2F/Sales/bindings/destination").is(`[]`)
		r.ask("root", "GET queues/%2F/Sales/bindings").has(200, `{"source":"Sales","vhost":"/","destination":"Sales",`+
			`"destination_type":"queue","routing_key":"","arguments":{},"properties_key":"~"}`)
	})
}

// Hutch reads exchanges and bindings as its application's client. Datadog's check fails if one of its requests does.
func TestWhatHutchAndDatadogNeed(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.addClient("monitor", control.ClientSpec{Role: control.ViewerRole})
		a := r.connect("shop", "shop")
		a.fill("mailer", 1, nil)
		r.Check(a.ch.ExchangeDeclare("hutch", "topic", true, false, false, false, nil))
		r.Check(a.ch.QueueBind("mailer", "user.created", "hutch", false, nil))
		r.ask("shop", "GET exchanges").has(200, `{"name":"hutch","vhost":"shop"`)
		r.ask("shop", "GET bindings").has(200,
			`{"source":"hutch","vhost":"shop","destination":"mailer","destination_type":"queue","routing_key":"user.created"`)
		for request, part := range map[string]string{
			"vhosts": `"name":"shop"`, "overview": `"queue_totals":{"messages":1,`, "exchanges": `"name":"hutch"`,
			"queues": `"messages_ready":1,`, "queues/shop": `"node":"n1"`, "queues/shop/mailer/bindings": "user.created",
			"nodes": `"running":true`, "vhosts/shop/connections": `"state":"running"`, "aliveness-test/shop": `"ok"`,
		} {
			r.ask("monitor", "GET "+request).has(200, part)
		}
	})
}

func TestHealthChecks(t *testing.T) {
	run(t, 1, func(r rig) {
		_, port, _ := strings.Cut(r.Nodes[0].AMQPAddr().String(), ":")
		for _, check := range []string{
			"aliveness-test/%2F", "healthchecks/node", "healthchecks/node/n1", "health/checks/alarms",
			"health/checks/local-alarms", "health/checks/virtual-hosts", "health/checks/port-listener/" + port,
			"health/checks/protocol-listener/amqp091,amqps", "health/checks/certificate-expiration/2/months",
		} {
			r.ask("root", "GET "+check).is(`{"status":"ok"}`)
		}
		r.ask("root", "GET health/checks/port-listener/1").has(503, `"failed"`, "port 1")
		r.ask("root", "GET health/checks/protocol-listener/mqtt").has(503, "mqtt")
		r.ask("root", "GET health/checks/certificate-expiration/1/years").has(503, "expires")
		if queues := r.Any().Registry().Queues; len(queues) > 0 {
			r.T.Errorf("a check has created %v", queues)
		}
	})
}

func TestNameIsListedWhereItWasDeclared(t *testing.T) {
	run(t, 1, func(r rig) {
		for host, name := range map[string]string{"/": "mail/out", "shop": "a/b", "eu/shop": "orders"} {
			a := r.connect("root", host)
			a.fill(name, 1, nil)
			a.fill(name, 1, nil) // a second declare matches
			a.hold(name, 1)
			for range 2 {
				r.Check(a.ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
			}
			r.Check(a.ch.QueueBind(name, "", name, false, nil))
			r.Check(a.ch.QueueBind(name, "", "amq.fanout", false, nil))
		}
		r.ask("root", "GET exchanges?columns=name,vhost").has(200, `{"name":"mail/out","vhost":"/"}`,
			`{"name":"orders","vhost":"eu/shop"}`, `{"name":"amq.fanout","vhost":"eu/shop"}`, `{"name":"a/b","vhost":"shop"}`)
		r.ask("root", "GET bindings/%2F").has(200, `"source":"mail/out","vhost":"/","destination":"mail/out"`)
		r.ask("root", "GET queues?columns=name,vhost").is(
			`[{"name":"mail/out","vhost":"/"},{"name":"orders","vhost":"eu/shop"},{"name":"a/b","vhost":"shop"}]`)
		r.ask("root", "GET vhosts?columns=name").is(`[{"name":"/"},{"name":"eu/shop"},{"name":"shop"}]`)
		r.ask("root", "GET queues/%2F").has(200, `"name":"mail/out"`, `"messages":2`).lacks("orders")
		r.ask("root", "GET consumers/%2F").has(200, `{"name":"mail/out","vhost":"/"}`).lacks("orders")
	})
}
