//go:build full

package rabbitapi_test

import (
	"bytes"
	"io"
	"mime/multipart"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
)

func TestWaitingDeadLettersAndRetriesCount(t *testing.T) {
	run(t, 1, func(r rig) {
		app := r.connect("root", "/")
		app.fill("q", 3, amqp091.Table{
			"x-queue-type": "quorum", "x-dead-letter-exchange": "absent", "x-delayed-retry-type": "all",
			"x-delayed-retry-min": 3_600_000,
		})
		for i, d := range app.hold("q", 3) {
			r.Check(d.Reject(i > 0))
		}
		r.awaitAnswer("queues/%2F/q", `"messages_unacknowledged":0`)
		r.ask("root", "GET queues/%2F/q").has(200, `"messages":3`, `"messages_ready":0`, `"messages_dlx":1`)
	})
}

func TestWriteBeforeItsHostIsRefused(t *testing.T) {
	run(t, 1, func(r rig) {
		writes := []string{
			"PUT queues/shop/q", "PUT exchanges/shop/e", "POST bindings/shop/e/e/q/q",
			`PUT policies/shop/p {"pattern":"","definition":{"max-length":1}}`,
		}
		r.ask("root", `POST exchanges/shop//publish {"routing_key":"q","payload":"","properties":{},`+
			`"payload_encoding":"string"}`).has(404, "vhost_not_found")
		r.unchanged(func() {
			for _, line := range writes {
				r.ask("root", line).has(404, `"reason":"vhost_not_found"`)
			}
		})
		r.connect("root", "shop").fill("first", 0, nil)
		r.do(writes...)
	})
}

// addUserWith adds a user with a tag and a permission in the virtual host shop.
func (r rig) addUserWith(name, tag, permission string) {
	r.addClient(name, control.ClientSpec{})
	r.do("PUT users/"+name+` {"tags":"`+tag+`"}`, "PUT permissions/shop/"+name+" "+permission)
}

func TestRightsAreThoseOfRabbitMQ(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do("PUT vhosts/shop", "PUT vhosts/bank", `PUT exchanges/shop/e {"type":"fanout"}`, "PUT exchanges/shop/q.e",
			`PUT queues/shop/q {"durable":true}`, "PUT queues/shop/other")
		r.addUserWith("binder", "management", `{"configure":"","write":"^q","read":"^e$"}`)
		r.ask("binder", "POST bindings/shop/e/e/q/q").has(201)
		r.ask("binder", "POST bindings/shop/e/e/e/q.e").has(201)
		r.ask("binder", "POST bindings/shop/e/e/q/other").has(403)
		r.ask("binder", "DELETE bindings/shop/e/e/q/q/~").has(204)
		r.Check(r.connect("binder", "shop").ch.QueueBind("q", "", "e", false, nil))
		r.StopAll()
		r.StartAll()
		const publish = `POST exchanges/shop/e/publish {"routing_key":"","payload":"","properties":{},` +
			`"payload_encoding":"string"}`
		r.awaitAnswer("queues/shop/q", `"messages":0`)
		r.ask("root", publish).is(`{"routed":true}`)

		r.addClient("native", control.ClientSpec{
			Exchanges: control.ExchangePermissions{Publish: []string{"shop/*"}, Consume: []string{"shop/*"}},
		})
		r.ask("native", "POST bindings/shop/e/e/q/other").has(403)

		r.addUserWith("reader", "management", `{"configure":"","write":"","read":"^q$"}`)
		r.ask("binder", "DELETE queues/shop/q/contents").has(403)
		r.ask("reader", "DELETE queues/shop/q/contents").has(204)
		r.awaitAnswer("queues/shop/q", `"messages":0`)

		const policy = ` {"pattern":"","definition":{"max-length":1}}`
		r.addUserWith("maker", "policymaker", `{"configure":"","write":"","read":""}`)
		r.do("PUT policies/bank/secret" + policy)
		r.ask("maker", "PUT policies/shop/p"+policy).has(201)
		r.ask("maker", "GET policies").has(200, `"name":"p"`).lacks("secret")
		r.ask("maker", `PUT policies/shop/p {"pattern":"","definition":{"alternate-exchange":"eu/x"}}`).has(403)
		for _, line := range []string{
			"PUT policies/bank/p" + policy, "PUT policies/%2F/p" + policy, "PUT operator-policies/shop/p" + policy,
			"DELETE policies/bank/secret", "GET policies/bank",
		} {
			r.ask("maker", line).has(403)
		}
		r.ask("reader", "DELETE policies/shop/p").has(403)
		r.ask("maker", "DELETE policies/shop/p").has(204)
	})
}

func TestAdministratorDeletesItselfAfterABind(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do("PUT vhosts/shop", "PUT queues/shop/q")
		r.addUserWith("setup", "administrator", everything)
		r.ask("setup", "POST bindings/shop/e/amq.fanout/q/q").has(201)
		r.ask("setup", "DELETE users/setup").has(204)
		r.ask("root", `POST exchanges/shop/amq.fanout/publish {"routing_key":"","payload":"","properties":{},`+
			`"payload_encoding":"string"}`).is(`{"routed":true}`)
	})
}

func TestEmptyNameIsTheDefaultExchange(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do("PUT queues/%2F/q")
		r.ask("root", `POST exchanges/%2F//publish {"routing_key":"q","payload":"","properties":{},`+
			`"payload_encoding":"string"}`).is(`{"routed":true}`)
		r.ask("root", "GET exchanges/%2F//bindings/source").has(200, `"destination":"q"`)
		r.ask("root", "GET bindings/%2F/e//q/q").has(200, `"destination":"q"`)
		r.ask("root", "POST bindings/%2F/e//q/q").has(403)
	})
}

func TestDefinitionsComeAsAFormOrWithAByteOrderMark(t *testing.T) {
	run(t, 1, func(r rig) {
		file := func(name string) string { return "\uFEFF" + `{"queues":[{"vhost":"/","name":"` + name + `"}]}` }
		r.do("POST definitions " + file("marked"))
		for field, status := range map[string]int{"other": 400, "file": 204} {
			var body bytes.Buffer
			form := multipart.NewWriter(&body)
			part, err := form.CreateFormFile(field, "definitions.json")
			r.Check(err)
			_, err = io.WriteString(part, file("form"))
			r.Check(err)
			r.Check(form.Close())
			req := r.request(0, "root", "POST definitions "+body.String())
			req.Header.Set("Content-Type", form.FormDataContentType())
			r.send(req).has(status)
		}
		r.ask("root", "GET queues?columns=name").is(`[{"name":"form"},{"name":"marked"}]`)
	})
}
