package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/internal/load"
	"weida/internal/admin/status"
	"weida/internal/testbed"
)

// jobShare sets the rate of the jobs: one for every jobShare messages of --rate.
const jobShare = 8

// jobLoad is an AMQP application whose jobs take the error paths of jobPaths. Each node has two publishers, and a
// worker for each of workedQueues.
type jobLoad struct {
	*amqpDialer
	r        *run
	rotation *rotation
	bindings *bindingChanger
	queues   []string
	ledger   jobLedger
	report   jobReport // set by drain

	changed             chan error // receives the result of the last rounds of rotation and bindings
	publishers, workers sync.WaitGroup
	stopPublishers      context.CancelFunc
	stopAll             context.CancelFunc
}

// createJobs adds the first clients, which declare the queues, exchanges and bindings.
func (g *operator) createJobs(ctx context.Context) (*jobLoad, error) {
	o := &rotation{operator: g.r.newOperator(7000), queues: applicationQueues(g.r.o.withWritten())}
	l := &jobLoad{r: g.r, rotation: o, changed: make(chan error, 1), stopAll: func() {}}
	l.bindings = &bindingChanger{operator: g.r.newOperator(7003)}
	install := func(name string, queues []jobQueue) (*url.Userinfo, error) {
		login, err := o.addClient(ctx, name)
		if err != nil {
			return nil, err
		}
		for _, q := range queues {
			l.queues = append(l.queues, q.name)
		}
		return login, testbed.Poll(ctx, 100*time.Millisecond, func() error { return o.declare(ctx, login, queues) })
	}
	if _, err := install(ownerClient, ownedQueues); err != nil {
		return nil, err
	}
	login, err := install(applicationClient(0), o.queues)
	l.amqpDialer = g.r.newAMQPDialer(login)
	o.application = l.amqpDialer
	return l, err
}

// start starts the application. Rotations and changes of bindings begin no new round after the end of faults. The rest
// goes on until drain or stop.
func (l *jobLoad) start(faults context.Context) {
	var working, publishing context.Context
	working, l.stopAll = context.WithCancel(context.Background())
	publishing, l.stopPublishers = context.WithCancel(working)
	for _, s := range l.r.nodes {
		stream := 7100 + 100*uint64(s.index)
		rng := l.r.newOperator(stream).rng
		l.publishers.Go(func() { l.reconnect(publishing, s, func(ch *amqp.Channel) { l.produce(publishing, ch, rng) }) })
		l.publishers.Go(func() {
			l.reconnect(publishing, s, func(ch *amqp.Channel) { l.produceChanging(publishing, ch, s) })
		})
		for i, queue := range workedQueues {
			rng := l.r.newOperator(stream + 1 + uint64(i)).rng
			l.workers.Go(func() { l.reconnect(working, s, func(ch *amqp.Channel) { l.work(working, ch, queue, rng) }) })
		}
	}
	l.workers.Go(func() {
		rounds := []func(context.Context) error{l.rotation.round, l.bindings.round}
		l.changed <- concurrently(rounds, func(round func(context.Context) error) error {
			err := round(working)
			for err == nil && testbed.Sleep(faults, 500*time.Millisecond) {
				err = round(working)
			}
			return err
		})
	})
	l.workers.Go(func() {
		g := l.r.newOperator(7001)
		for testbed.Sleep(faults, time.Duration(g.rng.IntN(1000))*time.Millisecond) {
			g.transfer(faults, &slot{name: l.queues[g.rng.IntN(len(l.queues))]})
		}
	})
}

// stop ends all goroutines of the application.
func (l *jobLoad) stop() {
	l.stopAll()
	l.publishers.Wait()
	l.workers.Wait()
}

// drain waits for the last rounds, and ends the publishers. It sets the report once every job has reached its ends.
func (l *jobLoad) drain(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.stopAll)()
	if err := <-l.changed; err != nil {
		return err
	}
	l.stopPublishers()
	l.publishers.Wait()
	g := l.r.newOperator(7002)
	for _, step := range []func(context.Context, *operator) error{l.publishLast, l.releaseExpired, l.account} {
		if err := testbed.Poll(ctx, 200*time.Millisecond, func() error { return step(ctx, g) }); err != nil {
			return err
		}
	}
	return nil
}

// publishLast sends a job on each path, which shows that the last rotation has stopped none of them.
func (l *jobLoad) publishLast(ctx context.Context, g *operator) error {
	return l.r.asClient(ctx, g.anyNode(), l.login.Load(), func(ch *amqp.Channel) error {
		p, err := l.newPublisher(ch)
		if err != nil {
			return err
		}
		return concurrently(publishedPaths, func(path *jobPath) error {
			if _, await := p.publish(path, path.queue, true, nil); !await(ctx) {
				return fmt.Errorf("the last job for queue %s is not confirmed", path.queue)
			}
			return nil
		})
	})
}

// releaseExpired removes the time to live of ttlLoop. That is the manual's remedy for the jobs that have expired there
// while no worker ran, and that are now held because they would circle by expiry alone.
func (l *jobLoad) releaseExpired(ctx context.Context, g *operator) error {
	q, err := g.look(ctx, ttlLoop)
	if err == nil {
		q.Spec.Delivery.TTL = 0
		_, err = g.apply(ctx, &slot{name: ttlLoop}, q.Spec)
	}
	return err
}

// account checks the ledger against the queues. It fails if a job is still on its way.
func (l *jobLoad) account(ctx context.Context, g *operator) error {
	before, err := l.counters(ctx, g)
	if err != nil {
		return err
	}
	queues := make(map[string]jobQueueState)
	for name, live := range before {
		q := jobQueueState{live: live}
		if live.Present() > 0 {
			if q.ids, err = l.peek(ctx, g, name); err != nil {
				return fmt.Errorf("peek at queue %s: %w", name, err)
			}
		}
		queues[name] = q
	}
	report := l.ledger.check(queues)
	after, err := l.counters(ctx, g)
	if err != nil {
		return err
	}
	// The queues are read one after the other, so a job that moves can be missing from all of one reading.
	if !maps.EqualFunc(before, after, func(a, b status.Live) bool { return a.In == b.In }) {
		return errors.New("jobs still enter queues")
	}
	l.report, l.report.rotations = report, l.rotation.rounds
	return nil
}

// counters returns the counters of all queues. It fails unless all but keptQueues are empty.
func (l *jobLoad) counters(ctx context.Context, g *operator) (map[string]status.Live, error) {
	counters := make(map[string]status.Live)
	for _, name := range l.queues {
		live, err := g.live(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("queue %s: %w", name, err)
		}
		if live.Present() > 0 && !slices.Contains(keptQueues, name) {
			return nil, fmt.Errorf("queue %s has %d messages, of which %d are unsettled and %d dead %s", name,
				live.Present(), live.Unsettled, live.Dead, live.DeadLetterTrouble)
		}
		counters[name] = *live
	}
	return counters, nil
}

// peek returns the ids of the jobs in a queue.
func (l *jobLoad) peek(ctx context.Context, g *operator, queue string) (ids []int, _ error) {
	c, err := client.Dial(ctx, load.Shuffled(l.r.client, g.rng))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for d, err := range c.Peek(ctx, queue, client.PeekOptions{}) {
		if err != nil {
			return nil, err
		}
		var body bytes.Buffer
		if _, err := body.ReadFrom(d.Body()); err != nil {
			return nil, err
		}
		id, path, err := l.ledger.find(client.ExpandHeaders(d.Headers).Get("message-id"))
		if err != nil {
			return nil, err
		}
		properties := d.Headers.Get(wire.HeaderAMQPProperties)
		if !bytes.Equal(body.Bytes(), amqpMessageOf(id).Body) ||
			path == tracePath && !strings.Contains(properties, traceOf(id)) {
			return nil, fmt.Errorf("job %d has another body or stack trace", id)
		}
		ids = append(ids, id)
	}
	return ids, nil
}
