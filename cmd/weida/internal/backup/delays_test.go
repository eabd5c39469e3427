//go:build full

package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/archive"
	"weida/fuzz/testbed/virtual"
)

// At the backup, message 0 is in one queue and waits for room in the other. Message 1 becomes due before the restore,
// and message 2 after it. The alternate exchange would get what is routed before the bindings exist.
func TestRestoreKeepsTheMessagesOfADelayedExchange(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		c.MakeQueue("free", control.QueueSpec{})
		c.MakeQueue("full", control.QueueSpec{Limits: control.QueueLimits{Messages: 1}})
		c.MakeQueue("rest", control.QueueSpec{})
		c.MakeExchange("all-others", control.ExchangeFanout, control.Binding{Queue: "rest"})
		c.Change(control.Mutation{
			Verb: control.Create, Kind: control.KindExchange, Name: "later",
			Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true, AlternateExchange: "all-others"},
		})
		c.Bind("later", control.Binding{Queue: "free"}, control.Binding{Queue: "full"})
		_, err := c.client.PublishMessage(c.Ctx, "full", client.Message{Bytes: []byte("first")})
		succeed(t, err)
		p, err := c.client.ExchangeProducer(c.Ctx, "later", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		succeed(t, err)
		began, delays := time.Now(), []time.Duration{time.Second, 10 * time.Second, 40 * time.Second}
		for _, i := range []int{2, 1, 0} {
			delay := wire.Headers{{Key: "x-delay", Value: fmt.Sprint(delays[i].Milliseconds())}}
			c.Publish(p, client.Message{Bytes: fmt.Append(nil, i), Headers: delay})
		}
		time.Sleep(3 * time.Second)
		contents := c.backUpAll()
		time.Sleep(15 * time.Second)

		c = startTestCluster(t, 1)
		c.restoreAll(contents)
		succeed(t, c.lease("full").Accept(c.Ctx))
		for i, delay := range delays {
			for _, queue := range []string{"free", "full"} {
				d := c.lease(queue)
				if body := string(c.Body(d)); body != strconv.Itoa(i) || time.Since(began) < delay {
					t.Errorf("delivery %d of %s is %s, after %v", i, queue, body, time.Since(began))
				}
				if !d.Redelivered() {
					t.Errorf("delivery %d of %s is not marked", i, queue)
				}
				succeed(t, d.Accept(c.Ctx))
			}
		}
		c.Until("the exchange is empty", func() bool { return c.Live(routing.DelayQueue("later")).Present() == 0 })
		if free, rest := c.Live("free").In, c.Live("rest").In; free != 3 || rest != 0 {
			t.Errorf("the queues have got %d and %d messages", free, rest)
		}
	})
}

// Queues sends the request with which the backup of 0.7.0 lists what it will copy.
func TestListOfAnOlderBackupIsRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startWithAMessageIn(t, routing.DelayQueue("later"))
		current := adminclient.ListOptions{Current: true}
		if _, err := c.api.Queues(c.Ctx, current); !adminclient.HasCode(err, wire.NeedsUpgrade) {
			t.Errorf("the list ends with %v", err)
		}
		items, _, err := c.api.ListWith(c.Ctx, control.KindQueue, current)
		succeed(t, err)
		var names []string
		for _, it := range items {
			names = append(names, it.Metadata.Name)
		}
		if !slices.Contains(names, "jobs") || slices.ContainsFunc(names, routing.IsDelayQueue) {
			t.Errorf("this release lists %q", names)
		}
	})
}

func TestDelayQueueIsCopiedBetweenItsSourcesAndItsTargets(t *testing.T) {
	g, name := make(deadLetterGraph), routing.DelayQueue("later")
	g.addBinding("later", control.Binding{Queue: "target"})
	for _, queue := range []string{name, "source"} {
		g.addQueue(queue, []byte(`{"delivery":{"deadLetterExchange":"later"}}`))
	}
	if length := g.lengths(); length("source") <= length(name) || length(name) <= length("target") {
		t.Errorf("the graph is %v", g)
	}
}

func TestRestoreWithoutATargetLeavesTheDelayedMessagesInTheFile(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		c.MakeQueue("target", control.QueueSpec{})
		c.Change(control.Mutation{
			Verb: control.Create, Kind: control.KindExchange, Name: "later",
			Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true},
		})
		c.Bind("later", control.Binding{Queue: "target"})
		p, err := c.client.ExchangeProducer(c.Ctx, "later", client.ProducerOptions{})
		succeed(t, err)
		c.Publish(p, client.Message{Headers: wire.Headers{{Key: "x-delay", Value: "600000"}}})
		for skipped, want := range map[string]bool{"demo": true, "target": false} {
			r, contents := &restoreRun{}, c.backUpAll()
			r.Selection.Skip = []string{skipped}
			succeed(t, r.choose(contents))
			got := slices.ContainsFunc(contents.Queues, func(q *archive.Queue) bool { return routing.IsDelayQueue(q.Name) })
			if got != want || (len(r.skipped) == 0) != want {
				t.Errorf("without %s, the delayed messages are loaded: %t; the report has %+v", skipped, got, r.skipped)
			}
		}
	})
}

func TestBackupOfSomeQueuesTakesTheDelayedMessagesThatReachThem(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		for _, name := range []string{"a", "b", "other"} {
			c.MakeQueue(name, control.QueueSpec{})
		}
		c.MakeExchange("to-b", control.ExchangeFanout, control.Binding{Queue: "b"})
		for name, next := range map[string]control.Binding{"direct": {Queue: "b"}, "chain": {Exchange: "to-b"}, "rest": {}} {
			spec, bindings := &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true}, []control.Binding{{Queue: "a"}}
			if name == "rest" {
				spec.AlternateExchange = "to-b"
			} else {
				bindings = append(bindings, next)
			}
			c.Change(control.Mutation{Verb: control.Create, Kind: control.KindExchange, Name: name, Exchange: spec})
			c.Bind(name, bindings...)
			p, err := c.client.ExchangeProducer(c.Ctx, name, client.ProducerOptions{})
			succeed(t, err)
			c.Publish(p, client.Message{Headers: wire.Headers{{Key: "x-delay", Value: "600000"}}})
		}
		for _, one := range []struct {
			selection Selection
			want      string // the messages of chain, direct and rest
		}{
			{Selection{}, "1 1 1"},
			{Selection{Skip: []string{"other"}}, "1 1 1"},
			{Selection{Skip: []string{"b"}}, "1 1 1"},
			{Selection{Only: []string{"a"}}, "1 1 1"},
			{Selection{Only: []string{"b"}}, "1 1 0"},
			{Selection{Only: []string{"a", "b"}}, "1 1 1"},
			{Selection{Only: []string{"other", routing.DelayQueue("chain")}}, "1"},
			{Selection{Only: []string{"other"}}, ""},
		} {
			_, report, err := c.backUpSome(one.selection, func() {})
			succeed(t, err)
			var got []string
			slices.SortFunc(report.Resources, func(a, b Line) int { return strings.Compare(a.Name, b.Name) })
			for _, line := range report.Resources {
				if routing.IsDelayQueue(line.Name) {
					got = append(got, fmt.Sprint(line.Messages))
				}
			}
			if strings.Join(got, " ") != one.want {
				t.Errorf("%+v: the delayed messages are %q, want %s", one.selection, got, one.want)
			}
		}

		// The file lacks the exchange chain, because that has no binding to b itself.
		contents, _, err := c.backUpSome(Selection{Only: []string{"b"}}, func() {})
		succeed(t, err)
		succeed(t, new(restoreRun).choose(contents))
		c = startTestCluster(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // the delays outlast the usual deadline
		defer cancel()
		c.Ctx = ctx
		c.restoreAll(contents)
		time.Sleep(30 * time.Minute)
		c.Change(control.Mutation{
			Verb: control.Create, Kind: control.KindExchange, Name: "chain",
			Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true},
		})
		c.Bind("chain", control.Binding{Exchange: "to-b"})
		time.Sleep(time.Minute)
		if n := c.Live("b").Ready; n != 2 {
			t.Errorf("the queue has got %d messages", n)
		}
	})
}

// An earlier release has let users give their queues the names of delay queues.
func TestRestoreKeepsAQueueWithAReservedName(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		filled, empty := routing.DelayQueue("filled"), routing.DelayQueue("empty")
		for _, name := range []string{filled, empty} {
			c.MakeQueue(name, control.QueueSpec{Restoring: true})
			c.ApplyQueue(name, control.QueueSpec{})
		}
		time.Sleep(time.Second)
		_, err := c.client.PublishMessage(c.Ctx, filled, client.Message{Bytes: []byte("kept")})
		succeed(t, err)
		contents := c.backUpAll()

		c = startTestCluster(t, 1)
		c.restoreAll(contents)
		if body := string(c.Body(c.lease(filled))); body != "kept" {
			t.Errorf("the queue has %q", body)
		}
		if c.Queue(empty).Spec.Restoring {
			t.Error("the empty queue still waits for the restore")
		}
	})
}

// 0.7.0 allows a delayed exchange whose name is too long for its queue. A restore gives it the state that an upgrade
// does: it routes the messages that have no delay.
func TestRestoreKeepsADelayedExchangeWithALongName(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		spec := &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true}
		c.Change(control.Mutation{Verb: control.Create, Kind: control.KindExchange, Name: "later", Exchange: spec})
		c.Bind("later", control.Binding{Queue: "demo"})
		contents := c.backUpAll()
		long := strings.Repeat("x", control.DelayedNameMax+1)
		i := slices.IndexFunc(contents.Resources, func(r archive.Resource) bool { return r.Name == "later" })
		contents.Resources[i].Name = long

		c = startTestCluster(t, 1)
		manifest := &adminclient.Manifest{Kind: control.KindExchange, Name: long, Spec: contents.Resources[i].Spec}
		_, err := c.api.Create(c.Ctx, manifest, adminclient.ChangeOptions{})
		if refused, ok := errors.AsType[*adminclient.Error](err); !ok || refused.Field != "metadata.name" {
			t.Errorf("a create outside a restore ends with %v", err)
		}
		c.restoreAll(contents)
		p, err := c.client.ExchangeProducer(c.Ctx, long, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		succeed(t, err)
		c.Publish(p, client.Message{Bytes: []byte("now")})
		if body := string(c.Body(c.lease("demo"))); body != "now" {
			t.Errorf("the queue has got %q", body)
		}
	})
}

// The alternate exchange would get the messages of the queue that is left out.
func TestSkippedQueueTakesOnlyItsOwnDelayedMessages(t *testing.T) {
	t.Parallel()
	skip := Selection{Skip: []string{"skipped"}}
	for name, selections := range map[string][2]Selection{"backup": {skip, {}}, "restore": {{}, skip}} {
		virtual.Run(t, name, func(t *testing.T) {
			c := startTestCluster(t, 1)
			c.MakeQueue("kept", control.QueueSpec{})
			c.MakeQueue("skipped", control.QueueSpec{})
			c.MakeExchange("rest", control.ExchangeFanout, control.Binding{Queue: "demo"})
			c.Change(control.Mutation{
				Verb: control.Create, Kind: control.KindExchange, Name: "later",
				Exchange: &control.ExchangeSpec{Delayed: true, AlternateExchange: "rest"},
			})
			for _, queue := range []string{"kept", "skipped"} {
				c.Bind("later", control.Binding{Queue: queue, Key: queue}, control.Binding{Queue: queue, Key: "both"})
			}
			p, err := c.client.ExchangeProducer(c.Ctx, "later", client.ProducerOptions{})
			succeed(t, err)
			for _, key := range []string{"skipped", "kept", "skipped", "both", "other", "skipped"} {
				c.Publish(p, client.Message{RoutingKey: key, Headers: wire.Headers{{Key: "x-delay", Value: "10000"}}})
			}
			contents, _, err := c.backUpSome(selections[0], func() {})
			succeed(t, err)
			r := &restoreRun{}
			r.Selection = selections[1]
			succeed(t, r.choose(contents))

			c = startTestCluster(t, 1)
			c.restoreAll(contents)
			time.Sleep(15 * time.Second)
			kept, rest, waiting := c.Live("kept").In, c.Live("demo").In, c.Live(routing.DelayQueue("later")).Present()
			if kept != 2 || rest != 1 || waiting != 0 {
				t.Errorf("the queues have got %d and %d messages, and %d wait", kept, rest, waiting)
			}
		})
	}
}

func TestBackupOfOneQueueHasOnlyItsOwnDelayedMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		c.MakeQueue("named", control.QueueSpec{})
		c.Change(control.Mutation{
			Verb: control.Create, Kind: control.KindExchange, Name: "later", Exchange: &control.ExchangeSpec{Delayed: true},
		})
		unbound := control.Binding{Queue: "demo", Key: "unbound"}
		c.Bind("later", control.Binding{Queue: "named", Key: "named"}, control.Binding{Queue: "demo", Key: "demo"}, unbound)
		p, err := c.client.ExchangeProducer(c.Ctx, "later", client.ProducerOptions{})
		succeed(t, err)
		for _, key := range []string{"demo", "named", "unbound", "named", "demo"} {
			delay := wire.Headers{{Key: "x-delay", Value: "10000"}}
			c.Publish(p, client.Message{RoutingKey: key, Bytes: []byte(key), Headers: delay})
		}
		c.Unbind("later", unbound)
		contents, _, err := c.backUpSome(Selection{Only: []string{"named"}}, func() {})
		succeed(t, err)

		c = startTestCluster(t, 1)
		c.restoreAll(contents)
		time.Sleep(15 * time.Second)
		if got, loaded := c.Live("named").In, c.Live(routing.DelayQueue("later")).In; got != 2 || loaded != 2 {
			t.Errorf("the queue has got %d of %d messages", got, loaded)
		}
	})
}

func TestPartialRestoreRepeatsNoDelayedMessageForAnotherQueue(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		key      string
		refused  bool
		meantime func(c *testCluster)
	}{
		"a key of both":                  {"both", true, func(*testCluster) {}},
		"its own key, with an alternate": {"named", false, func(*testCluster) {}},
		"the other queue is made again": {"both", true, func(c *testCluster) {
			c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "demo", Drain: new(control.Duration)})
			c.AwaitGone("demo")
			c.MakeQueue("demo", control.QueueSpec{})
			c.Bind("later", control.Binding{Queue: "demo", Key: "both"})
		}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c, key, refused := startTestCluster(t, 1), test.key, test.refused
			c.MakeExchange("rest", control.ExchangeFanout, control.Binding{Queue: "demo"})
			c.MakeQueue("named", control.QueueSpec{})
			c.Change(control.Mutation{
				Verb: control.Create, Kind: control.KindExchange, Name: "later",
				Exchange: &control.ExchangeSpec{Delayed: true, AlternateExchange: "rest"},
			})
			c.Bind("later", control.Binding{Queue: "named", Key: key}, control.Binding{Queue: "demo", Key: "both"})
			p, err := c.client.ExchangeProducer(c.Ctx, "later", client.ProducerOptions{})
			succeed(t, err)
			c.Publish(p, client.Message{RoutingKey: key, Headers: wire.Headers{{Key: "x-delay", Value: "10000"}}})
			contents, _, err := c.backUpSome(Selection{Only: []string{"named"}}, func() {})
			succeed(t, err)
			time.Sleep(15 * time.Second)
			c.Change(control.Mutation{
				Verb: control.Delete, Kind: control.KindQueue, Name: "named", Drain: new(control.Duration),
			})
			c.AwaitGone("named")
			test.meantime(c)
			_, err = c.planOf(contents)
			if (err != nil) != refused || (refused && !strings.Contains(err.Error(), "also reach queue/demo")) {
				t.Errorf("the plan ends with %v", err)
			}
		})
	}
}

func TestRestoredBindingRepeatsNoDelayedMessageForASkippedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		c.MakeQueue("kept", control.QueueSpec{})
		c.MakeExchange("all", control.ExchangeFanout, control.Binding{Queue: "kept"}, control.Binding{Queue: "demo"})
		c.Change(control.Mutation{
			Verb: control.Create, Kind: control.KindExchange, Name: "later", Exchange: &control.ExchangeSpec{Delayed: true},
		})
		c.Bind("later", control.Binding{Exchange: "all"})
		p, err := c.client.ExchangeProducer(c.Ctx, "later", client.ProducerOptions{})
		succeed(t, err)
		c.Publish(p, client.Message{Headers: wire.Headers{{Key: "x-delay", Value: "10000"}}})
		contents := c.backUpAll()
		time.Sleep(15 * time.Second)
		c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindExchange, Name: "later"})
		c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "kept", Drain: new(control.Duration)})
		time.Sleep(15 * time.Second)
		r := c.newRestore()
		r.Selection.Skip = []string{"demo"}
		succeed(t, r.choose(contents))
		if _, err = r.plan(c.Ctx, contents); err == nil || !strings.Contains(err.Error(), "also reach queue/demo") {
			t.Errorf("the plan ends with %v", err)
		}
	})
}
