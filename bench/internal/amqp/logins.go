package amqp

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
)

// confirmPause is the time between the messages of the client whose latency a Flood measures.
const confirmPause = 2 * time.Millisecond

// PublishOnce opens a connection for one confirmed message.
func PublishOnce(address, queue string) error {
	return withConfirms(address, func(ch *amqp091.Channel) error { return publishConfirmed(ch, queue) })
}

// ConnectionRate returns the messages a second of senders that connect for each.
func ConnectionRate(address, queue string, senders int, d time.Duration) (float64, error) {
	var group errgroup.Group
	var sent atomic.Int64
	began := time.Now()
	for range senders {
		group.Go(func() (err error) {
			for err == nil && time.Since(began) < d {
				err = PublishOnce(address, queue)
				sent.Add(1)
			}
			return err
		})
	}
	err := group.Wait()
	return float64(sent.Load()) / time.Since(began).Seconds(), err
}

// Flood tries wrong passwords.
type Flood struct {
	Duration time.Duration
	URL      func(guesser int) string // returns the next wrong login
	Refused  atomic.Int64
}

// Latency returns the p99 of a connected client's confirms, while guessers try to log in.
func (f *Flood) Latency(ctx context.Context, address, queue string, guessers int) (time.Duration, error) {
	var times []time.Duration
	err := withConfirms(address, func(ch *amqp091.Channel) (err error) {
		flood, stop := context.WithTimeout(ctx, f.Duration)
		defer stop()
		var group errgroup.Group
		for i := range guessers {
			delay := time.Duration(i) * min(f.Duration, time.Second) / time.Duration(guessers)
			group.Go(func() error { return f.guess(flood, i, delay) })
		}
		for err == nil && (len(times) == 0 || load.Pause(flood, confirmPause) == nil) {
			began := time.Now()
			err = publishConfirmed(ch, queue)
			times = append(times, time.Since(began))
		}
		stop()
		return errors.Join(err, group.Wait())
	})
	if err != nil {
		return 0, err
	}
	slices.Sort(times)
	return times[len(times)*99/100], nil
}

// guess begins after a delay, and tries new passwords until ctx ends.
func (f *Flood) guess(ctx context.Context, guesser int, delay time.Duration) error {
	_ = load.Pause(ctx, delay) // the loop sees the end of ctx
	for ctx.Err() == nil {
		conn, err := amqp091.Dial(f.URL(guesser))
		if err == nil {
			return errors.Join(errors.New("a wrong password was accepted"), conn.Close())
		}
		if !errors.As(err, new(*amqp091.Error)) {
			return err
		}
		f.Refused.Add(1)
	}
	return nil
}

// withConfirms calls use with a channel of a new connection, and then closes that.
func withConfirms(address string, use func(*amqp091.Channel) error) error {
	conn, err := amqp091.Dial(address)
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err == nil {
		err = use(ch)
	}
	return errors.Join(err, conn.Close())
}

func publishConfirmed(ch *amqp091.Channel, queue string) error {
	confirm, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{Body: []byte("body")})
	if err == nil && !confirm.Wait() {
		return errors.New("a publish was refused")
	}
	return err
}
