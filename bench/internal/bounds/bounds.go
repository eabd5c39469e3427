// Package bounds is `bench bounds`. It sends large AMQP inputs to a node, and measures a small publisher beside them.
//
// bench bounds sends large AMQP inputs to one node with a memory budget of 512 MiB. Each input gets a new node, and is
// sent at ten times its usual size, at its limit and beyond. Where a limit would take minutes to prepare, the largest
// size is below it. Meanwhile a small publisher on another connection sends one message at a time, with a pause of 2
// ms.
package bounds

import (
	"context"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
)

// smallEvery is the small publisher's pause between a confirm and its next message.
const smallEvery = 2 * time.Millisecond

// Result is what an input has cost.
type Result struct {
	Took    time.Duration
	Refusal string          // the node's exception or nack, if any
	Small   []time.Duration // the small publisher's times from a publish to its confirm
}

// Send sends the input with a size, while the small publisher publishes to a queue that exists.
func (x Input) Send(ctx context.Context, url, queue string, size int) (r Result, _ error) {
	large, small := newSender(url, fmt.Sprint("n", size)), newSender(url, queue)
	defer large.close()
	defer small.close()
	send := x.prepare(large, size)
	small.publish("", queue, 1, amqp091.Publishing{}) // opens its producer
	if err := errors.Join(large.failure(), small.failure()); err != nil {
		return r, err
	}
	sending, sent := context.WithCancel(ctx)
	var beside errgroup.Group
	beside.Go(func() error {
		for more := true; more; more = load.Pause(sending, smallEvery) == nil {
			began := time.Now()
			small.publish("", queue, 1, amqp091.Publishing{})
			r.Small = append(r.Small, time.Since(began))
		}
		return small.failure()
	})
	began := time.Now()
	send()
	r.Took = time.Since(began)
	sent()
	err, failure := beside.Wait(), large.failure()
	if e, ok := errors.AsType[*amqp091.Error](failure); ok && e.Server {
		r.Refusal, failure = e.Reason, nil
	} else if errors.Is(failure, errNack) {
		r.Refusal, failure = errNack.Error(), nil
	}
	return r, errors.Join(err, failure)
}
