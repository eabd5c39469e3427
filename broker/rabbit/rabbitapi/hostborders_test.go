//go:build full

package rabbitapi_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/testhook"
	"weida/fuzz/testbed/virtual"
)

const everything = ` {"configure":".*","write":".*","read":".*"}`

func TestInheritedRouteStaysInItsVirtualHost(t *testing.T) {
	run(t, 1, func(r rig) {
		root, byKey := r.connect("root", "/"), amqp091.Table{"x-dead-letter-exchange": "", "x-message-ttl": 1}
		r.connect("root", "bank").fill("q", 0, nil)
		root.fill("near", 0, nil)
		send := func(queue, key string) {
			r.Check(root.ch.ExchangeDeclare("to."+queue, "fanout", true, false, false, false, nil))
			r.Check(root.ch.QueueBind(queue, "", "to."+queue, false, nil))
			r.Check(root.ch.Publish("to."+queue, key, false, false, amqp091.Publishing{}))
		}
		takeOvers := map[string]func(){
			"revoked":    func() { r.do("DELETE permissions/%2F/revoked") },
			"deleted":    func() { r.do("DELETE users/deleted") },
			"redeclared": func() { root.fill("redeclared", 0, byKey) },
			"adopted":    func() { r.do("DELETE users/adopted", `PUT queues/%2F/adopted {"durable":true}`) },
		}
		for name, takeOver := range takeOvers {
			r.addUser(name, "")
			r.do("PUT permissions/%2F/" + name + everything)
			r.connect(name, "/").fill(name, 0, byKey)
			send(name, "bank/q")
			takeOver()
			send(name, "bank/q")
			send(name, "near")
		}
		r.awaitAnswer("queues/%2F/near", `"messages":4`)
		time.Sleep(10 * time.Second)
		for name := range takeOvers {
			r.ask("root", "GET queues/%2F/"+name).has(200, `"messages_dlx":2`)
		}
		r.ask("root", "GET queues/bank/q?columns=messages").is(`{"messages":0}`)

		// A route takes full names if its restricted client may publish there, or if its queue has no host.
		r.do("PUT permissions/bank/redeclared" + everything)
		r.awaitAnswer("queues/bank/q", `"messages":2`)
		spec := r.queueNamed("deleted").Spec
		spec.DeclaredArguments = ""
		spec.VirtualHost = ""
		route := spec.Delivery
		spec.Delivery = control.DeliveryPolicy{DeadLetterExchange: "absent"}
		r.applyQueue("deleted", spec)
		spec.Delivery = route
		r.applyQueue("deleted", spec)
		r.awaitAnswer("queues/bank/q", `"messages":4`)
	})
}

func TestNameWithASlashIsNotInTheHostOfItsFirstPart(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT queues/%2F/us%2Fjobs {"durable":true}`, "PUT exchanges/%2F/us%2Fe",
			"POST bindings/%2F/e/us%2Fe/q/us%2Fjobs")
		r.connect("root", "/").fill("us/jobs", 3, nil)
		const message = ` {"routing_key":"jobs","payload":"","payload_encoding":"string","properties":{}}`
		changes := []string{
			`PUT queues/us/jobs {"durable":true}`, "DELETE queues/us/jobs", "PUT exchanges/us/e", "DELETE exchanges/us/e",
			`POST queues/us/jobs/get {"count":9,"ackmode":"ack_requeue_false","encoding":"auto"}`,
			"POST exchanges/us/amq.default/publish" + message, "POST exchanges/us/e/publish" + message,
			"POST bindings/us/e/amq.topic/q/jobs", "DELETE bindings/us/e/e/q/jobs/~", "GET bindings/us/e/e/q/jobs/~",
			`PUT queues/us/new {"arguments":{"x-dead-letter-exchange":"e"}}`,
		}
		reads := []string{"GET queues/us/jobs", "GET exchanges/us/e", "DELETE queues/us/jobs/contents"}
		for _, line := range append(reads, changes...) {
			r.ask("root", line).has(404)
		}
		r.ask("root", "GET queues/us").is("[]")
		r.connect("root", "us").fill("e", 0, nil)
		for _, line := range changes {
			r.ask("root", line).has(404)
		}
		r.ask("root", "GET queues/%2F/us%2Fjobs?columns=messages").is(`{"messages":3}`)
	})
}

func TestCopiesOfAPublishStayInTheirVirtualHost(t *testing.T) {
	run(t, 1, func(r rig) {
		r.connect("root", "shop").fill("jobs", 0, nil)
		r.do("PUT queues/%2F/near")
		const publish = `POST exchanges/%%2F/amq.default/publish {"routing_key":"absent","payload":"",` +
			`"payload_encoding":"string","properties":{"headers":{"%s":["near",%s]}}}`
		for _, header := range []string{"CC", "BCC"} {
			r.ask("root", fmt.Sprintf(publish, header, `"shop/jobs"`)).has(400, "another virtual host")
			r.ask("root", fmt.Sprintf(publish, header, "7")).is(`{"routed":true}`)
		}
		r.ask("root", "GET queues?columns=name,messages").is(`[{"name":"near","messages":2},{"name":"jobs","messages":0}]`)
	})
}

func TestBindingsThatDifferInAStatedMatchAreTwo(t *testing.T) {
	run(t, 1, func(r rig) {
		const path = "bindings/%2F/e/e/q/q"
		r.do(`PUT exchanges/%2F/e {"type":"headers"}`, `PUT queues/%2F/q {"durable":true}`)
		bind := func(arguments string) string {
			location := r.ask("root", "POST "+path+` {"arguments":`+arguments+"}").has(201).header.Get("Location")
			return path + strings.TrimPrefix(location, "q")
		}
		app := r.connect("root", "/")
		for plain, table := range map[string]amqp091.Table{`{"a":2}`: {"a": 2}, `{}`: nil} {
			first := bind(plain)
			r.Check(app.ch.QueueBind("q", "", "e", false, table))
			r.do("DELETE " + bind(strings.Replace(`{"x-match":"all",`+plain[1:], ",}", "}", 1)))
			r.ask("root", "GET "+path+"?columns=arguments").is(`[{"arguments":` + plain + `}]`)
			r.ask("root", `POST exchanges/%2F/e/publish {"routing_key":"","payload":"","payload_encoding":"string",`+
				`"properties":{"headers":{"a":2}}}`).is(`{"routed":true}`)
			if table == nil && first != path+"/~" {
				r.T.Errorf("the binding without arguments is %s", first)
			}
			r.Check(app.ch.QueueUnbind("q", "", "e", table))
			r.ask("root", "GET "+path).is(`[]`)
		}
	})
}

func TestNoWriteRemovesTheOtherFormOfABinding(t *testing.T) {
	run(t, 1, func(r rig) {
		const path, plain, stated = "bindings/%2F/e/e/q/q", `{"a":"1"}`, `{"a":"1","x-match":"all"}`
		r.do(`PUT exchanges/%2F/e {"type":"headers"}`, `PUT queues/%2F/q {"durable":true}`)
		r.addUser("u", "")
		r.do("PUT permissions/%2F/u" + everything)
		app, all := r.connect("u", "/"), amqp091.Table{"a": "1", "x-match": "all"}
		post := func(arguments string) string {
			location := r.ask("root", "POST "+path+` {"arguments":`+arguments+"}").has(201).header.Get("Location")
			return path + strings.TrimPrefix(location, "q")
		}
		const list, onlyPlain = "GET " + path + "?columns=arguments", `[{"arguments":` + plain + `}]`

		r.Check(app.ch.QueueBind("q", "", "e", false, amqp091.Table{"a": "1"}))
		r.do("DELETE " + post(stated))
		r.ask("root", list).is(onlyPlain)
		key := post(plain)
		r.ask("root", list).is(onlyPlain)
		r.do("DELETE " + key)

		// An unbind removes what its bind has made, and the same binding from the API.
		r.Check(app.ch.QueueBind("q", "", "e", false, all))
		post(stated)
		r.Check(app.ch.QueueUnbind("q", "", "e", all))
		r.ask("root", list).is(`[]`)

		post(plain)
		post(stated)
		r.Check(app.ch.QueueBind("q", "", "e", false, all))
		r.Check(app.ch.QueueUnbind("q", "", "e", all))
		r.ask("root", list).is(onlyPlain)
	})
}

func TestRecordedArgumentsChangeNoRedeclare(t *testing.T) {
	run(t, 1, func(r rig) {
		app := r.connect("root", "/")
		refuses := func(queue string, arguments amqp091.Table) {
			ch, err := app.conn.Channel()
			r.Check(err)
			_, err = ch.QueueDeclare(queue, true, false, false, false, arguments)
			if err == nil || !strings.Contains(err.Error(), "406") {
				r.T.Errorf("the declare of %s with %v gets %v", queue, arguments, err)
			}
		}
		groups := amqp091.Table{"x-weida-group-concurrency": 1, "x-max-length": 5, "x-overflow": "reject-publish"}
		app.fill("groups", 0, groups)
		app.fill("groups", 0, groups)
		refuses("groups", amqp091.Table{"x-max-length": 5, "x-overflow": "drop-head"})
		r.ask("root", "GET queues/%2F/groups?columns=arguments").has(200, `"x-max-length":5`, `"reject-publish"`)

		single := amqp091.Table{"x-single-active-consumer": false}
		app.fill("changed", 0, single)
		spec := r.queueNamed("changed").Spec
		spec.Delivery.SingleActiveConsumer = true
		r.applyQueue("changed", spec)
		refuses("changed", single)
	})
}

func TestPruneKeepsTheUsersOfTheAPI(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT users/own {"tags":"administrator","password":"secret"}`, "PUT permissions/%2F/own"+everything)
		hash, err := definitions.Secret{Plain: "secret"}.Convert("imported", nil)
		r.Check(err)
		r.addClient("imported", control.ClientSpec{Passwords: []control.Password{{Hash: hash}}})
		r.do("PUT permissions/%2F/imported"+everything, `PUT users/imported {"tags":"","password":"other"}`)
		for _, c := range r.Nodes[0].Registry().Clients {
			if got := definitions.IsImported(c); got != (c.Metadata.Name == "imported") {
				r.T.Errorf("%s counts as imported: %t", c.Metadata.Name, got)
			}
		}
	})
}

func TestUserConnectsOnlyWhereItHasAPermission(t *testing.T) {
	run(t, 1, func(r rig) {
		opens := func(client, host string, want bool) {
			r.T.Helper()
			conn, err := amqp091.DialConfig("amqp://"+client+":"+tokenOf(client)+"@"+r.Nodes[0].AMQPAddr().String(),
				amqp091.Config{Dial: virtual.Dial, Vhost: host})
			if err == nil {
				conn.Close()
			}
			if (err == nil) != want {
				r.T.Errorf("%s connects to %s: %v", client, host, err)
			}
		}
		r.addClient("plain", control.ClientSpec{})
		r.addUser("u", "")
		r.do("PUT vhosts/shop", "PUT vhosts/bank", "PUT permissions/shop/u"+everything,
			`PUT permissions/bank/u {"configure":"","write":"","read":""}`)
		opens("u", "shop", true)
		opens("u", "bank", true)
		opens("u", "/", true) // it can use the full names there
		r.do("DELETE vhosts/shop", "PUT vhosts/shop")
		opens("u", "shop", false)
		opens("u", "/", false)
		opens("plain", "shop", true)
		r.do("PUT permissions/%2F/u" + everything)
		opens("u", "shop", false)
	})
}

func TestDeletionKeepsMessagesWhoseArgumentsAreUnknown(t *testing.T) {
	run(t, 1, func(r rig) {
		declared := amqp091.Table{
			"own": 7, "x-delivery-limit": -1, "x-overflow": "drop-head", "x-queue-mode": "lazy", "x-queue-type": "quorum",
			"x-quorum-initial-group-size": 3,
		}
		app := r.connect("root", "/")
		for _, name := range []string{"put", "purged", "empty"} {
			app.fill(name, 0, declared)
		}
		r.applyQueue("imported", control.QueueSpec{
			Delivery: control.DeliveryPolicy{MaxLength: 5}, AcceptedArguments: "x-max-length=1000",
		})
		r.Check(app.conn.Close())
		r.refoundAtVersion10()
		app = r.connect("root", "/")
		app.publish("put", 1)
		app.publish("purged", 1)
		r.connect("root", "/").fill("new", 1, declared)

		r.ask("root", "GET queues/%2F/imported").has(200, `"x-max-length":1000`, `{"max-length":5}`)
		r.ask("root", "GET queues/%2F/put?columns=arguments").is(
			`{"arguments":{"own":7,"x-queue-mode":"lazy","x-queue-type":"quorum"}}`)
		const arguments = `"arguments":{"own":7,"x-delivery-limit":-1,"x-overflow":"drop-head","x-queue-mode":"lazy",` +
			`"x-queue-type":"quorum","x-quorum-initial-group-size":3}}`
		r.ask("root", "GET queues/%2F/new?columns=arguments").is("{" + arguments)
		r.unchanged(func() {
			r.ask("root", "DELETE queues/%2F/put").has(400, "PUT it", "import", "purge", "weida delete")
			r.ask("root", "DELETE queues/%2F/purged").has(400, "has messages")
		})
		r.do(`PUT queues/%2F/put {"durable":true,`+arguments, "DELETE queues/%2F/purged/contents")
		for _, name := range []string{"put", "purged", "empty", "new"} {
			r.ask("root", "DELETE queues/%2F/"+name).has(204)
		}
	})
}

// refoundAtVersion10 replaces the node with one whose queues were created at cluster version 10, without a record of
// the arguments that their specs do not show.
func (r rig) refoundAtVersion10() {
	marked := regexp.MustCompile(rabbitspec.DeclaredMark + `[\w=-]+(, )?`)
	entries := [][]byte{control.Command{Raise: &control.Raise{To: 10}}.Append(nil)}
	for _, q := range r.Any().Registry().Queues {
		q.Spec.AcceptedArguments = marked.ReplaceAllString(q.Spec.AcceptedArguments, "")
		m := control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: q.Metadata.Name, Queue: &q.Spec, At: 1}
		entries = append(entries, control.Command{Mutation: &m}.Append(nil))
	}
	r.Stop(0)
	r.Configs[0].Dir = filepath.Join(r.T.TempDir(), "refounded")
	testhook.Of(&r.Configs[0]).FirstEntries = entries
	r.Start(0)
	r.addClient("root", control.ClientSpec{Role: "admin"})
}
