//go:build full

package compat

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	amqpledger "weida/fuzz/internal/ledger"
	"weida/fuzz/testbed/tier"
)

const (
	limitedQueue   = "limited"
	eventsExchange = "amq.fanout"
)

// TestRollingUpgradeUnderLimits upgrades the latest release while a full quota holds a producer without confirms, and
// while each node has a subscriber with an exclusive queue.
func TestRollingUpgradeUnderLimits(t *testing.T) {
	tier.Long(t)
	r := latestRelease()
	released := r.binary(t)
	currentBinary(t)
	c := startCluster(t, released, r)
	c.awaitVersion(r.clusterVersion, c.nodes...)
	c.write("quota.yaml", "{kind: Quota, metadata: {name: limited}, spec: {match: limited, bytes: 16Ki}}")
	c.run(released, "apply", "-f", "quota.yaml", "--wait")
	c.run(released, "create", "queue", limitedQueue, "--replicas=3", "--wait")

	l := newLoad(c)
	jobs, events := &amqpLedger{c: c}, &amqpLedger{c: c}
	l.produceBursts(jobs)
	l.workSlowly(jobs)
	l.publishEvents(events)
	for _, n := range c.nodes {
		l.subscribe(events, n)
	}
	l.awaitProgress("before the upgrade")
	for _, n := range c.nodes {
		c.stop(n)
		c.start(currentBinary(t), n)
		l.awaitProgress("after the upgrade of " + n.name)
	}
	c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
	l.awaitProgress("after the upgrade")
	l.finish()
	eventually(t, "the jobs are done", func() error { return errors.Join(jobs.Check(true)...) })
}

// produceBursts sends more than the quota on each connection. A burst counts as confirmed if the node has answered a
// later method of its channel.
func (l *load) produceBursts(jobs *amqpLedger) {
	w, next := l.newWorker(limitedQueue, "producer"), l.eachNode()
	burst := func() error {
		conn, err := amqp091.Dial("amqp://" + next().amqp)
		if err != nil {
			return err
		}
		defer conn.Close()
		ch, err := conn.Channel()
		var numbers []int
		for err == nil && len(numbers) < 50 {
			number := jobs.Add(struct{}{})
			numbers = append(numbers, number)
			err = ch.Publish("", limitedQueue, false, false, amqpMessage(uint64(number)))
		}
		if err != nil {
			return err
		}
		if _, err := ch.QueueDeclarePassive(limitedQueue, true, false, false, false, nil); err != nil {
			return err
		}
		for _, number := range numbers {
			jobs.Confirm(number, limitedQueue)
			w.done.Add(1)
		}
		return nil
	}
	l.publishers.Go(func() {
		for !l.stopping.Load() && l.ctx.Err() == nil {
			l.repeat(w, burst)
		}
	})
}

func (l *load) workSlowly(jobs *amqpLedger) {
	jobs.Marks = amqpledger.AllButFirst
	w, next := l.newWorker(limitedQueue, "worker"), l.eachNode()
	work := func(ch *amqp091.Channel) error {
		deliveries, err := ch.ConsumeWithContext(l.ctx, limitedQueue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			jobs.deliver(limitedQueue, d)
			time.Sleep(10 * time.Millisecond)
			if err := d.Ack(false); err != nil {
				return err
			}
			w.done.Add(1)
		}
		return errors.New("the deliveries ended")
	}
	l.consumers.Go(func() { l.repeat(w, func() error { return next().withChannel(work) }) })
}

// publishEvents sends each event after the confirm of the one before.
func (l *load) publishEvents(events *amqpLedger) {
	w, next := l.newWorker(eventsExchange, "publisher"), l.eachNode()
	publish := func(ch *amqp091.Channel) error {
		for ; !l.stopping.Load() && l.ctx.Err() == nil; time.Sleep(l.pause) {
			number := events.Add(struct{}{})
			if err := publishAMQP(ch, eventsExchange, "", uint64(number)); err != nil {
				return err
			}
			events.Confirm(number, eventsExchange)
			w.done.Add(1)
		}
		return nil
	}
	l.publishers.Go(func() { l.repeat(w, func() error { return next().withChannel(publish) }) })
}

// subscribe fails the test if one connection gets two events, and not a confirmed one between them.
func (l *load) subscribe(events *amqpLedger, n *node) {
	w := l.newWorker(eventsExchange, "subscriber at "+n.name)
	read := func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			return err
		}
		if err := ch.QueueBind(q.Name, "", eventsExchange, false, nil); err != nil {
			return err
		}
		deliveries, err := ch.ConsumeWithContext(l.ctx, q.Name, "", true, false, false, false, nil)
		if err != nil {
			return err
		}
		var last uint64
		for d := range deliveries {
			number := checkAMQPMessage(l.c.t, d)
			for skipped := last + 1; last > 0 && skipped < number; skipped++ {
				if err := events.Find(strconv.FormatUint(skipped, 10), refuseConfirmed); err != nil {
					l.c.t.Errorf("%s, event %d: %v", w.name, skipped, err)
				}
			}
			last = max(last, number)
			w.done.Add(1)
		}
		return fmt.Errorf("the deliveries ended after %d", last)
	}
	l.consumers.Go(func() { l.repeat(w, func() error { return n.withChannel(read) }) })
}

func refuseConfirmed(m *amqpRecord) error {
	if m.Confirmed {
		return errors.New("it is confirmed, and was skipped")
	}
	return nil
}
