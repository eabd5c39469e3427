package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
)

// jobShare sets the rate of the jobs: one for every jobShare messages of --rate.
const jobShare = 8

// jobLoad is an AMQP application whose jobs take the error paths of jobPaths. Each node has two publishers, and a
// worker for each of workedQueues.
//
// Meanwhile the application moves to a new client again and again, and its queues change their leaders. One binding and
// one dead-letter route pass to the operator with a take-over. After the faults, the test removes the time to live that
// holds the jobs which would circle by expiry alone.
type jobLoad struct {
	*application
	rotation *rotation
	bindings *bindingChanger
	queues   []string
	ledger   jobLedger
	report   jobReport // set by drain

	changed        chan error // receives the result of the last rounds of rotation and bindings
	stopPublishers context.CancelFunc
}

// createJobs adds the first clients, which declare the queues, exchanges and bindings.
func (g *operator) createJobs(ctx context.Context) (*jobLoad, error) {
	o := &rotation{operator: g.r.newOperator(7000), queues: applicationQueues(g.r.o.withWritten())}
	l := &jobLoad{rotation: o, changed: make(chan error, 1)}
	l.bindings = &bindingChanger{operator: g.r.newOperator(7003)}
	install := func(name string, queues []jobQueue) (*url.Userinfo, error) {
		login, err := o.addClient(ctx, name)
		if err != nil {
			return nil, err
		}
		for _, q := range queues {
			l.queues = append(l.queues, q.name)
		}
		return login, wait.Poll(ctx, 100*time.Millisecond, func() error { return o.declare(ctx, login, queues) })
	}
	if _, err := install(ownerClient, ownedQueues); err != nil {
		return nil, err
	}
	login, err := install(applicationClient(0), o.queues)
	l.application = g.r.newApplication(g.r.newAMQPDialer(login))
	o.application = l.amqpDialer
	return l, err
}

// start starts the application. Rotations and changes of bindings begin no new round after the end of faults. The rest
// goes on until drain or stop.
func (l *jobLoad) start(faults context.Context) {
	var publishing context.Context
	publishing, l.stopPublishers = context.WithCancel(l.working)
	for _, s := range l.r.nodes {
		stream := 7100 + 100*uint64(s.index)
		rng := l.r.newOperator(stream).rng
		l.addPublisher(publishing, s, func(ch *amqp.Channel) { l.produce(publishing, ch, rng) })
		l.addPublisher(publishing, s, func(ch *amqp.Channel) { l.produceChanging(publishing, ch, s) })
		for i, queue := range workedQueues {
			rng := l.r.newOperator(stream + 1 + uint64(i)).rng
			l.addWorker(s, func(ch *amqp.Channel) { l.work(l.working, ch, queue, rng) })
		}
	}
	l.workers.Go(func() {
		rounds := []func(context.Context) error{l.rotation.round, l.bindings.round}
		l.changed <- concurrently(rounds, func(round func(context.Context) error) error {
			err := round(l.working)
			for err == nil && testbed.Sleep(faults, 500*time.Millisecond) {
				err = round(l.working)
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

// drain waits for the last rounds, and ends the publishers. It sets the report once every job has reached its ends.
func (l *jobLoad) drain(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.stopWorkers)()
	if err := <-l.changed; err != nil {
		return err
	}
	l.stopPublishers()
	l.publishers.Wait()
	g := l.r.newOperator(7002)
	for _, step := range []func(context.Context, *operator) error{l.publishLast, l.releaseExpired, l.account} {
		if err := wait.Poll(ctx, 200*time.Millisecond, func() error { return step(ctx, g) }); err != nil {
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
	err := g.peek(ctx, queue, func(headers wire.Headers, body []byte) error {
		return l.ledger.Find(client.ExpandHeaders(headers).Get("message-id"), func(j *job) error {
			if j.State.path == tracePath && !strings.Contains(headers.Get(wire.HeaderAMQPProperties), traceOf(j.Number)) {
				return fmt.Errorf("job %d has another stack trace", j.Number)
			}
			ids = append(ids, j.Number)
			return checkBody(j.Number, body)
		})
	})
	return ids, err
}
