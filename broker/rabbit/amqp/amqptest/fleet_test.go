//go:build full

package amqptest

import (
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

func TestExclusiveConsumerOutlastsItsLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		jobs := r.backlog(control.QueueSpec{Replicas: 3}, 1)
		leader := int(r.Live(jobs).Leader[1] - '1')
		ch, other := r.channel(r.connect((leader+1)%3)), r.connect((leader+2)%3)
		deliveries, err := ch.Consume(jobs, "only", false, true, false, false, nil)
		r.Check(err)
		r.expect(deliveries, false, 0)
		consume := func() error { return errorOf(r.channel(other).Consume(jobs, "", false, false, false, false, nil)) }
		r.wantException(consume(), 403, "exclusive use")
		r.Stop(leader)
		r.wantException(consume(), 403, "exclusive use")
		r.Check(ch.Cancel("only", false)) // its delivery stays open
		r.Check(consume())
		r.wantException(errorOf(ch.Consume(jobs, "again", false, true, false, false, nil)), 403, "exclusive use")
	})
}

func TestManyWorkersShareAQueue(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		const workers = queue.SubscriptionsMax + 200
		r := start(t, 1)
		conn, jobs := r.connect(0), r.backlog(control.QueueSpec{}, workers)
		for i := range workers {
			ch := r.channel(conn)
			r.Check(ch.Qos(1, 0, false))
			r.expect(r.subscribe(ch, jobs), false, i)
		}
	})
}

func TestWorkerHoldsManyMessages(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		const held = queue.UnsettledMax + 200
		r := start(t, 1)
		jobs := r.backlog(control.QueueSpec{}, held)
		deliveries := r.subscribe(r.channel(r.connect(0)), jobs)
		var last amqp091.Delivery
		for range held {
			last = receive(r, deliveries)
		}
		r.Check(last.Ack(true))
		r.awaitCounts(jobs, 0, 0)
	})
}

func TestSubscribersReconnectAtOnce(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		var all sync.WaitGroup
		for range 600 {
			ch := r.channel(r.connect(0))
			all.Go(func() {
				if _, err := ch.QueueDeclare("", false, true, true, false, nil); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}
