//go:build full

package compat

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	amqpledger "weida/fuzz/internal/ledger"
	"weida/fuzz/testbed/tier"
)

const (
	upgradeDelayed = "reminders" // the name of a delayed exchange, and of its queue
	upgradeDelay   = 20 * time.Second
)

// TestRollingUpgradeWithDelayedMessages upgrades the latest release while messages pass a delayed exchange. Each
// confirmed one arrives, and none early.
func TestRollingUpgradeWithDelayedMessages(t *testing.T) {
	tier.Long(t)
	r := latestRelease()
	released := r.binary(t)
	currentBinary(t)
	c := startCluster(t, released, r)
	c.awaitVersion(r.clusterVersion, c.nodes...)
	c.run(released, "create", "queue", upgradeDelayed, "--replicas=3", "--wait")
	c.run(released, "create", "exchange", upgradeDelayed, "--type=fanout", "--delayed")
	c.run(released, "bind", upgradeDelayed, upgradeDelayed)

	l, jobs := newLoad(c), &amqpLedger{c: c}
	var dues sync.Map // when each number is due at the earliest
	l.publishDelayed(jobs, &dues)
	l.workOnDelayed(jobs, &dues)
	l.awaitProgress("before the upgrade")
	for _, n := range c.nodes {
		c.stop(n)
		c.start(currentBinary(t), n)
		l.awaitProgress("after the upgrade of " + n.name)
	}
	c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
	l.awaitProgress("after the upgrade")
	l.stopping.Store(true)
	time.Sleep(upgradeDelay)
	l.finish()
	eventually(t, "the jobs are done", func() error { return errors.Join(jobs.Check(true)...) })
}

// publishDelayed gives every second message a short delay, so that the worker makes progress.
func (l *load) publishDelayed(jobs *amqpLedger, dues *sync.Map) {
	w, next := l.newWorker(upgradeDelayed, "publisher"), l.eachNode()
	publish := func(ch *amqp091.Channel) error {
		for ; !l.stopping.Load() && l.ctx.Err() == nil; time.Sleep(l.pause) {
			number := jobs.Add(struct{}{})
			delay := max(time.Duration(number%2)*upgradeDelay, 100*time.Millisecond)
			m := amqpMessage(uint64(number))
			m.Headers["x-delay"] = delay.Milliseconds()
			dues.Store(uint64(number), time.Now().Add(delay))
			confirm, err := ch.PublishWithDeferredConfirm(upgradeDelayed, "", false, false, m)
			if err != nil || !confirm.Wait() {
				return errors.Join(errors.New("no ack"), err)
			}
			jobs.Confirm(number, upgradeDelayed)
			w.done.Add(1)
		}
		return nil
	}
	l.publishers.Go(func() { l.repeat(w, func() error { return next().withChannel(publish) }) })
}

func (l *load) workOnDelayed(jobs *amqpLedger, dues *sync.Map) {
	jobs.Marks = amqpledger.AllButFirst
	w, next := l.newWorker(upgradeDelayed, "worker"), l.eachNode()
	work := func(ch *amqp091.Channel) error {
		deliveries, err := ch.ConsumeWithContext(l.ctx, upgradeDelayed, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			number := jobs.deliver(upgradeDelayed, d)
			if due, _ := dues.Load(number); time.Until(due.(time.Time)) > 0 {
				l.c.t.Errorf("message %d is %v early", number, time.Until(due.(time.Time)))
			}
			if err := d.Ack(false); err != nil {
				return err
			}
			w.done.Add(1)
		}
		return errors.New("the deliveries ended")
	}
	l.consumers.Go(func() { l.repeat(w, func() error { return next().withChannel(work) }) })
}
