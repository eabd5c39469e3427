//go:build system

package pagetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// The overview follows a cluster under load, and through the loss of a node.
func TestBrowserOverview(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := newCluster(t, 3, true)
	c.MakeQueue("orders", control.QueueSpec{Replicas: 3})
	c.MakeQueue("backlog", control.QueueSpec{Replicas: 3})
	// Only another node measures these two levels.
	onN2 := control.PlacementSpec{Nodes: []string{"n2"}}
	c.MakeQueue("audit", control.QueueSpec{Replicas: 1, Placement: onN2})
	c.MakeQueue("clicks", control.QueueSpec{Replicas: 1, Placement: onN2, Durability: control.Written})
	c.publish("backlog", "importer", make([]client.Message, 3)...)
	load := newTraffic(t, c.client)
	load.publish("orders", control.Flushed, 50*time.Millisecond)
	load.publish("audit", control.Flushed, 50*time.Millisecond)
	load.publish("clicks", control.Written, 50*time.Millisecond)
	load.consume("orders", 0)

	p := openTab(t, c.url)
	p.shows("#health", "Healthy")
	p.shows("footer", "weida v9.9.9")
	p.matches("#nodes", `^n1 \S+ up .* n2 \S+ up 4 replicas .* n3 \S+ up 2 replicas`)
	const positive = `(0\.)?\d*[1-9][\d.]*`
	const size = `[\d.]+ (Ki)?B `
	p.matches(row("orders"), `^orders healthy \d+ \d+ `+size+positive+` `+positive+` `)
	p.matches(row("audit"), `^audit healthy \S+ 0 `+size+positive+` 0 .* 0 1 n2$`)
	p.matches(row("backlog"), `^backlog healthy 3 0 0 B 0 0 .*\d s 0 3 n\d$`)
	p.matches("#totals", `^Queues 4 Messages \S+ In per second `+positive)
	for _, level := range []string{"stored:written", "stored:flushed", "replicated:flushed"} {
		p.matches("#latency-chart", level+` p50 [\d.]+ [µm]?s · p99 [\d.]+ [µm]?s`)
	}
	for chart, lines := range map[string]int{"latency": 6, "depth": 2, "rates": 2} {
		p.await(fmt.Sprintf(`[...document.querySelectorAll("#%s-chart path:is(.solid, .dashed)")]
			.filter((l) => l.getTotalLength() > 4).length === %d`, chart, lines))
	}
	p.matches("#rates-chart", ` In `+positive+` Out `+positive+`$`)
	p.matches("#depth-chart", ` Depth \d+ Unsettled \d+$`)
	p.inspect("overview")
	p.do(chromedp.SendKeys(chromedp.CSS("#overview .range"), kb.End))
	p.shows("#depth-chart", "60 min ago")
	load.stop()
	checkPercentiles(p)

	c.Stop(2)
	p.shows("#problems", "unreachable node/n3", "degraded queue/orders 2 of 3 voters are in sync")
	p.matches("#health", `^\d problems$`)
	p.shows("#latency-note", "No latency measurements from n3.")
	p.inspect("overview-problems")
	p.press(`#problems a[href$="/orders"]`)
	p.shows("#queue-health", "degraded")
	p.shows("#replicas", "n3 unreachable")
}

// checkPercentiles gives the chart's arithmetic two nodes that count on, one that restarts and one that appears.
func checkPercentiles(p *tab) {
	p.run(`import("./modules/histogram.js").then(({increase, percentile}) => {
		const node = (node, counts, count) => ({node, levels: {x: {bounds: [1, 2, 4], counts, count}}});
		const sum = increase(
			{nodes: [node("a", [5, 5, 5], 5), node("b", [0, 0, 0], 0), node("c", [9, 9, 9], 9)]},
			{nodes: [node("a", [45, 65, 65], 65), node("b", [0, 0, 39], 40), node("c", [1, 1, 1], 1),
				node("d", [7, 7, 7], 7)]},
			"x");
		window.computed = [sum.count, ...[0.2, 0.5, 0.99, 1].map((share) => percentile(sum, share))].join(" ");
	})`)
	p.await(`window.computed`)
	p.assert(`window.computed === "100 0.5 1.5 4 4"`)
}

// A new node shows what to do first, and how to enable messages. While it is down, its data is marked as old.
func TestBrowserOneNodeWithoutMessages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := newCluster(t, 1, false)
	p := openTab(t, c.url)
	p.shows("#queues-empty", "There are no queues yet.")
	p.shows("#latency-chart", "No recent publishes.")

	c.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "jobs-dead"}})
	p.press(row("jobs") + " a")
	p.shows("#messages-off", "Messages are disabled on this port", "adminMessages: true")
	p.shows("#dead-summary", "0 moved to jobs-dead")
	p.shows("#replicas", "n1 in sync owner")
	p.shows("#consumers", "No consumer is subscribed.")
	p.assert(`["peek", "publish", "dead"].every((id) => !document.getElementById(id).checkVisibility())`)

	p.allowFailingRequests()
	c.Stop(0)
	p.shows("#offline", "The node does not answer.", "The data below is from")
	p.shows("#health", "No connection")
	p.shows("#policy", "1 replica, flushed")
	p.assert(`getComputedStyle(` + element("#queue") + `).opacity < 1`)
	p.inspect("offline")
	p.open(action("purge"), "Purge jobs?")
	p.press("#dialog-submit")
	p.shows("#dialog-note", "The change may or may not have happened. The node does not answer.")
	p.press("#dialog-cancel")

	c.Configs[0].AdminMessages = true
	c.Start(0)
	p.shows("#publish", "Wanted evidence")
	p.await(element("#offline") + ".hidden")

	p.run(`location.hash = "#/queues/nothing%"`)
	p.shows("#queue", "nothing%", "There is no queue with this name.")
}
