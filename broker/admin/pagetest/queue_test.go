//go:build system

package pagetest

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// markup makes an element and sets a variable if a page takes it for HTML.
const markup = `<img src=x onerror="window.ran=1">`

// A queue's view shows its state, dead letters and messages, and publishes. All that users wrote stays text.
func TestBrowserQueueView(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const name, dead = "eu/#?%41 é" + markup, "dead" + markup
	c := newCluster(t, 3, true)
	c.MakeQueue(dead, control.QueueSpec{Replicas: 3})
	c.MakeQueue(name, control.QueueSpec{Replicas: 3, Compression: "s2", Delivery: control.DeliveryPolicy{
		MaxAttempts: 5, DeadLetterQueue: dead, AckTimeout: control.Duration(time.Hour),
		Backoff: control.Backoff{Initial: control.Duration(time.Second), Max: control.Duration(time.Minute)},
	}})
	c.publish(name, "shop"+markup,
		client.Message{Bytes: []byte("poison" + markup), Headers: wire.Headers{{Key: "trace", Value: "t1"}}},
		client.Message{Bytes: []byte("held")},
		client.Message{
			Bytes: []byte("</pre>" + markup + "\x1b\u202e"), Headers: wire.Headers{{Key: "note", Value: markup}},
		},
		client.Message{Bytes: []byte{0xff, 0, 0x3c}, Headers: wire.Headers{{Key: "raw", Value: "\xfe"}}},
		client.Message{Bytes: []byte(strings.Repeat("long ", 2000))},
		client.Message{Bytes: []byte("fifth")}, client.Message{Bytes: []byte("sixth")},
		client.Message{Bytes: []byte("seventh"), Delay: time.Hour})
	rejectOneAndHoldOne(c, name, "worker"+markup)

	p := openTab(t, c.url+"#/queues/"+url.PathEscape(name))
	p.shows("#queue-title", name)
	p.shows("#queue-health", "healthy")
	p.shows("#policy", "3 replicas, flushed", "at most 5", "1s, doubling up to 1m", "Ack timeout 1h Time", dead)
	p.shows("#policy", "Compression s2")
	p.shows("#counts", "Published 8")
	p.shows("#voters", "Current voters n1, n2, n3", "Committed voters n1, n2, n3")
	p.shows("#replicas", "n1 in sync", "n2 in sync", "n3 in sync", "leader", "follower")
	p.shows("#consumers", "worker"+markup)
	p.shows("#backlog-reasons", "ready: every consumer is busy", "unsettled: held by 1 consumer", "1 delayed: the first")
	p.shows("#holders", "worker"+markup, "127.0.0.1:", "connected")
	p.shows("#peek", " old", "by worker"+markup+" from 127.0.0.1:")
	p.shows("#producers", "shop"+markup+" disconnected")
	p.shows("#dead-summary", "1 moved to "+dead+", 0 waiting")
	p.shows("#dead", " in "+name+", offset 0", "trace t1", "poison"+markup)
	p.matches("#dead", `rejected after [1-5] attempts? in`)
	p.shows("#peek", "</pre>"+markup+`\u001b\u202e`, "note "+markup, "raw (binary) fe ff 00 3c",
		"only the start is shown")
	p.press("#peek .line .line button:last-child")
	p.shows("#peek", "due in", "seventh")

	p.fill("#publish-headers", "no colon")
	p.press("#publish-send")
	p.shows("#publish-result", "Not sent. Line 1 of the headers")
	p.fill("#publish-headers", "Greeting: grüße "+markup)
	p.fill("#publish-want", "replicated:3:flushed")
	p.do(chromedp.SendKeys(chromedp.CSS("#publish-body"), "typed"+markup))
	p.awaitRefresh()
	p.assert(`document.activeElement.id === "publish-body"`)
	c.Until("a publish is confirmed", func() bool { // an election can make one fail
		p.press("#publish-send")
		p.matches("#publish-result", "^(Confirmed|Below|Refused|Indeterminate)")
		result := eval[string](p, textOf("#publish-result"))
		t.Log(result)
		return strings.HasPrefix(result, "Confirmed")
	})
	p.matches("#publish-result", `^Confirmed: replicated:3:flushed 3 replicas have flushed it\. Offset \d+`)
	p.shows("#peek", "Offset 8", "Greeting grüße "+markup, "typed"+markup)

	// A peek that gets no answer is repeated.
	p.run(`const answering = fetch;
		window.fetch = (url, options) =>
			window.lost && url.includes("/messages") ? Promise.reject() : answering(url, options);
		window.lost = true`)
	p.press("#peek .offset")
	p.shows("#peek", "The node does not answer.")
	p.run(`window.lost = false`)
	p.poll(textOf("#peek") + `.includes("Offset 8")`)

	p.allowFailingRequests()
	p.fill("#publish-headers", "big: "+strings.Repeat("x", 280_000))
	p.press("#publish-send")
	p.shows("#publish-result", "Refused.", "headers")

	p.inspect("queue-full")
	p.press("#back")
	p.shows(row(name), name)
	p.assert(`document.querySelector("img") === null && window.ran === undefined`)
}

// rejectOneAndHoldOne leaves a consumer attached that takes no further message.
func rejectOneAndHoldOne(c *cluster, queue, subscription string) {
	k := c.Consumer(c.client, queue, client.ConsumerOptions{Subscription: subscription, Credit: 1})
	c.T.Cleanup(k.Close)
	for d := range c.Each(k.Deliveries(c.Ctx)) {
		if d.Offset > 0 {
			return
		}
		c.Check(d.Reject(c.Ctx))
	}
}

// awaitRefresh waits until the page has shown an overview that it read after this call. A round starts only after the
// one before has been shown.
func (p *tab) awaitRefresh() {
	p.t.Helper()
	p.run(`performance.clearResourceTimings()`)
	p.await(`performance.getEntriesByType("resource").filter((r) => r.name.includes("/v1/overview?")).length >= 2`)
}

// The deepest and the oldest groups show with their holders, and their names stay text.
func TestBrowserMessageGroups(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := newCluster(t, 1, true)
	c.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{GroupConcurrency: 1}})
	old, deep := client.Message{Group: "old" + markup}, client.Message{Group: "deep"}
	c.publish("jobs", "shop", old, old, deep, deep, deep)
	rejectOneAndHoldOne(c, "jobs", "worker"+markup)

	p := openTab(t, c.url+"#/queues/jobs")
	p.shows("#policy", "Group concurrency 1")
	p.shows("#message-groups-count", "2 of 2")
	p.shows("#message-groups tbody tr:first-child", "deep 2 1", "held for", "by worker"+markup)
	p.fill("#message-groups-order", "oldest")
	p.shows("#message-groups tbody tr:first-child", "old"+markup)
}
