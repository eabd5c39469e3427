package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed"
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
//
// The workers return every eighth message. No handler may start while an earlier confirmed message of an ordered group
// is unfinished. No group may have more begun and unfinished messages than its concurrency.
type groupLoad struct {
	*application
	groups map[groupID]*group
}

func (g *operator) createGroups(ctx context.Context) (*groupLoad, error) {
	groups := make(map[groupID]*group)
	for name, concurrency := range groupQueues {
		for _, s := range g.r.nodes {
			for i := range groupsPerNode {
				id := groupOf(name, s, i)
				groups[id] = &group{groupID: id}
			}
		}
		spec := control.QueueSpec{Replicas: min(3, g.r.o.nodes)}
		spec.Delivery.GroupConcurrency = uint64(concurrency)
		if err := g.makeAMQPQueue(ctx, name, spec); err != nil {
			return nil, err
		}
	}
	return &groupLoad{g.r.newApplication(g.r.amqp.amqpDialer), groups}, nil
}

func groupOf(queue string, s *node, i int) groupID { return groupID{queue, fmt.Sprint(s.Name, "-", i)} }

// start starts the publishers and the transfers of leadership, which end with ctx, and the workers, which go on until
// stop.
func (l *groupLoad) start(ctx context.Context) {
	stream := uint64(8000)
	operator := func() *operator {
		stream++
		return l.r.newOperator(stream)
	}
	for _, queue := range slices.Sorted(maps.Keys(groupQueues)) {
		for _, s := range l.r.nodes {
			publishing, failing := operator().rng, operator().rng
			l.addPublisher(ctx, s, func(ch *amqp.Channel) { l.produce(ctx, ch, queue, s, publishing) })
			l.addWorker(s, func(ch *amqp.Channel) { l.work(ch, queue, failing) })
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
		err = l.burst(ctx, ch, l.groups[groupOf(queue, s, rng.IntN(groupsPerNode))], rng.IntN(2) == 0)
	}
}

// burst publishes several messages of one group. With held, its handlers wait for the last one, so the group reaches
// its concurrency however slow the publishes are.
func (l *groupLoad) burst(ctx context.Context, ch *amqp.Channel, g *group, held bool) (err error) {
	if held {
		g.burst.Lock()
		defer g.burst.Unlock()
	}
	for i := 0; i < groupBurst && err == nil; i++ {
		var confirmed bool
		number := g.ledger.Add(groupState{})
		confirmed, err = publishNumber(ctx, ch, g.queue, number, amqp.Table{"x-weida-group": g.name})
		if confirmed {
			l.report(g.groupID, g.confirm(number))
		}
	}
	return err
}

func (l *groupLoad) report(id groupID, broken error) {
	if broken != nil {
		l.r.wrong("groups: queue %s: group %q: %v", id.queue, id.name, broken)
	}
}

// work holds each message for a while, and returns every eighth. If the channel ends first, the message is delivered
// again.
func (l *groupLoad) work(ch *amqp.Channel, queue string, rng *rand.Rand) {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for d := range deliveries(ch, queue, amqpWindow) {
		name, _ := d.Headers["x-weida-group"].(string)
		id, hold, fails := groupID{queue, name}, time.Duration(rng.Int64N(int64(groupHoldMax))), rng.IntN(8) == 0
		g := cmp.Or(l.groups[id], new(group)) // nobody has sent the messages of another group
		number, err := g.see(string(d.Body))
		l.report(id, err)
		handlers.Go(func() {
			time.Sleep(hold)
			if fails {
				_ = d.Nack(false, true)
				return
			}
			if number >= 0 {
				g.finish(number)
			}
			_ = d.Ack(false)
		})
	}
}

// drain waits until the queues are empty, and checks that every confirmed message was handled.
func (l *groupLoad) drain(ctx context.Context) error {
	l.publishers.Wait()
	for queue := range groupQueues {
		if err := l.r.newOperator(8000).awaitNoMessages(ctx, queue); err != nil {
			return fmt.Errorf("queue %s: %w", queue, err)
		}
	}
	if lost := l.count(unfinished); lost > 0 {
		l.r.wrong("groups: %d confirmed messages have left their queue without an ack", lost)
	}
	return nil
}

// count returns how many messages of all groups match.
func (l *groupLoad) count(matches func(*groupMessage) bool) (n int) {
	for _, g := range l.groups {
		n += g.ledger.Count(matches)
	}
	return n
}
