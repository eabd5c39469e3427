package main

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/internal/testbed"
)

// groupQueues are the queues with message groups, and the concurrency of each.
var groupQueues = map[string]int{"groups-ordered": 1, "groups-capped": 3}

const (
	groupsPerNode = 4 // in each queue
	groupBurst    = 6 // messages of one group that follow each other
	groupPause    = 400 * time.Millisecond
	groupHoldMax  = 60 * time.Millisecond
)

// groupLoad is an AMQP application with message groups. Each node has a publisher with groups of its own, and a worker
// for each queue.
type groupLoad struct {
	*amqpDialer
	r      *run
	ledger groupLedger
	// bursts has a lock for each group. No handler of the group finishes while its publisher holds the lock.
	bursts map[groupID]*sync.Mutex

	publishers, workers sync.WaitGroup
	stopWorkers         context.CancelFunc
}

func (g *operator) createGroups(ctx context.Context) (*groupLoad, error) {
	bursts := make(map[groupID]*sync.Mutex)
	for name, concurrency := range groupQueues {
		for _, s := range g.r.nodes {
			for i := range groupsPerNode {
				bursts[groupOf(name, s, i)] = new(sync.Mutex)
			}
		}
		spec := control.QueueSpec{Replicas: min(3, g.r.o.nodes)}
		spec.Delivery.GroupConcurrency = uint64(concurrency)
		if err := g.makeAMQPQueue(ctx, name, spec); err != nil {
			return nil, err
		}
	}
	return &groupLoad{amqpDialer: g.r.amqp.amqpDialer, r: g.r, bursts: bursts, stopWorkers: func() {}}, nil
}

func groupOf(queue string, s *node, i int) groupID { return groupID{queue, fmt.Sprint(s.Name, "-", i)} }

// start starts the publishers and the transfers of leadership, which end with ctx, and the workers, which go on until
// stop.
func (l *groupLoad) start(ctx context.Context) {
	var working context.Context
	working, l.stopWorkers = context.WithCancel(context.Background())
	stream := uint64(8000)
	operator := func() *operator {
		stream++
		return l.r.newOperator(stream)
	}
	for _, queue := range slices.Sorted(maps.Keys(groupQueues)) {
		for _, s := range l.r.nodes {
			publishing, failing := operator().rng, operator().rng
			l.publishers.Go(func() { l.reconnect(ctx, s, func(ch *amqp.Channel) { l.produce(ctx, ch, queue, s, publishing) }) })
			l.workers.Go(func() { l.reconnect(working, s, func(ch *amqp.Channel) { l.work(ch, queue, failing) }) })
		}
		g := operator()
		l.publishers.Go(func() {
			for testbed.Sleep(ctx, time.Duration(g.rng.IntN(2000))*time.Millisecond) {
				g.transfer(ctx, &slot{name: queue})
			}
		})
	}
}

// produce sends each message after the answer to the one before, so the confirmed ones are stored in their order.
func (l *groupLoad) produce(ctx context.Context, ch *amqp.Channel, queue string, s *node, rng *rand.Rand) {
	for err := ch.Confirm(false); err == nil && testbed.Sleep(ctx, groupPause); {
		err = l.burst(ctx, ch, groupOf(queue, s, rng.IntN(groupsPerNode)), rng.IntN(2) == 0)
	}
}

// burst publishes several messages of one group. With held, its handlers wait for the last one, so the group reaches
// its concurrency however slow the publishes are.
func (l *groupLoad) burst(ctx context.Context, ch *amqp.Channel, id groupID, held bool) (err error) {
	if held {
		l.bursts[id].Lock()
		defer l.bursts[id].Unlock()
	}
	for i := 0; i < groupBurst && err == nil; i++ {
		err = l.publish(ctx, ch, id)
	}
	return err
}

func (l *groupLoad) report(id groupID, broken error) {
	if broken != nil {
		l.r.wrong("groups: queue %s: group %q: %v", id.queue, id.name, broken)
	}
}

func (l *groupLoad) publish(ctx context.Context, ch *amqp.Channel, id groupID) error {
	number := l.ledger.add(id)
	answer, err := ch.PublishWithDeferredConfirm("", id.queue, false, false, amqp.Publishing{
		Headers: amqp.Table{"x-weida-group": id.name}, Body: []byte(strconv.Itoa(number)), DeliveryMode: amqp.Persistent,
	})
	if err != nil {
		return err
	}
	confirmed, err := answer.WaitContext(ctx)
	if confirmed {
		l.report(id, l.ledger.confirm(id, number))
	}
	return err
}

// work holds each message for a while, and returns every eighth.
func (l *groupLoad) work(ch *amqp.Channel, queue string, rng *rand.Rand) {
	if ch.Qos(amqpWindow, 0, false) != nil {
		return
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return
	}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for d := range deliveries {
		name, _ := d.Headers["x-weida-group"].(string)
		id, hold, fails := groupID{queue, name}, time.Duration(rng.Int64N(int64(groupHoldMax))), rng.IntN(8) == 0
		number, err := l.ledger.see(id, string(d.Body))
		l.report(id, err)
		handlers.Go(func() { l.handle(d, id, number, hold, fails) })
	}
}

// handle settles a delivery after the time hold. If the channel has ended, the message is delivered again.
func (l *groupLoad) handle(d amqp.Delivery, id groupID, number int, hold time.Duration, fails bool) {
	time.Sleep(hold)
	if fails {
		_ = d.Nack(false, true)
		return
	}
	if burst := l.bursts[id]; burst != nil { // otherwise nobody has sent the message
		burst.Lock()
		l.ledger.finish(id, number)
		burst.Unlock()
	}
	_ = d.Ack(false)
}

// drain waits until the queues are empty, and checks that every confirmed message was handled.
func (l *groupLoad) drain(ctx context.Context) error {
	l.publishers.Wait()
	for queue := range groupQueues {
		if err := l.r.newOperator(8000).awaitNoMessages(ctx, queue); err != nil {
			return fmt.Errorf("queue %s: %w", queue, err)
		}
	}
	if _, lost := l.ledger.count(); lost > 0 {
		l.r.wrong("groups: %d confirmed messages have left their queue without an ack", lost)
	}
	return nil
}

func (l *groupLoad) stop() {
	l.stopWorkers()
	l.publishers.Wait()
	l.workers.Wait()
}
