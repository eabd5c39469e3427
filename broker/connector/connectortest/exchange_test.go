//go:build full

package connectortest_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/wait"
)

// routedRig is a cluster that runs the source "in" itself. The topic exchange "x" leads the keys a.* to the queue "a",
// and all keys of two words to the queue "b".
type routedRig struct {
	*rig
	from *memory
}

func newRoutedRig(t *testing.T, nodes int) routedRig {
	from, files := newMemory(), t.TempDir()
	options := []inprocess.Option{inprocess.AdminRole, inprocess.AdminPort, func(c *broker.Config) {
		c.Drivers, c.Connectors = []driver.Driver{from}, files
	}}
	if nodes == 1 {
		options = append(options, inprocess.Seedless)
	}
	r := routedRig{&rig{Cluster: inprocess.Start(t, nodes, options...), files: files}, from}
	r.MakeQueue("a", control.QueueSpec{Replicas: nodes})
	r.MakeQueue("b", control.QueueSpec{Replicas: nodes})
	r.MakeExchange("x", "topic", control.Binding{Queue: "a", Key: "a.*"}, control.Binding{Queue: "b", Key: "*.*"})
	return r
}

func routed(spec control.ConnectorSpec, key, loss string) control.ConnectorSpec {
	spec.Queue, spec.Exchange, spec.RoutingKey, spec.Loss = "", "x", key, loss
	return spec
}

func memorySource(key, loss string) control.ConnectorSpec {
	return routed(memorySpec("source", ""), key, loss)
}

func (r routedRig) apply(spec control.ConnectorSpec) {
	r.T.Helper()
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindConnector, Name: "in", Connector: &spec})
}

// send adds a message to the other broker. Its key is also its body. Without a partition it has no position.
func (r routedRig) send(partition string, position uint64, key string) {
	r.from.put(driver.Received{Partition: partition, Position: position, Message: driver.Message{
		Body: []byte(key), Headers: wire.Headers{{Key: driver.HeaderKey, Value: key}},
	}})
}

// activity waits until the source's node reports what is wanted.
func (r routedRig) activity(what string, ok func(status.ConnectorActivity) bool) (a status.ConnectorActivity) {
	r.T.Helper()
	api := r.Admin(0)
	r.Until(what, func() bool {
		facts, err := api.LocalGroups(r.Ctx)
		r.Check(err)
		i := slices.IndexFunc(facts.Connectors, ok)
		if i >= 0 {
			a = facts.Connectors[i]
		}
		return i >= 0
	})
	return a
}

// waits waits until the source has failed for a reason, and has tried again.
func (r routedRig) waits(reason string, parts ...string) {
	r.T.Helper()
	first := r.activity(reason, func(a status.ConnectorActivity) bool { return a.Reason == reason })
	r.activity("a retry", func(a status.ConnectorActivity) bool { return a.Attempts > first.Attempts+1 })
	for _, part := range parts {
		if !strings.Contains(first.Message, part) {
			r.T.Errorf("the status lacks %q: %s", part, first.Message)
		}
	}
}

func (r routedRig) settles() { r.T.Helper(); r.Until("all is acknowledged", r.from.allSettled) }

// reaches waits until a queue has stored a number of messages.
func (r routedRig) reaches(queue string, n uint64) {
	r.T.Helper()
	r.Until("the messages are in "+queue, func() bool { return r.Live(queue).In >= n })
}

// queueHas compares the messages of a queue in any order.
func (r routedRig) queueHas(queue string, want ...string) {
	r.T.Helper()
	r.queue = queue
	_, got := r.peek()
	r.same(sorted(got), sorted(want))
}

func (r routedRig) limit(queue string, limits control.QueueLimits) {
	r.T.Helper()
	r.ApplyQueue(queue, control.QueueSpec{Limits: limits})
	r.Until("the limits apply", func() bool {
		q := r.Queue(queue)
		return q.Status.ObservedGeneration == q.Metadata.Generation
	})
}

// bothKinds runs a test for messages with and without positions.
func bothKinds(t *testing.T, test func(r routedRig, partition, loss string)) {
	t.Parallel()
	virtual.Run(t, "positions", func(t *testing.T) { test(newRoutedRig(t, 1), "p", "power-cut") })
	virtual.Run(t, "plain", func(t *testing.T) { test(newRoutedRig(t, 1), "", "duplicates") })
}

func TestExchangeSourceCompletesAPartialMessageOnce(t *testing.T) {
	bothKinds(t, func(r routedRig, partition, loss string) {
		r.limit("b", control.QueueLimits{Messages: 1})
		keys := []string{"a.1", "a.2", "c.3", "a.4"}
		for i, key := range keys {
			r.send(partition, uint64(i+1), key)
		}
		r.apply(memorySource("", loss))
		r.waits("PartlyStored", `"b"`)
		if r.from.is(func() bool { return slices.Contains(r.from.settled[1:], true) }) {
			r.T.Error("a message was acknowledged without all its copies")
		}
		r.limit("b", control.QueueLimits{})
		r.settles()
		r.queueHas("a", "a.1", "a.2", "a.4")
		r.queueHas("b", keys...)
	})
}

func TestExchangeSourceWaitsAtAnUnroutableMessage(t *testing.T) {
	bothKinds(t, func(r routedRig, partition, loss string) {
		r.send(partition, 1, "lost")
		r.send(partition, 2, "a.2")
		r.apply(memorySource("", loss))
		r.waits("Unroutable", `"lost"`, "bind a queue", `"unroutable"`)
		if r.from.is(func() bool { return slices.Contains(r.from.settled, true) }) {
			r.T.Error("a message was acknowledged")
		}
		r.Bind("x", control.Binding{Queue: "a", Key: "lost"})
		r.settles()
		r.queueHas("a", "lost", "a.2")
		r.queueHas("b", "a.2")
	})
}

func TestExchangeSourceCountsWhatItsSpecLetsItDrop(t *testing.T) {
	bothKinds(t, func(r routedRig, partition, loss string) {
		r.limit("a", control.QueueLimits{MessageBytes: 5})
		for i, key := range []string{"lost", "a.too-large", "b." + strings.Repeat("k", wire.RoutingKeyMax), "a.4"} {
			r.send(partition, uint64(i+1), key)
		}
		r.apply(memorySource("", loss+",unroutable"))
		r.waits("MessageUnfit")
		r.apply(memorySource("", loss+",unroutable,unfit"))
		r.settles()
		r.send(partition, 5, "lost")
		r.settles()
		if a := r.activity("the count", func(a status.ConnectorActivity) bool { return a.Rejected >= 3 }); a.Messages > 1 {
			r.T.Errorf("%+v", a)
		}
		if !r.from.is(func() bool { return len(r.from.rejected) == 2 }) {
			r.T.Errorf("rejected %q", r.from.rejected)
		}
		r.queue = "b"
		if _, got := r.peek(); len(got) == 0 || slices.ContainsFunc(got, func(s string) bool { return s != "a.4" }) {
			r.T.Errorf("the queue has %q", got)
		}
	})
}

// The other broker keeps no position, so the source finds it in the queues. The queue "a" has an old one, and the queue
// "b" lacks a message that "a" has.
func TestExchangeSourceResumesFromItsQueues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		r.from.stream = "s"
		r.apply(with(memorySource("", "none"), "window", "1"))
		keys := []string{"a.1", "c.2", "c.3", "a.4", "a.5"}
		r.limit("b", control.QueueLimits{Messages: 3})
		for i, key := range keys {
			r.send("s", uint64(i+1), key)
		}
		r.waits("PartlyStored")
		r.MakeQueue("late", control.QueueSpec{})
		r.Bind("x", control.Binding{Queue: "late", Key: "c.*"})
		r.Restart(0)
		r.limit("b", control.QueueLimits{})
		r.settles()
		r.queueHas("a", "a.1", "a.4", "a.5")
		r.queueHas("b", keys...)
		r.queueHas("late")

		// Without the queues that have the position, the source reads everything again.
		r.Unbind("x", control.Binding{Queue: "a", Key: "a.*"}, control.Binding{Queue: "b", Key: "*.*"})
		r.apply(memorySource("", "unroutable"))
		r.reaches("late", 2)
		r.Bind("x", control.Binding{Queue: "b", Key: "*.*"})
		r.send("s", 6, "c.6")
		r.settles()
		r.queueHas("late", "c.2", "c.3", "c.6")
		r.queueHas("b", append(keys, "c.6")...)
	})
}

func TestExchangeSourceStopsAtAReplacedPosition(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		r.from.stream = "s"
		r.send("s", 1, "a.1")
		r.apply(memorySource("", "none"))
		r.settles()
		r.from.set(func() { r.from.log[0].Body = []byte("another") })
		r.Restart(0)
		r.waits("PositionLost")
		r.queueHas("a", "a.1")
	})
}

func TestExchangeSourceWithAFixedKeyKeepsThePriority(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		r.from.put(driver.Received{Message: driver.Message{
			Headers: driver.WithPriority(wire.Headers{{Key: driver.HeaderKey, Value: "own"}}, 7),
		}})
		r.apply(memorySource("a.fixed", "duplicates"))
		r.settles()
		r.queue = "a"
		list, _ := r.peek()
		if len(list) != 1 || list[0].Priority() != 7 || list[0].RoutingKey() != "a.fixed" || list[0].Exchange() != "x" {
			t.Errorf("the queue has %+v", list)
		}
	})
}

// An earlier instance of the source had a clock that was a year ahead.
func TestExchangeSourceNumbersAboveAnEarlierInstance(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		o := r.through(r.from, memorySource("a.k", "duplicates"))
		id := copies.ConnectorID(o.UID, "connector-7\x00a.k")
		ahead := uint64(time.Now().AddDate(1, 0, 0).UnixNano())
		p, err := r.Client().ExchangeProducer(r.Ctx, "x", client.ProducerOptions{ID: id})
		r.Check(err)
		r.Publish(p, client.Message{Bytes: []byte("earlier"), RoutingKey: "a.k", Seq: ahead})
		r.Check(p.Close(r.Ctx))
		o.Reach = func(context.Context) connector.Reach {
			return connector.Reach{Progress: func(string) driver.Progress { return driver.Progress{Highest: ahead} }}
		}
		want := r.from.fill("", 1, 3)
		u := r.run(o)
		r.settles()
		u.stop()
		r.queueHas("a", append(want, "earlier")...)
	})
}

// Another instance may take messages from under the first connection, so that one must end when it loses the fence.
func TestExchangeSourceConnectsAgainWhenAnotherInstanceHasRun(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		o := r.through(r.from, memorySource("a.k", "none"))
		o.Reach = func(context.Context) connector.Reach {
			return connector.Reach{Queues: []string{"a"}, Progress: func(string) driver.Progress { return driver.Progress{} }}
		}
		want := r.from.fill("p", 1, 1)
		u := r.run(o)
		r.settles()
		r.Producer(r.Client(), "a", client.ProducerOptions{Want: wire.Stored(wire.Written), ID: "connector-7"})
		for r.from.is(func() bool { return r.from.opens == 1 }) {
			want = append(want, r.from.fill("p", len(want)+1, 1)...)
			r.settles()
		}
		u.stop()
		r.queueHas("b", want...)
	})
}

func TestExchangeSourceRemembersItsTopicAndIsRemovedWithItsProducers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		var known []bool
		r.from.onOpen = func(o driver.Options) error {
			k, _, err := o.Recall(r.Ctx, "topic t", "id")
			if err == nil {
				known = append(known, k)
			}
			return err
		}
		r.send("p", 1, "a.1")
		r.apply(memorySource("", "none"))
		r.settles()
		r.Restart(0)
		r.send("p", 2, "a.2")
		r.settles()
		if !r.from.is(func() bool { return !known[0] && known[len(known)-1] }) {
			t.Errorf("the topic was known: %v", known)
		}
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindConnector, Name: "in"})
		r.Until("the connector is gone", func() bool { return len(r.Any().Registry().Connectors) == 0 })
		r.Restart(0) // this ends the exchange's producers at once
		api := r.Admin(0)
		r.Until("the producers are gone", func() bool {
			r.MakeExchange("any", "fanout") // a deletion starts a sweep
			r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindExchange, Name: "any"})
			wait.Sleep(r.Ctx, 100*time.Millisecond)
			list, err := api.Users(r.Ctx, "a", status.Producers)
			return err == nil && len(list) == 0
		})
	})
}

func TestExchangeSourceAttachesWhenItsExchangeExists(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		spec := memorySource("", "duplicates")
		spec.Exchange = "later"
		r.send("", 0, "k")
		r.apply(spec)
		missing := func() bool {
			return slices.ContainsFunc(r.Any().Registry().Connectors[0].Status.Conditions, func(c control.Condition) bool {
				return c.Reason == "ExchangeNotFound"
			})
		}
		r.Until("the exchange is missed", missing)
		r.MakeExchange("later", "fanout", control.Binding{Queue: "a"})
		r.settles()
		r.queueHas("a", "k")
		r.Until("the exchange is found", func() bool { return !missing() })
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindExchange, Name: "later"})
		r.Until("the exchange is missed again", missing)
	})
}

func TestFileSourceToAnExchange(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 1)
		lines := numbered(1, 30)
		r.limit("b", control.QueueLimits{Messages: 10})
		r.write("f", text(lines[:20]))
		r.apply(routed(sourceSpec(), "a.line", "none"))
		r.waits("PartlyStored", `"b"`)

		// Without its state file, the source finds its position in the queues.
		r.Stop(0)
		states, err := filepath.Glob(r.path(".weida-connector-*.state"))
		r.Check(errors.Join(err, os.Remove(states[0])))
		r.Start(0)
		r.limit("b", control.QueueLimits{})
		r.reaches("b", 20)
		r.activity("the count", func(a status.ConnectorActivity) bool { return a.Messages > 0 })

		r.apply(routed(sourceSpec(), "nowhere", "none"))
		r.activity("the new spec", func(a status.ConnectorActivity) bool { return a.Messages == 0 })
		r.grow("f", text(lines[20:25]))
		r.waits("Unroutable", "line 21")
		r.apply(routed(sourceSpec(), "nowhere", "unroutable"))
		r.activity("the drops", func(a status.ConnectorActivity) bool { return a.Rejected == 5 && a.Messages == 0 })
		r.apply(routed(sourceSpec(), "a.line", "none"))
		r.activity("the first spec", func(a status.ConnectorActivity) bool { return a.Rejected == 0 })
		r.grow("f", text(lines[25:]))
		r.reaches("a", 25)
		r.reaches("b", 25)
		want := slices.Concat(lines[:20], lines[25:])
		r.queueHas("a", want...)
		r.queueHas("b", want...)
	})
}

func TestExchangeSourceStoresEachPositionOnceWhileNodesRestart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutedRig(t, 3)
		r.from.stream = "s"
		spec := memorySource("a.k", "none")
		spec.Evidence = "replicated:2:flushed"
		r.apply(spec)
		var want []string
		for i := range r.Nodes {
			want = append(want, r.from.fill("s", len(want)+1, 200)...)
			r.Restart(i)
		}
		r.settles()
		r.queueHas("a", want...)
		r.queueHas("b", want...)
	})
}

func TestExchangeSpecsThatAreRefused(t *testing.T) {
	t.Parallel()
	both, sink := routed(sourceSpec(), "", "none"), routed(sinkSpec(), "", "duplicates")
	both.Queue = "q"
	for field, specs := range map[string][]control.ConnectorSpec{
		"spec.exchange": {both, sink},
		"spec.loss":     {memorySpec("source", "unroutable"), routed(sourceSpec(), "", "unfit")},
	} {
		for _, spec := range specs {
			bad, ok := errors.AsType[*connector.SpecError](connector.CheckWith(spec, []driver.Driver{newMemory()}))
			if !ok || bad.Field != field {
				t.Errorf("%+v: %v", spec, bad)
			}
		}
	}
}

// The source may acknowledge no message that lacks a copy, so it waits for a full quota as for a full queue.
func TestExchangeSourceWaitsForTheQuotaOfASubscriber(t *testing.T) {
	bothKinds(t, func(r routedRig, partition, loss string) {
		r.send(partition, 1, "c.1")
		r.apply(memorySource("", loss))
		r.settles()
		limit := func(bytes uint64) {
			spec := &control.QuotaSpec{Match: "b", Bytes: bytes}
			r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "b", Quota: spec})
			time.Sleep(time.Second)
		}
		limit(500)
		r.send(partition, 2, "a.2")
		r.waits("PartlyStored", `"b"`)
		r.queueHas("a", "a.2")
		limit(1 << 20)
		r.settles()
		r.queueHas("a", "a.2")
		r.queueHas("b", "c.1", "a.2")
	})
}
