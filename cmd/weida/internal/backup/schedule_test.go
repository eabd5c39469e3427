//go:build full

package backup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/schedule"
	"weida/fuzz/testbed/virtual"
)

// Message 0 is ready in the backup, message 1 becomes due before the restore, and the others after it. Every delay is
// longer than the queue's time to live. The second backup is of a restored queue.
func TestRestoreKeepsTheTimesOfDelayedExchanges(t *testing.T) {
	t.Parallel()
	for _, history := range []uint64{0, 1 << 30} {
		virtual.Run(t, fmt.Sprint("history: ", history), func(t *testing.T) {
			c := startTestCluster(t, 1)
			c.MakeQueue("q", control.QueueSpec{
				Delivery: control.DeliveryPolicy{TTL: control.Duration(5 * time.Second)},
				History:  control.HistoryLimits{Bytes: history},
			})
			began, delays := time.Now(), []time.Duration{6, 10, 30, 40}
			for _, i := range []int{3, 1, 0, 2} {
				_, err := c.client.PublishMessage(c.Ctx, "q", client.Message{
					Bytes: fmt.Append(nil, i), Delay: delays[i] * time.Second, TTL: 4 * time.Second,
					Headers: wire.Headers{{Key: schedule.Header, Value: schedule.AfterDelay}},
				})
				succeed(t, err)
			}
			for range 2 {
				time.Sleep(time.Until(began.Add(7 * time.Second)))
				contents := c.backUpAll()
				time.Sleep(7 * time.Second)
				c = startTestCluster(t, 1)
				c.restoreAll(contents)
			}
			for i, delay := range delays {
				d := c.lease("q")
				late := time.Since(began) - delay*time.Second
				if string(c.Body(d)) != fmt.Sprint(i) || late < 0 || (i > 1 && late > 100*time.Millisecond) {
					t.Errorf("delivery %d has the offset %d, and is %v late", i, d.Offset, late)
				}
				succeed(t, d.Accept(c.Ctx))
			}
		})
	}
}

// The bodies have the order of the queue. The last two become due between the backup and the restore.
func TestRestoreKeepsThePlacesOfDelayedMessages(t *testing.T) {
	t.Parallel()
	grouped := control.QueueSpec{Delivery: control.DeliveryPolicy{GroupConcurrency: 1}}
	withHistory := grouped
	withHistory.History.Bytes = 1 << 30
	for i, spec := range []control.QueueSpec{{}, grouped, withHistory} {
		virtual.Run(t, fmt.Sprint(i), func(t *testing.T) {
			c := startTestCluster(t, 1)
			c.MakeQueue("q", spec)
			for _, m := range []struct {
				body  string
				delay time.Duration
			}{{"7", 60_000}, {"6", 50_000}, {"0", 0}, {"4", 3500}, {"1", 500}, {"2", 0}, {"3", 0}, {"5", 0}} {
				_, err := c.client.PublishMessage(c.Ctx, "q", client.Message{
					Bytes: []byte(m.body), Delay: m.delay * time.Millisecond,
					Headers: wire.Headers{{Key: schedule.Header, Value: schedule.AfterDelay}, {Key: wire.HeaderGroup, Value: "one"}},
				})
				succeed(t, err)
				time.Sleep(time.Second)
			}
			contents := c.backUpAll()
			time.Sleep(2 * time.Minute)
			c = startTestCluster(t, 1)
			c.restoreAll(contents)
			time.Sleep(time.Second)
			for i := range 8 {
				d := c.lease("q")
				if body := string(c.Body(d)); body != fmt.Sprint(i) {
					t.Errorf("delivery %d is message %s", i, body)
				}
				succeed(t, d.Accept(c.Ctx))
			}
		})
	}
}

// The messages are a millisecond apart, and more than one Tick lets arrive. Each restore is followed by a new message.
func TestRestoresKeepTheOrderOfManyDelayedMessages(t *testing.T) {
	t.Parallel()
	for _, concurrency := range []uint64{0, 1} {
		virtual.Run(t, fmt.Sprint("concurrency: ", concurrency), func(t *testing.T) {
			const n = 1500
			c := startTestCluster(t, 1)
			c.MakeQueue("q", control.QueueSpec{Delivery: control.DeliveryPolicy{GroupConcurrency: concurrency}})
			headers := wire.Headers{{Key: schedule.Header, Value: schedule.AfterDelay}, {Key: wire.HeaderGroup, Value: "one"}}
			p := c.Producer(c.client, "q", client.ProducerOptions{Want: wire.Stored(wire.Written)})
			for i := range n {
				m := client.Message{Bytes: fmt.Append(nil, i), Delay: time.Duration(i%3*7) * time.Millisecond, Headers: headers}
				succeed(t, p.Send(c.Ctx, m, func(client.Result) {}))
				time.Sleep(time.Millisecond)
			}
			succeed(t, p.Flush(c.Ctx))
			time.Sleep(time.Second)
			original := c
			for i := range 2 {
				contents := c.backUpAll()
				time.Sleep(time.Minute)
				c = startTestCluster(t, 1)
				c.restoreAll(contents)
				for _, to := range []*testCluster{c, original} {
					_, err := to.client.PublishMessage(c.Ctx, "q", client.Message{Bytes: fmt.Append(nil, n+i), Headers: headers})
					succeed(t, err)
				}
			}
			for i := range n + 2 {
				want, got := original.lease("q"), c.lease("q")
				if want, got := string(c.Body(want)), string(c.Body(got)); got != want {
					t.Fatalf("delivery %d is message %s, want %s", i, got, want)
				}
				succeed(t, errors.Join(want.Accept(c.Ctx), got.Accept(c.Ctx)))
			}
		})
	}
}

// The backup adds a header to each message behind the delayed one.
func TestFullQueueWithADelayedMessageIsRestored(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		c.MakeQueue("q", control.QueueSpec{Limits: control.QueueLimits{Bytes: 5000}})
		m := client.Message{Delay: time.Millisecond, Headers: wire.Headers{}.With(schedule.Header, schedule.AfterDelay)}
		for err := error(nil); err == nil; m = (client.Message{Bytes: []byte("x")}) {
			_, err = c.client.PublishMessage(c.Ctx, "q", m)
			time.Sleep(20 * time.Millisecond)
		}
		want, contents := c.Live("q").Ready, c.backUpAll()
		c = startTestCluster(t, 1)
		c.restoreAll(contents)
		time.Sleep(time.Second)
		if got := c.Live("q").Ready; got != want || want < 10 {
			t.Errorf("%d of %d messages are restored", got, want)
		}
	})
}
