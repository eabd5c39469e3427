package main

import (
	"context"
	"io"
	"iter"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/workload/checker/load"
)

// application is what the AMQP loads have in common: their connections and their goroutines.
type application struct {
	*amqpDialer
	r *run

	publishers, workers sync.WaitGroup
	working             context.Context // the workers go on until it ends
	stopWorkers         context.CancelFunc
}

func (r *run) newApplication(dialer *amqpDialer) *application {
	a := &application{amqpDialer: dialer, r: r}
	a.working, a.stopWorkers = context.WithCancel(context.Background())
	r.applications = append(r.applications, a)
	return a
}

// addPublisher runs one session after another with a node, until ctx ends.
func (a *application) addPublisher(ctx context.Context, s *node, session func(*amqp.Channel)) {
	a.publishers.Go(func() { a.reconnect(ctx, s, session) })
}

// addWorker runs one session after another with a node, until the application stops.
func (a *application) addWorker(s *node, session func(*amqp.Channel)) {
	a.workers.Go(func() { a.reconnect(a.working, s, session) })
}

// stopApplications ends the workers of all applications. The faults must have ended, and with them the publishers.
func (r *run) stopApplications() {
	for _, a := range r.applications {
		a.stopWorkers()
		a.publishers.Wait()
		a.workers.Wait()
	}
}

// deliveries yields the deliveries of a new consumer until it ends. A prefetch count of 0 is no limit.
func deliveries(ch *amqp.Channel, queue string, prefetch int) iter.Seq[amqp.Delivery] {
	return func(yield func(amqp.Delivery) bool) {
		if prefetch > 0 && ch.Qos(prefetch, 0, false) != nil {
			return
		}
		all, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return
		}
		for d := range all {
			if !yield(d) {
				return
			}
		}
	}
}

// publishNumber publishes a persistent message whose body is its number, and waits for the answer.
func publishNumber(ctx context.Context, ch *amqp.Channel, queue string, number int, headers amqp.Table) (
	confirmed bool, _ error,
) {
	m := amqp.Publishing{Headers: headers, Body: []byte(strconv.Itoa(number)), DeliveryMode: amqp.Persistent}
	answer, err := ch.PublishWithDeferredConfirm("", queue, false, false, m)
	if err != nil {
		return false, err
	}
	return answer.WaitContext(ctx)
}

// paced calls publish once in a pace on average, until that returns nil or ctx ends. publish returns the function that
// waits for the answer. At most amqpWindow messages are unanswered.
func paced(ctx context.Context, pace time.Duration, rng *rand.Rand, publish func() (await func() bool)) {
	window := make(chan struct{}, amqpWindow)
	var confirms sync.WaitGroup
	defer confirms.Wait()
	for testbed.Sleep(ctx, pace/2+time.Duration(rng.Int64N(int64(pace)+1))) {
		window <- struct{}{}
		await := publish()
		if await == nil {
			return
		}
		confirms.Go(func() {
			await()
			<-window
		})
	}
}

// peek calls use with each message of a queue, and with its body.
func (g *operator) peek(ctx context.Context, queue string, use func(wire.Headers, []byte) error) error {
	c, err := client.Dial(ctx, load.Shuffled(g.r.client, g.rng))
	if err != nil {
		return err
	}
	defer c.Close()
	for d, err := range c.Peek(ctx, queue, client.PeekOptions{}) {
		if err != nil {
			return err
		}
		body, err := io.ReadAll(d.Body())
		if err != nil {
			return err
		}
		if err := use(d.Headers, body); err != nil {
			return err
		}
	}
	return nil
}
