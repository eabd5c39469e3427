//go:build full

package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/terminal"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/lists"
)

func TestOnlyMovesAgainstTheOrderAreHeld(t *testing.T) {
	g := make(deadLetterGraph)
	var queues []*adminclient.Resource
	for _, q := range [][3]string{
		{"end", "", ""},
		{"chain", "", "shared"},
		{"self", "", "loop"},
		{"work", "wait", ""},
		{"wait", "work", ""},
		{"own", "own", ""},
		{"host/any", "", "host/amq.default"},
	} {
		spec, err := json.Marshal(control.QueueSpec{
			Delivery: control.DeliveryPolicy{DeadLetterQueue: q[1], DeadLetterExchange: q[2]},
		})
		succeed(t, err)
		g.addQueue(q[0], spec)
		queues = append(queues, &adminclient.Resource{Metadata: control.Metadata{Name: q[0]}})
	}
	g.addBinding("shared", control.Binding{Exchange: "inner"})
	g.addBinding("inner", control.Binding{Queue: "end"})
	g.addBinding("loop", control.Binding{Queue: "self"})
	var got []string
	for first, list := range g.sortSourcesFirst(queues) {
		for _, it := range list {
			got = append(got, it.Metadata.Name+" from "+queues[first].Metadata.Name)
		}
	}
	slices.Sort(got)
	alone := []string{"host/any from host/any", "own from own", "self from self"}
	if len(got) != 4 || !slices.Equal(got[:3], alone) || got[3] != "wait from work" && got[3] != "work from wait" {
		t.Errorf("held: %q", got)
	}
}

// startCycle creates the queues work and wait, and publishes n messages whose bodies are their numbers.
// They return through an exchange, if one is named.
func startCycle(t *testing.T, n int, exchange string) *testCluster {
	c := startTestCluster(t, 1)
	back := control.DeliveryPolicy{DeadLetterQueue: "work", TTL: control.Duration(5 * time.Millisecond)}
	forth := control.DeliveryPolicy{DeadLetterQueue: "wait"}
	if exchange == control.DefaultExchange { // the messages must have the key work in wait
		forth = control.DeliveryPolicy{DeadLetterExchange: "park"}
	}
	c.MakeQueue("work", control.QueueSpec{Delivery: forth})
	if exchange != "" {
		back.DeadLetterQueue, back.DeadLetterExchange = "", exchange
	}
	if exchange == "retry" {
		c.MakeExchange("retry", control.ExchangeFanout, control.Binding{Queue: "work"})
	}
	c.MakeQueue("wait", control.QueueSpec{Delivery: back})
	c.MakeExchange("park", control.ExchangeFanout, control.Binding{Queue: "wait"})
	p := c.Producer(c.client, "work", client.ProducerOptions{Want: wire.Stored(wire.Written)})
	for i := range n {
		c.Publish(p, client.Message{Bytes: []byte(strconv.Itoa(i))})
	}
	return c
}

// rejectAll keeps the messages moving until the returned function is called.
func (c *testCluster) rejectAll() (stop func()) {
	ctx, cancel := context.WithCancel(c.Ctx)
	k := c.Consumer(c.client, "work", client.ConsumerOptions{Credit: 4})
	var running sync.WaitGroup
	running.Go(func() {
		for d, err := range k.Deliveries(ctx) {
			if err != nil || d.Reject(ctx) != nil {
				return
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
		k.Close()
	}
}

// backUpAll writes all exchanges and queues to a file, and returns its contents.
func (c *testCluster) backUpAll() *archive.Backup {
	contents, err := c.backUpAround(func() {})
	c.Check(err)
	return contents
}

// backUpAround is backUpAll that calls meanwhile between the list of the resources and the copy of the queues.
func (c *testCluster) backUpAround(meanwhile func()) (*archive.Backup, error) {
	contents, _, err := c.backUpSome(Selection{}, meanwhile)
	return contents, err
}

func (c *testCluster) backUpSome(s Selection, meanwhile func()) (*archive.Backup, *Report, error) {
	f, err := os.Create(filepath.Join(c.T.TempDir(), "backup"))
	c.Check(err)
	c.T.Cleanup(func() { c.Check(f.Close()) })
	b := &backupRun{
		api: c.api, client: c.client, bar: &terminal.Bar{}, Options: Options{Selection: s, Timeout: inprocess.Timeout},
		graph: make(deadLetterGraph), exclusive: make(map[string]bool),
	}
	b.writer, err = archive.NewWriter(f, archive.Header{ID: "test"})
	c.Check(err)
	report := new(Report)
	queues, exchanges, err := b.resources(c.Ctx, report)
	c.Check(err)
	for _, it := range exchanges {
		c.Check(b.exchange(c.Ctx, it, report))
	}
	queues = lists.Filter(queues, b.selectsQueue)
	meanwhile()
	if err := errors.Join(b.queues(c.Ctx, queues, report), b.writer.Close()); err != nil {
		return nil, nil, err
	}
	contents, err := archive.Verify(f)
	return contents, report, err
}

func (c *testCluster) restoreAll(contents *archive.Backup) {
	r := &restoreRun{api: c.api, client: c.client, producer: "restore-test"}
	r.Timeout = inprocess.Timeout
	steps, err := r.plan(c.Ctx, contents)
	c.Check(err)
	c.Check(r.execute(c.Ctx, steps))
}

func TestBackupAndRestoreLoseNothingInACycle(t *testing.T) {
	for _, exchange := range []string{"", "retry", control.DefaultExchange} {
		virtual.Run(t, fmt.Sprint("exchange: ", exchange), func(t *testing.T) {
			const count = 20
			source := startCycle(t, count, exchange)
			stop := source.rejectAll()
			defer stop()
			var contents *archive.Backup
			for range 5 {
				moved := source.Live("wait").DeadLettered
				source.Until("the messages move", func() bool { return source.Live("wait").DeadLettered > moved+count })
				contents = source.backUpAll()
				if found := bodiesOf(t, contents); len(found) != count {
					t.Fatalf("the backup has %d of %d messages", len(found), count)
				}
			}
			stop()
			source.Until("no message waits", func() bool {
				work, wait := source.Live("work"), source.Live("wait")
				return wait.Present() == 0 && work.Ready == work.Present() && work.Ready >= count
			})
			if live := source.Live("work"); live.Ready != count {
				t.Errorf("the backups have made %d of %d messages", live.Ready, count)
			}
			target := startTestCluster(t, 1)
			target.restoreAll(contents)
			target.Until("all messages are back in work", func() bool {
				found := make(map[string]bool)
				for d := range target.Each(target.client.Peek(target.Ctx, "work", client.PeekOptions{})) {
					found[string(target.Body(d))] = true
				}
				return len(found) == count
			})
		})
	}
}

func bodiesOf(t *testing.T, contents *archive.Backup) map[string]bool {
	found := make(map[string]bool)
	for _, q := range contents.Queues {
		for m, err := range q.All() {
			succeed(t, err)
			found[string(m.Bytes)] = true
		}
	}
	return found
}

func TestHoldThatHasLapsedIsNoticed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startCycle(t, 1, "")
		wait, err := c.api.Get(c.Ctx, control.KindQueue, "wait")
		succeed(t, err)
		h, err := beginHold(c.Ctx, c.api, wait, inprocess.Timeout)
		succeed(t, err)
		defer c.rejectAll()()
		c.Until("the dead letter is held", func() bool { return c.Live("wait").Dead == 1 })
		_, err = h.set(c.Ctx, time.Millisecond)
		succeed(t, err)
		c.Until("the hold has ended by itself", func() bool { return c.Live("wait").DeadLettered > 0 })
		if err := h.end(c.Ctx); !errors.Is(err, errHoldLapsed) {
			t.Errorf("got %v", err)
		}
	})
}

func TestTemporaryQueuesInABackup(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, expires := startTestCluster(t, 1), control.Lifetime{Expires: control.Duration(time.Hour)}
		owner := control.Exclusive{Node: "n1", Incarnation: 1, Connection: 1}
		source.MakeQueue("replies", control.QueueSpec{Lifetime: control.Lifetime{Exclusive: owner}})
		source.MakeQueue("expiring", control.QueueSpec{Lifetime: expires})
		source.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "replies"}, control.Binding{Queue: "demo"})
		contents := source.backUpAll()
		if len(contents.Queues) != 2 || len(contents.Resources[0].Bindings) != 1 {
			t.Errorf("%d queues, and %+v", len(contents.Queues), contents.Resources)
		}
		target := startTestCluster(t, 1)
		if target.restoreAll(contents); target.Queue("expiring").Spec.Lifetime != expires {
			t.Errorf("%+v", target.Queue("expiring").Spec)
		}
	})
}

// After an interrupted restore the hold ends, and dead letters reach a queue that is not loaded yet.
func TestRestoreOfACycleContinues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		for name, next := range map[string]string{"a": "b", "b": "c", "c": "a"} {
			for _, c := range []*testCluster{source, target} {
				c.MakeQueue(name, control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: next}})
			}
			_, err := source.client.Publish(source.Ctx, name, []byte(name))
			succeed(t, err)
		}
		contents := source.backUpAll()
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		steps, err := r.plan(target.Ctx, contents)
		succeed(t, err)
		steps = slices.DeleteFunc(steps, func(s *restoreStep) bool { return !s.inCycle })
		succeed(t, r.load(target.Ctx, steps[0], &terminal.Bar{}))
		for _, s := range []*restoreStep{steps[0], steps[0].earlyFor} { // the message moves on twice
			target.Until("the message is ready", func() bool { return target.Live(s.manifest.Name).Ready == 1 })
			for d := range target.Each(target.client.Receive(target.Ctx, s.manifest.Name, client.ReceiveOptions{})) {
				succeed(t, d.Reject(target.Ctx))
			}
		}
		target.Until("it has arrived", func() bool { return target.Live(steps[1].manifest.Name).Ready == 1 })
		target.restoreAll(contents)
		if n := target.Live("a").Ready + target.Live("b").Ready + target.Live("c").Ready; n != 3 {
			t.Errorf("%d messages are ready", n)
		}
	})
}

// A dead message has reached one of its two targets when the backup is made. The restore gives it to the other.
func TestRestoreCompletesTheTargetsOfADeadLetter(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		source.MakeQueue("shop/free", control.QueueSpec{})
		source.MakeQueue("shop/small", control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 1}})
		source.MakeExchange("shop/dead", control.ExchangeDirect,
			control.Binding{Queue: "shop/free", Key: "jobs"}, control.Binding{Queue: "shop/small", Key: "jobs"})
		source.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindExchange, Name: "shop/dead",
			Exchange: &control.ExchangeSpec{VirtualHost: "/"},
		})
		source.MakeQueue("shop/jobs", control.QueueSpec{
			VirtualHost: "shop", Delivery: control.DeliveryPolicy{DeadLetterExchange: "shop/dead"},
		})
		_, err := source.client.PublishMessage(source.Ctx, "shop/jobs", client.Message{
			Bytes: []byte("job"), TTL: time.Millisecond,
		})
		succeed(t, err)
		source.Until("one target has its copy", func() bool { return source.Live("shop/free").Ready == 1 })
		target.restoreAll(source.backUpAll())
		target.MakeQueue("shop/small", control.QueueSpec{})
		target.Until("the original has left", func() bool { return target.Live("shop/jobs").DeadLettered == 1 })
		if host := target.Queue("shop/jobs").Spec.VirtualHost; host != "shop" || target.Live("shop/small").In != 1 {
			t.Errorf("the host is %q, and the second target has %+v", host, target.Live("shop/small"))
		}
		if spec := target.Any().Registry().Exchanges[0].Spec; spec.VirtualHost != "/" {
			t.Errorf("the exchange has %+v", spec)
		}
	})
}
