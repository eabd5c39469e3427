//go:build full

package budgettest

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

var heapProfiles = flag.String("heap-profiles", "", "write a heap profile for each hour into this `folder`")

// mixedLoad uses one node through each protocol. A round leaves no message and no resource behind.
type mixedLoad struct {
	*rig.HTTP
	user  *rig.HTTPUser
	round int
}

func startMixedLoad(t *testing.T) *mixedLoad {
	r := rig.NewHTTP(t, 1, rig.Declaring, func(c *broker.Config) {
		c.RabbitMQAPI = true
		c.CloseIdleAfter = time.Minute
	})
	r.Ctx = t.Context()
	r.MakeQueue("jobs", control.QueueSpec{
		Delivery:      control.DeliveryPolicy{DeadLetterQueue: "retry"},
		Deduplication: control.Deduplication{Window: control.Duration(time.Minute)},
		History:       control.HistoryLimits{Age: control.Duration(5 * time.Minute)},
	})
	r.MakeQueue("retry", control.QueueSpec{
		Delivery: control.DeliveryPolicy{DeadLetterQueue: "jobs", TTL: control.Duration(time.Second)},
	})
	r.Change(control.Mutation{
		Verb: control.Create, Kind: control.KindExchange, Name: "later",
		Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true},
	})
	r.Bind("later", control.Binding{Queue: "jobs"})
	for i := range 20 {
		r.MakeQueue(fmt.Sprint("rare-", i), control.QueueSpec{})
	}
	return &mixedLoad{HTTP: r, user: r.Keyless(0)}
}

// native publishes with a new connection, also to a queue that has become dormant.
func (l *mixedLoad) native() {
	c, err := client.Dial(l.Ctx, l.ClientOptions())
	l.Check(err)
	defer c.Close()
	rare := fmt.Sprint("rare-", l.round%20)
	for _, queue := range []string{"jobs", rare} {
		p, err := c.Producer(l.Ctx, queue, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		l.Check(err)
		l.Publish(p, rig.Keyed(fmt.Sprint(l.round), rig.Pattern(100+l.round%7*10_000)))
	}
	l.user.Do(http.StatusOK, http.MethodPost, "/v1/queues/"+rare+"/purge", "")
}

// amqp uses temporary resources on a new connection, and works off the jobs. It rejects the first one.
func (l *mixedLoad) amqp() {
	url := "amqp://guest:guest@" + l.Nodes[0].AMQPAddr().String()
	conn, err := amqp091.DialConfig(url, amqp091.Config{Dial: virtual.Dial})
	l.Check(err)
	defer conn.Close()
	ch, err := conn.Channel()
	l.Check(err)
	q, err := ch.QueueDeclare("", false, true, l.round%2 == 0, false, nil)
	l.Check(err)
	exchange := fmt.Sprint("events-", l.round)
	l.Check(ch.ExchangeDeclare(exchange, "topic", false, true, false, false, nil))
	l.Check(ch.QueueBind(q.Name, "#", exchange, false, nil))
	events, err := ch.Consume(q.Name, "", true, false, false, false, nil)
	l.Check(err)
	l.Check(ch.Publish(exchange, fmt.Sprint("key.", l.round), false, false, amqp091.Publishing{}))
	<-events
	jobs, err := ch.Consume("jobs", "", false, false, false, false, nil)
	l.Check(err)
	for range 10 {
		l.Check(ch.Publish("later", "", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": 500}}))
	}
	l.Check((<-jobs).Reject(false))
	for range 11 {
		l.Check((<-jobs).Ack(false))
	}
}

// http sends and receives a message, and looks at the node as the console and monitors do.
func (l *mixedLoad) http() {
	l.user.Post(rig.OnQ, "body")
	l.user.Post(rig.OnQ+"/settle", rig.Settlement(l.user.Post(rig.OnQ+"/receive", "").Messages[0].Receipt, "accept", ""))
	for _, path := range []string{
		"/v1/overview", "/v1/overview/queues/jobs", "/v1/activity", "/v1/cluster", "/v1/latency", "/metrics",
	} {
		l.user.Do(http.StatusOK, http.MethodGet, path, "")
	}
}

func liveHeap() uint64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // the first one only empties the pools
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// Caches fill and snapshots come and go, so the test compares the least values of twenty minutes.
func TestHeapStopsGrowingAfterAnHour(t *testing.T) {
	tier.Long(t)
	const every, samplesPerHour = 5 * time.Second, 12
	virtual.Test(t, func(t *testing.T) {
		l, began := startMixedLoad(t), time.Now()
		var samples []uint64
		for len(samples) < 3*samplesPerHour+4 {
			l.native()
			l.amqp()
			l.http()
			l.round++
			time.Sleep(time.Until(began.Add(time.Duration(l.round) * every)))
			if time.Duration(l.round)*every%(time.Hour/samplesPerHour) != 0 {
				continue
			}
			samples = append(samples, liveHeap()>>10)
			if *heapProfiles != "" && len(samples)%samplesPerHour == 0 {
				file, err := os.Create(fmt.Sprint(*heapProfiles, "/", len(samples)/samplesPerHour))
				l.Check(err)
				l.Check(pprof.WriteHeapProfile(file))
				l.Check(file.Close())
			}
		}
		t.Logf("the live heap in KiB, every five minutes: %d", samples)
		first, last := slices.Min(samples[samplesPerHour:][:4]), slices.Min(samples[3*samplesPerHour:])
		if last > first+first/50 {
			t.Errorf("the heap has %d KiB after one hour, and %d KiB after three", first, last)
		}
	})
}
