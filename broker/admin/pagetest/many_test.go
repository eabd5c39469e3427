//go:build system

package pagetest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"weida/broker/admin"
	"weida/broker/admin/admintest"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// fakeNode owns queues q00000, q00001 …, each with as many messages as its number says.
type fakeNode struct {
	admintest.IdleNode
	registry status.Registry
	state    *control.State // has the same names and uids of queues
	facts    status.Facts
}

func newFakeNode(queues int) *fakeNode {
	n := &fakeNode{facts: status.Facts{Node: 1, Name: "n1", Groups: []status.Group{{ID: 1, Role: status.RoleOwner}}}}
	n.registry.Nodes = []control.Node{{
		Metadata: control.Metadata{Name: "n1", UID: 1}, Status: control.NodeStatus{State: control.NodeMember, Voter: true},
	}}
	n.state = control.NewState()
	for i := range uint64(queues) {
		name := fmt.Sprintf("q%05d", i)
		n.state.Apply(10+i, control.Command{Mutation: &control.Mutation{
			Verb: control.Create, Kind: control.KindQueue, Name: name, At: 1, Queue: new(control.QueueSpec),
		}})
		n.registry.Queues = append(n.registry.Queues, control.Queue{
			Kind:     control.KindQueue,
			Metadata: control.Metadata{Name: name, UID: 10 + i}, Spec: control.QueueSpec{Replicas: 1},
			Status: control.Status{Phase: control.Ready},
		})
		n.facts.Groups = append(n.facts.Groups, status.Group{
			ID: 10 + i, Queue: name, Role: status.RoleOwner, Live: &status.Live{Leader: "n1", In: i, Ready: i},
		})
	}
	return n
}

func (n *fakeNode) Registry() status.Registry { return n.registry }

func (n *fakeNode) RegistryOfName(string) status.Registry { return n.registry }
func (n *fakeNode) Local() status.Facts                   { return n.facts }

func (n *fakeNode) ReadState(f func(*control.State)) { f(n.state) }

func (n *fakeNode) Nodes() []control.Node { return n.registry.Nodes }

func (n *fakeNode) GroupFacts(context.Context, uint64) []status.Facts { return []status.Facts{n.facts} }

// With 10,000 queues the document and the answers stay small, and the keyboard reaches every queue.
func TestBrowserManyQueues(t *testing.T) {
	tier.System(t)
	t.Parallel()
	var polls atomic.Int64
	fake := newFakeNode(10_000)
	fake.registry.Clients = manyClients(10_000)
	node := admin.NewHandler(fake, admin.Options{Node: "n1"})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			polls.Add(1)
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p := openTab(t, server.URL)
	p.shows("#totals", "Queues 10,000 Messages 49,995,000")
	p.shows("#queues-range", "1–25 of 10,000 queues · sampled every 10 s")
	p.press("#queues-next")
	p.shows("#queues tr", "q00025")
	p.press(`[data-sort="depth"]`)
	p.shows("#queues tr", "q09999 healthy 9,999")
	p.inspect("many-queues")
	p.search("Q004")
	p.shows("#queues-range", "1–25 of 100 queues")
	p.shows("#queues tr", "q00499")

	p.do(chromedp.Reload())
	p.shows("#queues tr", "q00499")
	p.run(element(row("q00490")+" a") + `.focus(); getSelection().selectAllChildren(` + element(row("q00480")+" a") + `)`)
	p.awaitRefresh()
	p.assert(`document.activeElement.innerText === "q00490" && String(getSelection()) === "q00480"`)
	p.assert(element("#search") + `.value === "Q004"`)
	p.assert(`document.querySelectorAll("*").length < 1000`)
	p.assert(`performance.getEntriesByType("resource").every((r) => r.decodedBodySize < 16384)`)

	// The focused row keeps the focus when the order changes under it.
	p.run(`location.hash = "#/?search=Q0049&sort=depth"`)
	p.shows("#queues-range", "10 queues")
	p.shows("#queues tr", "q00490")
	p.assert(`document.activeElement.innerText === "q00490"`)
	p.search("x")
	p.shows("#queues-empty", "No queue's name contains")
	checkManyClients(p)

	// A headless browser never hides its tab. Each of the two pollers may have a request under way.
	const setHidden = `Object.defineProperty(document, "hidden", {value: %t, configurable: true});
		document.dispatchEvent(new Event("visibilitychange"))`
	p.run(fmt.Sprintf(setHidden, true))
	before := polls.Load()
	time.Sleep(4500 * time.Millisecond)
	if n := polls.Load() - before; n > 2 {
		t.Errorf("a hidden tab made %d requests", n)
	}
	p.run(`performance.clearResourceTimings();` + fmt.Sprintf(setHidden, false))
	p.await(`performance.getEntriesByType("resource").length > 0`)
}

func TestBrowserShowsOnlyUnacknowledgedLosses(t *testing.T) {
	tier.System(t)
	t.Parallel()
	n := newFakeNode(2)
	for i := range uint64(2) {
		n.facts.Groups[1+i].Live.DataLoss = &status.DataLoss{
			Count: 1, Events: []status.LossEvent{{Term: 7}}, Acknowledged: i,
		}
	}
	server := httptest.NewServer(admin.NewHandler(n, admin.Options{Node: "n1"}))
	t.Cleanup(server.Close)
	p := openTab(t, server.URL)
	p.shows(row("q00000"), "had data loss")
	p.assert(`!` + element(row("q00001")) + `.innerText.includes("loss")`)
	p.run(`location.hash = "#/queues/q00000"`)
	p.shows("#queue-notices", "Data loss")
	p.run(`location.hash = "#/queues/q00001"`)
	p.await(`!` + element("#queue-body") + `.hidden && ` + element("#queue-notices") + `.innerText === ""`)
}

// search presses the key that focuses the search field, and replaces the field's text. chromedp types that key too,
// although the page cancels it.
func (p *tab) search(text string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent("/"))
	p.run(`document.activeElement.select()`)
	p.do(chromedp.KeyEvent(text))
}
