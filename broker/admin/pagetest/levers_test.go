//go:build system

package pagetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/schedule"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
)

// An operator stops a queue, frees what a hung worker holds, and takes out single messages, matches and a group.
func TestBrowserLevers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := configureCluster(t, 1, true)
	c.Configs[0].AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true, Declare: "admin"}
	c.start()
	c.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{GroupConcurrency: 1}})
	c.MakeQueue("parked", control.QueueSpec{})
	var messages []client.Message
	for i := range 600 {
		messages = append(messages, client.Message{Group: []string{"acme", markup}[i%2], Bytes: fmt.Append(nil, "order ", i)})
	}
	c.publish("jobs", "shop", messages...)
	worker := func() *amqp091.Connection {
		conn, err := amqp091.DialConfig(fmt.Sprint("amqp://", c.Nodes[0].AMQPAddr()),
			amqp091.Config{Heartbeat: inprocess.Timeout, Properties: amqp091.Table{"connection_name": "mailer"}})
		check(t, err)
		t.Cleanup(func() { conn.Close() })
		ch, err := conn.Channel()
		check(t, err)
		check(t, ch.Qos(1, 0, false))
		_, err = ch.QueueDeclare("", false, false, true, false, nil)
		check(t, err)
		_, err = ch.Consume("jobs", "hung", false, false, false, false, nil)
		check(t, err)
		return conn
	}
	worker()
	holds := func(queue string, ready, unsettled uint64) {
		t.Helper()
		c.Until(fmt.Sprint(queue, " has ", ready, " ready and ", unsettled, " unsettled"), func() bool {
			l := c.Live(queue)
			return l.Ready == ready && l.Unsettled == unsettled
		})
	}
	holds("jobs", 599, 1)
	p := openTab(t, c.url+"#/queues/jobs")
	p.allowFailingRequests()

	p.open(action("pause"), "Pause jobs?")
	p.set("for", "soon")
	p.submit("Refused.")
	p.set("for", "30m")
	p.submit("Paused jobs.")
	p.shows("#queue-notices", "Paused:", "The queue resumes in")
	p.shows("#queue-health", "paused")
	p.shows("#holders", "hung mailer")
	p.inspect("paused")

	find := func(name, value string, texts ...string) {
		t.Helper()
		p.run(element("#peek .search") + ".reset()")
		p.fill(`#peek [name="search-`+name+`"]`, value)
		p.press("#peek .search button")
		p.shows("#peek", texts...)
	}
	find("header", "no value", "KEY=VALUE")
	find("matches", "order (", "missing closing )")
	find("matches", `order 5[78]7\b`, "Offset 577", "Offset 587", "to the end")
	find("contains", "order 59", "Offset 59", "Offset 593", "up to offset 594")
	p.inspect("search")
	p.open(`#peek [data-key="59"] `+action("remove"), "Remove the message at offset 59?", "1 message would be removed.")
	p.submit("Removed 1 message.")
	p.open("#peek .matches "+action("move"), "that contain “order 59”", "10 messages would be moved.")
	p.inspect("move")
	p.set("to", "nowhere")
	p.submit("Refused.", "nowhere")
	p.set("to", "parked")
	p.submit("Moved 10 messages to parked.")
	holds("parked", 10, 0)
	p.shows("#peek", "None of these messages matches.", "to the end")

	group := `#message-groups [data-key="acme"] ` + action("remove")
	p.cancels(group)
	p.open(group, "of the group “acme”", "294 messages would be removed.", "Consumers hold 1 more")
	p.submit("Removed 294 messages.", "Left with consumers: 1.")
	holds("jobs", 294, 1)
	p.open("#holders "+action("close-consumer"), `consumer tag "hung"`, "It holds 1 message.")
	p.inspect("close-consumer")
	p.submit("1 message returned.")
	holds("jobs", 295, 0)

	p.visit("#/")
	p.poll(showing(row("jobs"), []string{"paused"}))
	p.visitQueue("jobs")
	second := worker()
	p.open(action("resume"), "Resume jobs?")
	p.submit("Resumed jobs.")
	holds("jobs", 294, 1)
	worker() // it has the same consumer tag
	holds("jobs", 293, 2)

	p.visit("#/connections")
	p.open("#amqp-consumers tbody tr:last-child "+action("close-consumer"), "It holds 1 message.")
	p.submit("1 message returned.")
	p.open(`#amqp-connections [data-name="n1/2"]`, "Close the connection n1/2?", "The temporary queue amq.gen-")
	p.inspect("close-connection")
	p.submit("Closed the connection. 1 message returned.")
	c.Until("the connection is closed", second.IsClosed)
	holds("jobs", 295, 0)

	p.visitQueue("jobs")
	p.poll(visible("#publish-group"))
	p.fill("#publish-group", "new ü")
	p.fill("#publish-priority", "7")
	p.press("#publish-send")
	p.shows("#publish-result", "Confirmed")
	find("group", "new ü", "Offset 600", "weida-priority 7")
	p.assert(`document.querySelector("img") === null && window.ran === undefined`)
}

// The page, the connection and the queue are on three nodes, and that of the queue is down.
func TestBrowserWarnsOfAnUnreachedQueue(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := configureCluster(t, 3, true)
	c.Configs[1].AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true}
	c.start()
	var queue string
	for i := 0; queue == "" || c.Queue(queue).Status.Placement[0].Node != c.Identity("n3").Fingerprint().String(); i++ {
		queue = fmt.Sprint("bounded", i)
		c.MakeQueue(queue, control.QueueSpec{Replicas: 1, Delivery: control.DeliveryPolicy{MaxLength: 1}})
	}
	conn, err := amqp091.Dial(fmt.Sprint("amqp://", c.Nodes[1].AMQPAddr()))
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	_, err = ch.Consume(queue, "hung", false, false, false, false, nil)
	check(t, err)
	p := openTab(t, c.url+"#/connections")
	const button = `#amqp-connections [data-name="n2/1"]`
	p.poll(visible(button))
	c.Stop(2)
	p.open(button, "No leader answers for "+queue)
	p.submit("Closed the connection. No leader answers for " + queue)
}

// A client is offered only the levers that it may use, and its charts have only its own queues.
func TestBrowserLeversOfAClient(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newConsole(t)
	for name, count := range map[string]int{"shop/jobs": 2, "payroll": 40} {
		c.MakeQueue(name, control.QueueSpec{})
		c.publish(name, "p", make([]client.Message, count)...)
	}
	c.tab = openTab(t, "about:blank", chromedp.IgnoreCertErrors)
	c.allowFailingRequests()
	c.load("https://" + c.Configs[0].HTTPS.Listen)
	c.enterToken(tokenOf(operator))
	c.become(shopUser)
	c.visitQueue("shop/jobs")
	c.shows("#peek", "Search", "Offset 1")
	for _, selector := range []string{action("pause"), action("remove"), action("move"), "#tab-defaults"} {
		c.poll("!" + visible(selector))
	}
	c.until("the latest point has only the client's queue", func() bool {
		c.run(`import("./modules/api.js").then(({get}) => get("v1/activity")).then((a) => { window.recorded = a; })`)
		return eval[bool](c.tab, `window.recorded?.points.at(-1)?.depth === 2`)
	})
	c.assert(`recorded.points.every(({depth, latency}) => depth <= 2 && !latency)`)

	c.become(shopOwner)
	c.open(action("pause"), "Pause shop/jobs?")
	c.refusedAs(shopUser, shopOwner, action("pause"))
	c.submit("Paused shop/jobs.")
	c.press("#peek .offset")
	c.open("#peek "+action("move"), "1 message would be moved.")
	c.set("to", "payroll")
	c.submit("Refused.", "publish")
}

// The messages are due in the reverse order of their offsets, and need two requests.
func TestBrowserMovesDelayedMessagesInOrder(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const n = 300
	c := configureCluster(t, 1, true)
	c.start()
	c.MakeQueue("jobs", control.QueueSpec{})
	c.MakeQueue("parked", control.QueueSpec{})
	first := time.Now().Add(3 * time.Second).UnixMilli()
	var messages []client.Message
	for i := int64(n - 1); i >= 0; i-- {
		due := wire.Headers{{Key: schedule.Header, Value: schedule.At(first + i)}}
		messages = append(messages, client.Message{Headers: due, Bytes: fmt.Append(nil, "order ", i)})
	}
	c.publish("jobs", "shop", messages...)
	c.Until("all are due", func() bool { return c.Live("jobs").Ready == n })
	p := openTab(t, c.url+"#/queues/jobs")
	p.poll(visible(`#peek [name="search-contains"]`))
	p.fill(`#peek [name="search-contains"]`, "order")
	p.press("#peek .search button")
	p.shows("#peek", "up to offset")
	p.open("#peek .matches "+action("move"), "300 messages would be moved.")
	p.set("to", "parked")
	p.submit("Moved 300 messages to parked.")
	reader := c.Client()
	defer reader.Close()
	for d := range c.Each(reader.Peek(c.Ctx, "parked", client.PeekOptions{Count: n})) {
		if body := string(c.Body(d)); body != fmt.Sprint("order ", d.Offset) {
			t.Fatalf("message %d is %s", d.Offset, body)
		}
	}
}
