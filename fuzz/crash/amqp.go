package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/fuzz/internal/ledger"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
)

const (
	amqpExchange = "amqp"
	amqpFirst    = "amqp-1"
	amqpSecond   = "amqp-2"

	// amqpShare is the part of --rate that the AMQP queues get: one copy in amqpShare.
	amqpShare = 10
	// amqpHoldMax is how long a consumer may keep a delivery open, so that changes of leader meet open deliveries.
	amqpHoldMax = 2 * time.Second
	// amqpStayMax is how long the clients stay with a stopping node. It waits for them, and that delays later faults.
	amqpStayMax = 500 * time.Millisecond
	// amqpWindow bounds a producer's unconfirmed messages and a consumer's open deliveries.
	amqpWindow = 64
)

var amqpQueues = []string{amqpFirst, amqpSecond}

// amqpRoute is a destination of AMQP producers, with the queues that it reaches.
type amqpRoute struct {
	exchange, key string
	queues        []string
}

// amqpRoutes are used equally often, so a message has 1.5 copies on average. The first one reaches all queues.
var amqpRoutes = []amqpRoute{
	{amqpExchange, "first.second", amqpQueues},
	{amqpExchange, "first.second", amqpQueues},
	{amqpExchange, "first.only", []string{amqpFirst}},
	{"", amqpSecond, []string{amqpSecond}},
}

var amqpBindings = []control.Binding{{Queue: amqpFirst, Key: "first.*"}, {Queue: amqpSecond, Key: "*.second"}}

// amqpLoad is the part of a run that uses the AMQP listeners. Each node has a producer, and a consumer for each queue.
//
// Each node has a producer with confirms, and a consumer for each of two flushed queues. Messages reach one queue or
// both, through a topic exchange or the default exchange. The queues' leaders are moved every few seconds. The clients
// stay with their node in a partition. Their messages are in a ledger, and not in the recorded history.
//
//   - A confirmed message is delivered from every bound queue, unchanged.
//   - Of several deliveries of a message, all but one are marked redelivered.
//   - A message is delivered once from each queue, and no consumer ends, unless a fault excuses that.
//
// A fault is an excuse while it lasts and during its aftermath. It must have hit the consumer's own node, or be a
// partition, a pause or a full disk of any node. A flipped bit or a full disk of the consumer's own node counts for the
// rest of the run. A kill, a power cut or a restart of other nodes excuses nothing, and neither does a transfer of
// leadership. --faults kill,powercut,restart tests that best.
type amqpLoad struct {
	*application
	ledger amqpLedger
	relay  *ledger.Ledger[relayState] // nil if the program is too old for it
}

// hasAMQP reports whether a weida program has the listener. An older one refuses a node file that names it.
func hasAMQP(bin string) (bool, error) {
	help, err := exec.Command(bin, "get", "--help").Output()
	return bytes.Contains(help, []byte("AMQP")), err
}

// createAMQP creates the client, the queues, the exchange and its bindings.
func (g *operator) createAMQP(ctx context.Context) (a *amqpLoad, err error) {
	login, err := g.r.cluster.AddAMQPClient(ctx)
	if err != nil {
		return nil, err
	}
	a = &amqpLoad{application: g.r.newApplication(g.r.newAMQPDialer(login))}
	a.ledger.Marks = ledger.AllButOne
	spec := control.QueueSpec{Replicas: min(3, g.r.o.nodes), Durability: control.Flushed}
	for _, name := range amqpQueues {
		if err := g.makeAMQPQueue(ctx, name, spec); err != nil {
			return nil, err
		}
	}
	if hasRelay(g.r.o.bin) {
		if err := g.createRelay(ctx, spec); err != nil {
			return nil, err
		}
		a.relay = new(ledger.Ledger[relayState])
	}
	if _, err = g.createExchange(ctx, amqpExchange, control.ExchangeTopic); err == nil {
		_, err = g.bind(ctx, amqpExchange, amqpBindings, true)
	}
	if err != nil {
		return nil, fmt.Errorf("create exchange %s: %w", amqpExchange, err)
	}
	return a, nil
}

func (g *operator) makeAMQPQueue(ctx context.Context, name string, spec control.QueueSpec) error {
	if g.r.pools && slices.Contains(pooledAMQPQueues, name) {
		spec.Pool = flushedPool
	}
	if _, err := g.apply(ctx, &slot{name: name}, spec); err != nil {
		return fmt.Errorf("make queue %s: %w", name, err)
	}
	err := wait.Poll(ctx, 100*time.Millisecond, func() error {
		return g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error {
			return testbed.QueueReady(ctx, api, name)
		})
	})
	if err != nil {
		return fmt.Errorf("queue %s was made and is not ready: %w", name, err)
	}
	return nil
}

// start starts the producers and the transfers of leadership, which end with ctx, and the consumers, which go on until
// stop.
func (a *amqpLoad) start(ctx context.Context, work *sync.WaitGroup) {
	for _, s := range a.r.nodes {
		rng := a.r.newOperator(6000 + uint64(s.index)).rng
		work.Go(func() { a.reconnect(ctx, s, func(ch *amqp.Channel) { a.produce(ctx, ch, rng) }) })
		if a.relay != nil {
			a.startRelay(ctx, s, work)
		}
		for i, queue := range amqpQueues {
			rng := a.r.newOperator(6100 + uint64(s.index*len(amqpQueues)+i)).rng
			a.addWorker(s, func(ch *amqp.Channel) { a.consume(a.working, ch, s.index, queue, rng) })
		}
	}
	work.Go(func() {
		g := a.r.newOperator(1005)
		for testbed.Sleep(ctx, time.Duration(500+g.rng.IntN(3000))*time.Millisecond) {
			g.transfer(ctx, &slot{name: amqpQueues[g.rng.IntN(len(amqpQueues))]})
		}
	})
}

// produce publishes until the channel or ctx ends. It never repeats a message, so any duplicate is the cluster's.
func (a *amqpLoad) produce(ctx context.Context, ch *amqp.Channel, rng *rand.Rand) {
	if ch.Confirm(false) != nil {
		return
	}
	pace := time.Second * time.Duration(3*amqpShare*a.r.o.nodes) / time.Duration(2*a.r.o.rate)
	paced(ctx, pace, rng, func() func() bool { return a.publish(ctx, ch, &amqpRoutes[rng.IntN(len(amqpRoutes))]) })
}

// publish sends a new message, and returns nil if that fails. await waits for the answer, records it, and reports
// whether it is a confirm. The message is not mandatory, so a node that wrongly finds no queue for it confirms a
// message that is then missing.
func (a *amqpLoad) publish(ctx context.Context, ch *amqp.Channel, route *amqpRoute) (await func() bool) {
	id := a.ledger.Add(route)
	answer, err := ch.PublishWithDeferredConfirm(route.exchange, route.key, false, false, amqpMessageOf(id))
	if err != nil {
		return nil
	}
	return func() bool {
		confirmed, _ := answer.WaitContext(ctx) // without an answer the outcome is unknown
		if confirmed {
			a.ledger.Confirm(id, route.queues...)
		}
		return confirmed
	}
}

// consume acknowledges each delivery after a random time, until the channel ends.
func (a *amqpLoad) consume(ctx context.Context, ch *amqp.Channel, node int, queue string, rng *rand.Rand) {
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	if ch.Qos(amqpWindow, 0, false) != nil {
		return
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return
	}
	for d := range deliveries {
		if err := a.ledger.deliver(queue, &d, node, a.r.now()); err != nil {
			a.r.wrong("AMQP: queue %s: %v", queue, err)
		}
		time.AfterFunc(time.Duration(rng.Int64N(int64(amqpHoldMax))), func() {
			_ = d.Ack(false) // if the channel has ended, the message is delivered again
		})
	}
	if ctx.Err() != nil {
		return
	}
	end := amqpEnd{queue: queue, node: node, at: a.r.now(), cause: "the node has cancelled it"}
	if ch.IsClosed() {
		end.cause = fmt.Sprint(<-closed)
	}
	a.ledger.end(end)
}

// drain publishes a last message after the faults, and waits until the consumers have emptied the queues.
func (a *amqpLoad) drain(ctx context.Context) error {
	g := a.r.newOperator(1006)
	err := wait.Poll(ctx, 200*time.Millisecond, func() error {
		s, confirmed := a.r.nodes[g.rng.IntN(len(a.r.nodes))], false
		err := a.withChannel(ctx, s, func(ch *amqp.Channel) {
			if ch.Confirm(false) == nil {
				await := a.publish(ctx, ch, &amqpRoutes[0])
				confirmed = await != nil && await()
			}
		})
		if err == nil && !confirmed {
			err = fmt.Errorf("%s has not confirmed the last message", s.Name)
		}
		return err
	})
	if err != nil {
		return err
	}
	queues := amqpQueues
	if a.relay != nil {
		queues = append([]string{relaySource, relayTarget}, queues...)
	}
	for _, queue := range queues {
		if err := g.awaitNoMessages(ctx, queue); err != nil {
			return fmt.Errorf("queue %s: %w", queue, err)
		}
	}
	a.ledger.drained = true
	return nil
}
