//go:build system

package pagetest

import (
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// The charts have the load from before the console was opened. A node's page shows another node.
func TestBrowserRecordedActivityAndNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, 3, true)
	c.MakeQueue("orders", control.QueueSpec{Placement: control.PlacementSpec{Nodes: []string{"n2"}}})
	load := newTraffic(t, c.client)
	load.publish("orders", control.Flushed, 50*time.Millisecond)
	time.Sleep(20 * time.Second)
	load.stop()

	p := openTab(t, c.url)
	// In the first seconds, the page itself cannot have collected a line of ten seconds.
	filled := func(charts ...string) {
		t.Helper()
		for _, chart := range charts {
			p.await(fmt.Sprintf(`[...document.querySelectorAll("#%s-chart path.solid")].some((line) =>
				line.getBBox().width > line.ownerSVGElement.clientWidth * 8 / 120 && line.getBBox().height > 0)`, chart))
		}
	}
	filled("depth", "rates", "latency")
	p.inspect("filled-charts")
	p.visitQueue("orders")
	filled("queue-depth", "queue-rates")

	p.visit("#/")
	p.poll(visible(`#nodes a[href$="/n2"]`))
	p.press(`#nodes a[href$="/n2"]`)
	p.shows("#node-facts", "Release v9.9.9", c.Configs[1].Listen, "voter")
	p.matches("#node-totals", `^Replicas 1 .* Memory [\d.]+ [MG]iB Descriptors [1-9][\d,]* Free disk [\d.]+ .iB Running`)
	p.matches("#node-resources", `^Memory budget [\d.]+ .iB .* Open descriptors [\d,]+ of [\d,]+ Disk ok`)
	p.inspect("node")
	c.Stop(1)
	p.shows("#node", "unreachable", "It does not answer", "Release –")
	p.visit("#/nodes/n9")
	p.shows("#node", "There is no node with this name.")
}

func TestBrowserStalledQueue(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := newFakeNode(3)
	live := n.facts.Groups[3].Live
	live.Ready, live.Unsettled, live.StalledSeconds = 1, 1, 75
	server := httptest.NewServer(admin.NewHandler(n, admin.Options{Node: "n1"}))
	t.Cleanup(server.Close)
	p := openTab(t, "about:blank")
	p.allowFailingRequests()
	p.load(server.URL)
	p.shows(row("q00002"), "stalled")
	p.shows("#problems", "stalled queue/q00002", "settled none for 1m15s")
	p.assert(`!` + textOf(row("q00002")) + `.includes("healthy")`)
	p.visitQueue("q00002")
	p.shows("#queue-notices", "Stalled: Consumers have held messages and settled none for 1 min 15 s.")
	p.shows("#queue-health", "stalled")
}
