//go:build system

package pagetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// These tests check that the console shows what is true, and asks what the command line asks.

// openConsole starts one node with the queues jobs and mail, which share the dead-letter queue failed.
func openConsole(t *testing.T, fragment string) *console {
	t.Helper()
	cluster := newCluster(t, 1, true)
	cluster.MakeQueue("failed", control.QueueSpec{})
	for _, name := range []string{"jobs", "mail"} {
		cluster.MakeQueue(name, control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "failed"}})
	}
	return &console{cluster: cluster, tab: openTab(t, cluster.url+fragment)}
}

// kill publishes a message that expires at once, and waits until failed has that many.
func (c *console) kill(queue, body string, ready uint64) {
	c.T.Helper()
	c.publish(queue, body, client.Message{Bytes: []byte(body), TTL: time.Millisecond})
	c.Until("the dead letter has arrived", func() bool { return c.Live("failed").Ready == ready })
}

func (c *console) deleteFailed() {
	c.T.Helper()
	c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "failed", Drain: new(control.Duration)})
	c.AwaitGone("failed")
}

func TestBrowserAsksBeforeItEndsDeadLetters(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := openConsole(t, "#/queues/failed")
	c.allowFailingRequests()
	c.open(action("delete"), "Delete failed?", "jobs loses its dead-letter queue", "mail loses its dead-letter queue")
	c.inspect("delete-losses")
	c.set("drainDeadline", "0s")
	c.submit("failed is being deleted")
	c.AwaitGone("failed")

	c.publish("jobs", "p", client.Message{Bytes: []byte("stuck"), TTL: time.Millisecond})
	c.visit("#/queues/jobs")
	c.shows("#queue-health", "dead letters wait")
	c.assert(`!` + textOf("#queue-health") + `.includes("healthy")`)
	c.shows("#queue-totals", "Dead, not yet moved 1")
	c.shows("#counts", "Dead letters do not count as rejected")
}

func TestBrowserListsOnlyOwnDeadLetters(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := openConsole(t, "")
	for i := range 6 {
		c.kill("mail", fmt.Sprint("foreign", i), uint64(i+1))
	}
	c.kill("jobs", "own", 7)
	c.visit("#/queues/jobs")
	c.shows("#dead", "Offset 6", "own")
	c.assert(`!` + textOf("#dead") + `.includes("foreign")`)
	c.assert(`[...document.forms].every((form) => typeof form.contains === "function" &&
		typeof form.matches === "function")`)
}

func TestBrowserRemovesNoMessageOfALaterQueue(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := openConsole(t, "")
	c.allowFailingRequests()
	c.kill("jobs", "old", 1)
	c.visit("#/queues/jobs")
	c.shows("#dead-summary", "1 moved")
	c.shows("#dead", "old")
	c.deleteFailed()
	c.MakeQueue("failed", control.QueueSpec{})
	c.publish("failed", "p", client.Message{Bytes: []byte("new")})
	c.open("#dead "+action("remove"), "Remove the message at offset 0?", "E5017")
	c.submit("Nothing was changed")
	if live := c.Live("failed"); live.Ready != 1 {
		t.Errorf("the new queue has %+v", live)
	}
}

func TestBrowserAsksBeforeAMoveIntoATimeToLive(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := openConsole(t, "")
	c.allowFailingRequests()
	c.MakeQueue("brief", control.QueueSpec{Delivery: control.DeliveryPolicy{TTL: control.Duration(time.Hour)}})
	c.publish("jobs", "p", client.Message{Bytes: []byte("job")})
	c.visit("#/queues/jobs")
	c.open("#peek "+action("move"), "1 message would be moved")
	c.set("to", "brief")
	c.submit("Not done yet.", "The target has a ttl")
	c.submit("Moved 1 message to brief")
}

func TestBrowserTestsRoutesWithHeaders(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := openConsole(t, "")
	c.MakeExchange("match", control.ExchangeHeaders, control.Binding{Queue: "mail", Headers: map[string]string{"to": "a"}})
	c.visit("#/exchanges/match")
	c.poll(visible("#route-headers"))
	c.asksRoute("", "without headers reaches no queue")
	c.fill("#route-headers", "to=a")
	c.asksRoute("", "with 1 header reaches 1 queue: mail")
	c.inspect("route-headers")

	for name, spec := range map[string]control.ExchangeSpec{
		"header":   {Type: control.ExchangeConsistentHash, HashHeader: "message_id", Delayed: true},
		"property": {Type: control.ExchangeConsistentHash, HashProperty: "message_id"},
	} {
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindExchange, Name: name, Exchange: &spec})
		c.Bind(name, control.Binding{Queue: "jobs", Key: "1"}, control.Binding{Queue: "mail", Key: "1"})
		c.visit("#/exchanges/" + name)
		c.shows("#exchange-notices", "It hashes the "+name)
		c.asksRoute("key", "This exchange hashes message_id")
		reached := make(map[string]bool)
		for i := 0; len(reached) < 2 && i < 64; i++ {
			c.fill("#route-headers", fmt.Sprint("message_id=", i))
			c.run(element("#route-result") + ".replaceChildren()")
			c.asksRoute("key", "reaches 1 queue")
			reached[eval[string](c.tab, textOf("#route-result a"))] = true
		}
		if len(reached) != 2 {
			t.Errorf("whatever the %s is, the key reaches %v", name, reached)
		}
	}
	c.visit("#/exchanges")
	c.shows("#exchanges-list", "header x-consistent-hash delayed")
}

func TestBrowserCountsDownToADueTime(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := openConsole(t, "")
	c.publish("jobs", "p", client.Message{Bytes: []byte("later"), Delay: 50 * time.Minute})
	c.visit("#/queues/jobs")
	c.matches("#peek .badge", `due in .*, at .*\d:\d\d:\d\d`)
	c.await(textOf("#peek .badge") + " !== " + literal(eval[string](c.tab, textOf("#peek .badge"))))
}

func TestBrowserRefusesValuesThatMeanSomethingElse(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := openConsole(t, "#/clients")
	c.open("#client-create", "New client")
	c.set("metadata.name", "shop", "spec.fingerprint", c.Identity("shop").Fingerprint().String())
	c.set("spec.publish", "jobs, mail")
	c.submit("write one name on each line")
	c.set("spec.publish", "jobs \n\"a, b\"", "spec.limits.connections", "0")
	c.submit("0 would set no limit")
	c.set("spec.limits.connections", "none")
	c.submit("Added shop.")
	if spec := c.clientSpec("shop"); !slices.Equal(spec.Publish, []string{"jobs", "a, b"}) || spec.Limits != nil {
		t.Errorf("the client has %+v", spec)
	}
}

func TestBrowserKnowsAConnectionAfterARestart(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	cluster := configureCluster(t, 1, false)
	cluster.Configs[0].AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true}
	cluster.start()
	connect := func(name string) {
		conn, err := amqp091.DialConfig(fmt.Sprint("amqp://", cluster.Nodes[0].AMQPAddr()),
			amqp091.Config{Properties: amqp091.Table{"connection_name": name}})
		check(t, err)
		t.Cleanup(func() { conn.Close() })
	}
	connect("former")
	c := &console{cluster: cluster, tab: openTab(t, cluster.url+"#/connections")}
	c.allowFailingRequests()
	c.shows("#amqp-connections", "n1 #1 guest former")
	link := eval[string](c.tab, element("#amqp-connections a")+".hash")
	c.Restart(0)
	connect("later")
	c.shows("#amqp-connections", "n1 #1 guest later")
	c.visit(link)
	c.shows("#connection-notices", "This connection has ended")
	c.assert("!" + visible("#connection "+action("close-connection")))
}

func TestBrowserShowsNoTotalWithoutAMajority(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	cluster := newCluster(t, 3, true)
	cluster.MakeQueue("jobs", control.QueueSpec{Replicas: 3})
	cluster.publish("jobs", "p", make([]client.Message, 2)...)
	c := &console{cluster: cluster, tab: openTab(t, cluster.url)}
	c.shows("#totals", "Messages 2")
	c.Stop(1, 2)
	c.shows("#totals", "Messages unknown")
	c.inspect("no-majority")
}
