//go:build system

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

const (
	amqpExchange = "jobs"
	amqpPrefetch = 4
)

// amqpLoad is AMQP publishers and workers on a cluster under maintenance. Each stays with one node.
type amqpLoad struct {
	*maintenance
	login    *url.Userinfo
	victim   *node
	killed   atomic.Bool
	atVictim sync.WaitGroup // the victim's workers
}

// AMQP publishers and workers run while an operator works on the cluster, and then while the leader of their queues is
// killed. Every confirmed job runs once in each bound queue, none loses an attempt, and a connection ends only with its
// own node.
func TestAMQPThroughMaintenance(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenanceWith(t, count(3, 4), testbed.Options{Bin: weida, Messages: true, AMQP: true})
	login, err := m.AddAMQPClient(m.ctx)
	m.must(err)
	a := &amqpLoad{maintenance: m, login: login, victim: m.nodes[0]}
	both := []*jobQueue{m.addQueue("plain", 0), m.addCompressedQueue("compressed", 0, control.CompressionS2)}
	a.bind(both)
	victim, survivor := a.victim, m.nodes[1]
	for _, q := range both {
		a.addWorker(q, survivor)
	}
	for _, x := range m.nodes[2:] { // a long run may remove the fourth
		a.addWorker(both[0], x)
	}
	a.addWorker(both[1], victim)
	a.addPublisher("at the victim", victim, amqpExchange, both)
	a.addPublisher("at a survivor", survivor, amqpExchange, both)
	a.addPublisher("to a queue", m.nodes[2], "", both[:1])

	for i, e := range a.chooseEvents() {
		if m.perform(i+1, e); t.Failed() {
			break
		}
	}
	m.workers[len(m.workers)-1].stop() // the victim's worker would lose its jobs
	m.apply(deadJobs, control.QueueSpec{Replicas: len(m.nodes)})
	for _, q := range both {
		q.spec.Replicas, q.spec.Placement.PreferredLeader = len(m.nodes), victim.Name
		m.apply(q.name, q.spec)
		m.awaitLeader(q.name, victim)
	}
	a.atVictim.Wait()
	c := m.client()
	for _, q := range both {
		m.startJob(c, q, job{Producer: "long", Takes: 4 * time.Second})
	}
	a.killed.Store(true)
	m.note("SIGKILL %s", victim.Name)
	m.kill(m.named(victim.Name)) // it may have been replaced
	for _, q := range both {
		a.awaitMoreRuns(q)
	}
	m.stopPublishing()
	m.publishers.Wait()
	m.check()
}

// chooseEvents returns the events of TestMaintenance in random order. A short run leaves out the events that copy
// queues.
func (a *amqpLoad) chooseEvents() (list []event) {
	for range count(1, 5) {
		for _, i := range a.rng.Perm(len(events)) {
			light := slices.Contains([]string{"rolling restart", "leader transfer", "worker restart"}, events[i].name)
			if light || long {
				list = append(list, events[i])
			}
		}
	}
	return list
}

func (a *amqpLoad) bind(queues []*jobQueue) {
	var bindings []control.Binding
	for _, q := range queues {
		bindings = append(bindings, control.Binding{Queue: q.name})
	}
	a.change(func(api *adminclient.Client) error {
		return errorOf(api.ApplyExchange(a.ctx, amqpExchange, control.ExchangeFanout))
	})
	a.change(func(api *adminclient.Client) error {
		return errorOf(api.Bind(a.ctx, amqpExchange, bindings, adminclient.BindOptions{}))
	})
}

// awaitMoreRuns waits until a queue's workers have begun more jobs than they can have fetched ahead.
func (a *amqpLoad) awaitMoreRuns(q *jobQueue) {
	a.t.Helper()
	runs := func() int {
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.runs)
	}
	want := runs() + 5*amqpPrefetch
	a.within(hang, q.name+" runs more jobs", func() error {
		if n := runs(); n < want && !a.t.Failed() {
			return fmt.Errorf("%d of %d have begun", n, want)
		}
		return nil
	})
}

func (a *amqpLoad) isDead(x *node) bool { return x == a.victim && a.killed.Load() }

// stayConnected calls use with a channel to a node until ctx ends. It connects again when the node has stopped, and
// reports any other end of a connection.
func (a *amqpLoad) stayConnected(ctx context.Context, x *node, q *jobQueue, use func(*amqp091.Channel) error) {
	for ; ctx.Err() == nil && !a.isDead(x); testbed.Sleep(ctx, 100*time.Millisecond) {
		conn, err := amqp091.DialConfig(x.AMQPURL(a.login), amqp091.Config{Heartbeat: hang})
		if err != nil {
			continue
		}
		closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
		ch, err := conn.Channel()
		if err != nil { // the node has begun to stop, perhaps before NotifyClose
			_ = conn.Close()
			continue
		}
		err = use(ch)
		_ = conn.Close() // closed has the reason if the node was first
		why := <-closed
		stopping := why != nil && why.Code == amqp091.ConnectionForced
		if err != nil && !stopping && !a.isDead(x) {
			q.fail("an AMQP client of %s: %v; its connection ended with %v", x.Name, err, why)
		}
	}
}

func (a *amqpLoad) addWorker(q *jobQueue, x *node) {
	start := func() func() {
		ctx, stop := context.WithCancel(a.ctx)
		if x == a.victim {
			a.atVictim.Add(1)
		}
		a.working.Go(func() {
			if x == a.victim {
				defer a.atVictim.Done()
			}
			a.stayConnected(ctx, x, q, func(ch *amqp091.Channel) error { return a.work(ctx, ch, q) })
		})
		return stop
	}
	a.workers = append(a.workers, &runningWorker{start: start, stop: start()})
}

// work runs jobs until ctx ends. It then cancels its consumer, and finishes the jobs that it has.
func (a *amqpLoad) work(ctx context.Context, ch *amqp091.Channel, q *jobQueue) error {
	if err := ch.Qos(amqpPrefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.ConsumeWithContext(ctx, q.name, "", false, false, false, false, nil)
	var running sync.WaitGroup
	defer running.Wait()
	if err == nil {
		for d := range deliveries {
			running.Go(func() {
				if d.Redelivered {
					q.fail("%.100q is marked as redelivered", d.Body)
				}
				if err := errors.Join(q.run(context.WithoutCancel(ctx), d.Body, 1), d.Ack(false)); err != nil {
					q.fail("the job %.100q: %v", d.Body, err)
				}
			})
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return cmp.Or(err, errors.New("the consumer has ended"))
}

// addPublisher publishes with confirms to an exchange, which routes to the queues. The default exchange has one.
func (a *amqpLoad) addPublisher(name string, x *node, exchange string, queues []*jobQueue) {
	jobs := a.makeJobs(name, x == a.nodes[1], 500*time.Millisecond) // one publisher has large bodies
	publish := func(ch *amqp091.Channel, j job) error {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, queues[0].name, true, false,
			amqp091.Publishing{Body: j.body()})
		outcome := client.OK
		if err != nil || !confirm.Wait() {
			outcome, err = client.Indeterminate, fmt.Errorf("%+v was not confirmed: %w", j, cmp.Or(err, errNoAck))
		}
		for _, q := range queues {
			q.published(j, outcome)
		}
		return err
	}
	a.publishers.Go(func() {
		a.stayConnected(a.publishing, x, queues[0], func(ch *amqp091.Channel) error {
			err := ch.Confirm(false)
			for err == nil {
				j, more := <-jobs
				if !more {
					break
				}
				err = publish(ch, j)
			}
			return err
		})
	})
}

var errNoAck = errors.New("it got a nack, or its channel closed")
