//go:build full

package backup

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func (c *testCluster) newRestore() *restoreRun {
	r := &restoreRun{api: c.api, client: c.client, producer: "restore-test"}
	r.Timeout = inprocess.Timeout
	return r
}

// planOf returns the line of the last queue in the plan of a restore.
func (c *testCluster) planOf(contents *archive.Backup) (Line, error) {
	steps, err := c.newRestore().plan(c.Ctx, contents)
	if err != nil {
		return Line{}, err
	}
	return steps[len(steps)-1].line(), nil
}

// loadPart runs a restore of demo that ends after some messages. With hold, the queue has spec.restoring.
func (c *testCluster) loadPart(contents *archive.Backup, count uint64, hold bool) {
	r := c.newRestore()
	steps, err := r.plan(c.Ctx, contents)
	c.Check(err)
	if hold {
		c.Check(r.holdReaders(c.Ctx, steps))
		c.Check(r.awaitReady(c.Ctx, steps[0].existing))
	}
	p := c.Producer(c.client, "demo", client.ProducerOptions{
		ID: r.producerOf(steps[0]), Want: wire.Stored(wire.Flushed), StopAtFailure: true,
	})
	var seq uint64
	for m, err := range steps[0].queue.All() {
		c.Check(err)
		if seq++; seq <= count {
			_, err := p.Publish(c.Ctx, client.Message{Seq: seq, Bytes: m.Bytes, Place: m.Place, Restored: new(wire.Restored)})
			c.Check(err)
		}
	}
	c.Check(p.Close(c.Ctx))
}

func (c *testCluster) setReader(name string, at wire.Cursor) error {
	return c.client.ChangeReader(c.Ctx, wire.ChangeReader{Queue: "demo", Name: name, Cursor: at})
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}
}

func TestProducersWaitWhileARestoreLoadsTheirQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 5), startWithHistory(t, 0)
		contents := source.backUpAll()
		connected := target.Producer(target.client, "demo", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		target.loadPart(contents, 2, true)
		var producers sync.WaitGroup
		defer producers.Wait()
		follows := func(r client.Result, err error) {
			if err != nil || r.Outcome != client.OK || r.Offset < 5 {
				t.Errorf("a new message gets %+v, %v", r, err)
			}
		}
		producers.Go(func() { follows(connected.Publish(target.Ctx, client.Message{})) })
		_, err := target.client.Producer(target.Ctx, "demo", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		if !adminclient.HasCode(err, wire.NotReady) {
			t.Errorf("a producer that has waited in vain gets %v", err)
		}
		producers.Go(func() { follows(target.client.Publish(target.Ctx, "demo", nil)) })
		time.Sleep(5 * time.Second)
		target.restoreAll(contents)
		producers.Wait()
		got, want := target.history("demo")[1:], source.history("demo")[1:]
		if len(got) != 7 || !slices.Equal(got[:5], want) {
			t.Errorf("the history is\n%q, want two more than\n%q", got, want)
		}
	})
}

func TestRoutedMessagesWaitForARestore(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		spec := s.Queue("orders").Spec
		s.MakeQueue("brief", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{
			TTL: control.Duration(time.Second), DeadLetterQueue: "orders",
		}})
		spec.Restoring = true
		s.MakeQueue("orders", spec)
		time.Sleep(time.Second)
		s.publish(s.connect(s.shop), "brief", "dead")
		token, secure := s.shopLogin()
		address := url.URL{Scheme: "amqps", User: url.UserPassword("shop", token), Host: s.Configs[0].AMQP.Listen}
		conn, err := amqp091.DialConfig(address.String(), amqp091.Config{Dial: virtual.Dial, TLSClientConfig: secure})
		s.Check(err)
		plain, err := conn.Channel()
		s.Check(err)
		const many = 1500 // more than may wait for a queue without a leader
		for range many {
			s.Check(plain.Publish("events", "", false, false, amqp091.Publishing{Body: []byte("plain")}))
		}
		confirming, err := conn.Channel()
		s.Check(err)
		s.Check(confirming.Confirm(false))
		confirm, err := confirming.PublishWithDeferredConfirm("events", "", false, false,
			amqp091.Publishing{Body: []byte("confirmed")})
		s.Check(err)
		if code, answer := s.post(1, "refused"); code != http.StatusServiceUnavailable {
			t.Errorf("HTTP gets %d: %s", code, answer)
		}
		time.Sleep(70 * time.Second)
		if got := s.bodies("orders"); len(got) != 1 {
			t.Fatalf("the queue has %d messages during the restore", len(got))
		}
		spec.Restoring = false
		s.MakeQueue("orders", spec)
		if !confirm.Wait() {
			t.Error("the message is not confirmed")
		}
		s.Check(conn.Close())
		time.Sleep(time.Minute)
		counts := make(map[string]int)
		for _, body := range s.bodies("orders") {
			counts[body]++
		}
		if got := fmt.Sprint(counts); got != "map[confirmed:1 dead:1 plain:1500 saved:1]" {
			t.Errorf("the queue has %s", got)
		}

		spec.Restoring = true
		s.MakeQueue("orders", spec)
		conn, err = amqp091.DialConfig(address.String(), amqp091.Config{Dial: virtual.Dial, TLSClientConfig: secure})
		s.Check(err)
		plain, err = conn.Channel()
		s.Check(err)
		time.Sleep(time.Second)
		s.Check(plain.Publish("events", "", false, false, amqp091.Publishing{}))
		time.Sleep(5 * time.Second)
		began := time.Now()
		s.StopAll()
		if took := time.Since(began); took > time.Minute {
			t.Errorf("a waiting message has delayed the stop by %v", took)
		}
	})
}

// Nothing holds the producers back here, as below cluster version 10.
func TestRestoreFailsIfAnOffsetIsTaken(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source := startWithHistory(t, 5)
		succeed(t, source.setReader("audit", wire.Cursor{Offset: 5}))
		contents := source.backUpAll()
		for _, loaded := range []uint64{0, 2} {
			target := startWithHistory(t, 0)
			target.loadPart(contents, loaded, false)
			r := target.newRestore()
			steps, err := r.plan(t.Context(), contents)
			succeed(t, err)
			_, err = target.client.Publish(target.Ctx, "demo", nil)
			succeed(t, err)
			if loaded > 0 {
				_, err = target.planOf(contents)
				wantText(t, fmt.Sprint(err), "the offset 2 of its history is taken")
			}
			wantText(t, fmt.Sprint(r.execute(t.Context(), steps)), fmt.Sprint("the offset ", loaded, " of its history"))
			steps, err = r.plan(t.Context(), contents)
			succeed(t, err)
			wantText(t, fmt.Sprint(r.execute(t.Context(), steps)), "of its history is taken")
			if h, err := target.client.History(target.Ctx, "demo", ""); err != nil || len(h.Readers) > 0 {
				t.Errorf("the history is %+v, %v", h, err)
			}
		}
	})
}

func TestSkipHistoryDoesNotExposeAPartialHistory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 5), startWithHistory(t, 0)
		source.accept(5)
		contents := source.backUpAll()
		target.loadPart(contents, 2, true)
		succeed(t, contents.Queues[0].SkipHistory())
		_, err := target.planOf(contents)
		wantText(t, fmt.Sprint(err), "only up to offset 2")
	})
}

func TestRepeatedRestoreNamesTheReadersThatItCreates(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 5), startWithHistory(t, 0)
		succeed(t, source.setReader("audit", wire.Cursor{Offset: 3}))
		contents := source.backUpAll()
		target.restoreAll(contents)
		if line, err := target.planOf(contents); err != nil || line.Result != "unchanged" {
			t.Errorf("with the reader, the plan is %+v, %v", line, err)
		}
		succeed(t, target.client.ChangeReader(target.Ctx,
			wire.ChangeReader{Queue: "demo", Name: "audit", Action: wire.ReaderDelete}))
		line, err := target.planOf(contents)
		succeed(t, err)
		wantText(t, line.Result, "loaded")
		wantText(t, fmt.Sprint(line.Notes), `"audit" is missing, and is created at offset 3`)
	})
}

func TestRestoreWarnsOfASmallerHistory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 20), startTestCluster(t, 1)
		contents := source.backUpAll()
		for _, limit := range []uint64{2000, 1 << 20} {
			target.MakeQueue("demo", control.QueueSpec{History: control.HistoryLimits{Bytes: limit}})
			line, err := target.planOf(contents)
			if err != nil || strings.Contains(fmt.Sprint(line.Notes), "may be cut at once") != (limit == 2000) {
				t.Errorf("with %d bytes, the plan is %+v, %v", limit, line, err)
			}
		}
	})
}

func TestEmptiedHistoryIsRestoredWithNoMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 5), startWithHistory(t, 0)
		source.accept(5)
		succeed(t, source.cut("demo", 5))
		contents, verified := source.backUpAll(), new(Report)
		listContents(verified, contents)
		if line, err := target.planOf(contents); err != nil || line.Messages != 0 || verified.Messages != 0 {
			t.Errorf("the plan is %+v, %v, and the file has %d messages", line, err, verified.Messages)
		}
	})
}

func TestReaderStoresACursorFromBeforeARestore(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		remove := func() {
			c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "s"})
			time.Sleep(10 * time.Second)
		}
		store := func(at wire.Cursor) error {
			return c.client.ChangeReader(c.Ctx, wire.ChangeReader{Queue: "s", Name: "audit", Cursor: at})
		}
		c.MakeQueue("s", control.QueueSpec{Stream: true})
		saved := c.appendToStream(3)
		contents := c.backUpAll()
		later := c.appendToStream(1)
		remove()
		c.restoreAll(contents)
		c.appendToStream(3)
		for at, want := range map[wire.Cursor]uint64{saved[1]: 2, later[0]: 3} {
			succeed(t, store(at))
			h, err := c.client.History(c.Ctx, "s", "audit")
			succeed(t, err)
			c.goesOnAt(h.Readers[0].Cursor, want)
		}
		remove()
		c.MakeQueue("s", control.QueueSpec{Stream: true})
		if err := store(saved[1]); !adminclient.HasCode(err, wire.QueueDeleted) {
			t.Errorf("a new queue answers with %v", err)
		}
	})
}
