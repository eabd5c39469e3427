// Package flood has the AMQP traffic of two teams that share a cluster. One sends as much as the cluster lets it, and
// the other behaves.
package flood

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/bench/internal/load"
)

const (
	// SmallBytes and LargeBytes are the sizes of the bodies.
	SmallBytes, LargeBytes = 256, 1 << 20
	// FanOut is the number of queues of the exchange.
	FanOut = 16
	// Alone is a queue that the caller creates. Only the first node's flood publishes to it.
	Alone = "alone"

	exchange = "all"
	// declarers and dialers are the goroutines of those floods, for each node.
	declarers, dialers = 4, 4
	// retryPause follows the failure of a connection that should have lasted.
	retryPause = 100 * time.Millisecond
)

// Kinds are the parts of a flood.
var Kinds = []string{"messages", "bodies", "fan-outs", "declares", "connections"}

// Counts is what a flood has achieved.
type Counts struct{ Confirmed, Nacked, Declares, Connections, Refusals atomic.Int64 }

// Flood is traffic that runs until Stop.
type Flood struct {
	Counts
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Stop ends the traffic, and waits for that.
func (f *Flood) Stop() {
	f.cancel()
	f.running.Wait()
}

func newFlood(ctx context.Context) *Flood {
	f := new(Flood)
	f.ctx, f.cancel = context.WithCancel(ctx)
	return f
}

// Queues returns the names of the queues that Declare creates for so many nodes.
func Queues(nodes int) (names []string) {
	for i := range nodes {
		names = append(names, fmt.Sprint("small-", i), fmt.Sprint("large-", i))
	}
	return append(names, fanQueues()...)
}

func fanQueues() (names []string) {
	for i := range FanOut {
		names = append(names, fmt.Sprint("fan-", i))
	}
	return names
}

// Declare creates the queues and the exchange of a flood.
func Declare(ctx context.Context, urls []string) error {
	return withChannel(ctx, urls[0], func(ch *amqp091.Channel) error {
		failures := []error{ch.ExchangeDeclare(exchange, "fanout", true, false, false, false, nil)}
		for _, name := range Queues(len(urls)) {
			failures = append(failures, declare(ch, name))
		}
		for _, name := range fanQueues() {
			failures = append(failures, ch.QueueBind(name, "", exchange, false, nil))
		}
		return errors.Join(failures...)
	})
}

func declare(ch *amqp091.Channel, queue string) error {
	_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
	return err
}

// withChannel calls use with a channel of a new connection. The end of ctx closes the socket, because a node may hold
// the connection.
func withChannel(ctx context.Context, url string, use func(*amqp091.Channel) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := amqp091.DialConfig(url, amqp091.Config{Dial: func(network, addr string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = socket.Close() }) // it may be closed already
		}
		return socket, err
	}})
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err == nil {
		err = use(ch)
	}
	return errors.Join(err, conn.Close())
}

// repeat runs use on one connection after the other. It pauses after a failure, unless pause is 0.
func (f *Flood) repeat(url string, pause time.Duration, use func(*amqp091.Channel) error) {
	f.running.Go(func() {
		for f.ctx.Err() == nil {
			err := withChannel(f.ctx, url, use)
			if _, refused := errors.AsType[*amqp091.Error](err); refused {
				f.Refusals.Add(1)
			} else if err != nil { // the node is down
				_ = load.Pause(f.ctx, retryPause)
			}
			_ = load.Pause(f.ctx, pause) // the loop notices the end of ctx
		}
	})
}

// Start begins some kinds of flood at each node. With alone, the first node also gets large bodies for that queue.
func Start(ctx context.Context, urls, kinds []string, alone bool) *Flood {
	f := newFlood(ctx)
	if alone {
		f.repeat(urls[0], retryPause, f.publishing("", Alone, LargeBytes, 2))
	}
	for i, url := range urls {
		for _, kind := range kinds {
			f.start(kind, url, i)
		}
	}
	return f
}

func (f *Flood) start(kind, url string, node int) {
	switch kind {
	case "messages":
		f.repeat(url, retryPause, f.publishing("", fmt.Sprint("small-", node), SmallBytes, 1024))
	case "bodies":
		f.repeat(url, retryPause, f.publishing("", fmt.Sprint("large-", node), LargeBytes, 4))
	case "fan-outs":
		f.repeat(url, retryPause, f.publishing(exchange, "", SmallBytes, 0))
	case "declares":
		for i := range declarers {
			f.repeat(url, 0, f.declaring(fmt.Sprintf("churn-%d-%d-", node, i)))
		}
	case "connections":
		for range dialers {
			f.repeat(url, 0, func(*amqp091.Channel) error {
				f.Connections.Add(1)
				return nil
			})
		}
	}
}

// publishing publishes with so many unconfirmed messages at most. With a window of 0, it asks for no confirms.
func (f *Flood) publishing(exchange, key string, size, window int) func(*amqp091.Channel) error {
	m := amqp091.Publishing{Body: make([]byte, size), DeliveryMode: amqp091.Persistent}
	return func(ch *amqp091.Channel) (err error) {
		var confirms chan amqp091.Confirmation
		if window > 0 {
			confirms, err = ch.NotifyPublish(make(chan amqp091.Confirmation, window)), ch.Confirm(false)
		}
		for sent := 1; err == nil; sent++ {
			err = ch.Publish(exchange, key, false, false, m)
			if err != nil || window == 0 || sent < window {
				continue
			}
			if (<-confirms).Ack {
				f.Confirmed.Add(1)
			} else {
				f.Nacked.Add(1)
			}
		}
		return err
	}
}

// declaring creates, binds and deletes queues. It keeps some, so that it also meets a quota of queues.
func (f *Flood) declaring(prefix string) func(*amqp091.Channel) error {
	const kept = 4
	next := 0
	return func(ch *amqp091.Channel) (err error) {
		for err == nil {
			next = (next + 1) % kept
			name := fmt.Sprint(prefix, next)
			_, err = ch.QueueDelete(name, false, false, false)
			err = errors.Join(err, declare(ch, name), ch.QueueBind(name, name, "amq.direct", false, nil))
			f.Declares.Add(3)
		}
		return err
	}
}

// Consume takes the messages of some queues.
func Consume(ctx context.Context, urls, queues []string) *Flood {
	const prefetch = 256
	f := newFlood(ctx)
	for i, queue := range queues {
		f.repeat(urls[i%len(urls)], retryPause, func(ch *amqp091.Channel) error {
			if err := ch.Qos(prefetch, 0, false); err != nil {
				return err
			}
			deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
			for err == nil {
				err = (<-deliveries).Ack(false) // it fails once the channel is closed
			}
			return err
		})
	}
	return f
}

// Visit is one job of the team that behaves. It connects, declares a queue, and publishes to it with a confirm.
func Visit(ctx context.Context, url string) error {
	return withChannel(ctx, url, func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclare("", false, true, true, false, nil)
		if err := errors.Join(err, ch.Confirm(false)); err != nil {
			return err
		}
		confirm, err := ch.PublishWithDeferredConfirm("", q.Name, false, false, amqp091.Publishing{})
		if err == nil && !confirm.Wait() {
			err = errors.New("the message got a nack")
		}
		return err
	})
}
