package connector

import (
	"context"
	"errors"

	"weida/broker/client"
)

// file implements Connector for the protocol "file".
type file struct {
	*runner
	plan plan
}

// Run implements Connector.
func (c *file) Run(ctx context.Context) error { return c.run(ctx, c.attempt) }

// attempt runs the connector once. It returns nil if ctx ended or nothing is left to do.
func (c *file) attempt(ctx context.Context) error {
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client, at place) error {
		if err := c.claim(at); err != nil {
			return err
		}
		if c.plan.source {
			return c.publish(ctx, cl, at)
		}
		return c.consume(ctx, cl, at)
	})
}

// withClient locks the connector's files, dials the node and calls f.
func (c *file) withClient(ctx context.Context, f func(context.Context, *client.Client, place) error) (err error) {
	at, err := c.place()
	if err != nil {
		return err
	}
	lock, err := c.o.Files.Lock(at.lock)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	cl, err := client.Dial(ctx, c.o.Client)
	if err != nil {
		return err
	}
	defer cl.Close()
	return f(ctx, cl, at)
}

// Forget implements Connector.
func (c *file) Forget(ctx context.Context) error {
	if c.bad != nil {
		return nil // it never ran
	}
	return c.withClient(ctx, c.forget)
}

func (c *file) forget(ctx context.Context, cl *client.Client, at place) (err error) {
	switch {
	case c.plan.route.routed(): // the queues' leaders remove its producer
	case c.plan.source:
		err = cl.Retire(ctx, c.plan.queue, c.id())
	default:
		err = cl.Unsubscribe(ctx, c.plan.queue, c.id())
	}
	if err != nil && !isNoQueue(err) {
		return err
	}
	return errors.Join(c.removeState(at), c.removeOwn(at, at.owner()))
}
