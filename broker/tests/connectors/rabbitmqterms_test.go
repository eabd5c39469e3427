//go:build full

package connectors_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/connector/rabbitmq"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
)

// The listener, the import and a connector's source must make the same of RabbitMQ's terms. The source dials a real
// socket, so the test does not run in virtual time.
func TestEveryWayInAgrees(t *testing.T) {
	c := inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminPort, inprocess.AdminRole, func(c *broker.Config) {
		c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
	})
	address := c.Any().AMQPAddr().String()
	var conn *amqp091.Connection
	c.Until("the listener serves the newest version", func() bool {
		if c.Any().Registry().ClusterVersion == control.MaxClusterVersion {
			conn, _ = amqp091.Dial("amqp://guest:guest@" + address + "/shop")
		}
		return conn != nil && !conn.IsClosed()
	})
	defer conn.Close()
	ch, err := conn.Channel()
	c.Check(err)
	compareQueues(c, ch)
	compareExchanges(c, ch)
	compareMessages(c, ch, address)
}

// imported converts a file with some sections, in the virtual host shop.
func imported(c *inprocess.Cluster, sections map[string][]amqp091.Table) *definitions.Result {
	text, err := json.Marshal(sections)
	c.Check(err)
	r, err := definitions.Convert(text, definitions.Options{Replicas: 1, VirtualHost: "shop"})
	c.Check(err)
	return r
}

func compareQueues(c *inprocess.Cluster, ch *amqp091.Channel) {
	missing := rabbitspec.QueueArguments()
	for i, arguments := range []amqp091.Table{
		{
			"x-message-ttl": 0, "x-consumer-timeout": 60_000, "x-expires": 3_600_000, "x-max-length": 0,
			"x-max-length-bytes": 4096, "x-overflow": "drop-head", "x-dead-letter-exchange": "dead",
			"x-dead-letter-routing-key": "", "x-queue-type": "classic", "x-queue-mode": "lazy",
		},
		{
			"x-max-length": 5, "x-max-length-bytes": 4096, "x-overflow": "reject-publish", "x-dead-letter-exchange": "",
			"x-weida-group-concurrency": 2, "x-weida-group-messages": 3, "x-queue-type": "quorum", "x-max-priority": 9,
		},
		{"x-delivery-limit": 3, "x-single-active-consumer": true, "x-dead-letter-strategy": "at-least-once"},
		{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q0", "x-queue-version": 2},
		{"x-delivery-limit": -1, "x-quorum-initial-group-size": 1, "x-queue-leader-locator": "balanced"},
		{"x-max-age": false, "x-stream-max-segment-size-bytes": false, "x-queue-master-locator": "random"},
		{
			"x-queue-type": "stream", "x-max-age": "7D", "x-max-length-bytes": int64(20e9), "x-initial-cluster-size": 1,
			"x-stream-filter-size-bytes": 32,
		},
		{"x-message-deduplication": false, "own": []any{1, 0.5, nil, amqp091.Table{"a": "<"}}},
	} { // each has at most one argument without an effect, because the library sends them in any order
		name, durable, autoDelete := fmt.Sprint("q", i), i != 2, i == 3
		_, err := ch.QueueDeclare(name, durable, autoDelete, false, false, arguments)
		c.Check(err)
		r := imported(c, map[string][]amqp091.Table{
			"queues": {{"name": name, "durable": durable, "auto_delete": autoDelete, "arguments": arguments}},
		})
		declared := c.Queue("shop/" + name)
		readBack := definitions.ReadBack(&declared, "shop/").Arguments
		for argument, value := range arguments {
			want, err := json.Marshal(value)
			c.Check(err)
			got, err := json.Marshal(readBack[argument])
			c.Check(err)
			if string(got) != string(want) {
				c.T.Errorf("%s=%s reads back as %s", argument, want, got)
			}
		}
		declared.Spec.AcceptedArguments = "" // it serves that reading, for which an import has DeclaredArguments
		if got := r.Queues[0].Spec.WithDefaults(); !reflect.DeepEqual(got, declared.Spec) {
			c.T.Errorf("%v:\nimported %+v\ndeclared %+v", arguments, got, declared.Spec)
		}
		missing = slices.DeleteFunc(missing, func(name string) bool { return arguments[name] != nil })
	}
	if len(missing) > 0 {
		c.T.Errorf("no queue has the arguments %q", missing)
	}
}

func compareExchanges(c *inprocess.Cluster, ch *amqp091.Channel) {
	arguments := amqp091.Table{"alternate-exchange": "rest", "team": 7}
	filter := amqp091.Table{"x-match": "any", "n": 1, "share": 0.5, "ok": true, "present": nil, "list": []any{"a", 2}}
	c.Check(ch.ExchangeDeclare("x", "headers", false, true, true, false, arguments))
	c.Check(ch.QueueBind("q0", "key", "x", false, filter))
	got := imported(c, map[string][]amqp091.Table{
		"queues": {{"name": "q0"}},
		"exchanges": {{
			"name": "x", "type": "headers", "durable": false, "auto_delete": true, "internal": true, "arguments": arguments,
		}},
		"bindings": {{
			"source": "x", "destination": "q0", "destination_type": "queue", "routing_key": "key", "arguments": filter,
		}},
	}).Exchanges[0].Spec
	if want := c.Any().Registry().Exchanges[0].Spec; got.Own() != want {
		c.T.Errorf("imported %+v\ndeclared %+v", got.Own(), want)
	}
	bound, err := c.Admin(0).Bindings(c.Ctx, "shop/x", adminclient.ListOptions{})
	c.Check(err)
	if !reflect.DeepEqual(got.Bindings[0], bound[0].Binding) {
		c.T.Errorf("imported %+v\nbound    %+v", got.Bindings[0], bound[0].Binding)
	}
}

// compareMessages lets a source read the listener as it would read RabbitMQ. A consumer must not be able to tell its
// message from the one that was published.
func compareMessages(c *inprocess.Cluster, ch *amqp091.Channel, address string) {
	for _, name := range []string{"published", "old", "moved"} {
		_, err := ch.QueueDeclare(name, true, false, false, false, nil)
		c.Check(err)
	}
	remote, err := rabbitmq.Driver{}.Parse(driver.Spec{
		Source: true, Address: "amqp://" + address + "/shop", Policy: map[string]string{"queue": "old"},
	})
	c.Check(err)
	source, err := remote.OpenSource(c.Ctx,
		driver.Options{Window: 8, Credentials: driver.Credentials{User: "guest", Password: "guest"}})
	c.Check(err)
	defer source.Close()
	native := c.Client()
	// Like a source, an admin's replay may pass a user-id on.
	producer := c.Producer(native, "shop/moved", client.ProducerOptions{ID: "replay-1", Want: wire.Stored(wire.Written)})
	read := func(queue string) (stored string, _ amqp091.Delivery) {
		delivery, _, err := ch.Get(queue, false)
		c.Check(err)
		for d := range c.Each(native.Peek(c.Ctx, "shop/"+queue, client.PeekOptions{})) {
			stored = fmt.Sprint(d.Priority(), " ", d.Group()) // of the newest
		}
		delivery.DeliveryTag, delivery.RoutingKey = 0, ""
		delete(delivery.Headers, driver.HeaderKey) // the source keeps the routing key
		return stored, delivery
	}
	for want, p := range map[string]amqp091.Publishing{
		"200 eu": {
			ContentType: "text/plain", ContentEncoding: "gzip", Priority: 200, CorrelationId: "c", ReplyTo: "r",
			Expiration: "3600000", MessageId: "m", Timestamp: time.Unix(1_700_000_000, 0), Type: "t", UserId: "guest",
			AppId: "a", Body: []byte("body"), Headers: amqp091.Table{
				"x-weida-group": "eu", "Text": "a", "n": int32(-1), "ok": true, "void": nil, "list": []any{"a", int64(2)},
				"table": amqp091.Table{"share": 0.5}, "at": time.Unix(1, 0), "raw": []byte{0xff},
			},
		},
		"3 17": {Priority: 3, Headers: amqp091.Table{"x-weida-group": int32(17)}},
	} {
		p.DeliveryMode = amqp091.Persistent
		c.Check(ch.Publish("", "published", false, false, p))
		c.Check(ch.Publish("", "old", false, false, p))
		received, err := source.Receive(c.Ctx)
		c.Check(err)
		c.Publish(producer, client.Message{Bytes: received[0].Body, Headers: received[0].Headers})
		published, first := read("published")
		moved, second := read("moved")
		if published != want || moved != want || !reflect.DeepEqual(first, second) {
			c.T.Errorf("want the priority and group %q:\npublished %q %+v\nmoved     %q %+v", want, published, first,
				moved, second)
		}
	}
}
