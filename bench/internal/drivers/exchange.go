package main

import (
	"context"
	"errors"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/protocol/routing"
)

// The exchange through which the messages go, the key of its bindings, and the routing key of the messages.
const (
	exchangeName    = "orders"
	exchangePattern = "order.*.paid"
	exchangeKey     = "order.eu.paid"
)

// bindAll creates the exchange, and binds every queue to it.
func (d *weidaDriver) bindAll(ctx context.Context) error {
	if _, err := d.admins[0].ApplyExchange(ctx, exchangeName, control.ExchangeType(routing.Topic)); err != nil {
		return err
	}
	list := make([]control.Binding, d.spec.queues)
	for i := range list {
		list[i] = control.Binding{Queue: queueName(i), Key: exchangePattern}
	}
	_, err := d.admins[0].Bind(ctx, exchangeName, list, adminclient.BindOptions{})
	return err
}

func (d *weidaDriver) purgeAll(ctx context.Context) error {
	return d.eachQueue(func(i int, c *client.Client) error {
		_, err := c.Purge(ctx, queueName(i))
		return err
	})
}

// exchangeDriver has one producer, on the exchange. To package load, that is a cluster with one queue.
type exchangeDriver struct{ *weidaDriver }

// Open implements load.Cluster.
func (d exchangeDriver) Open(ctx context.Context, spec load.Spec, e load.Events) (load.Session, error) {
	p, err := d.clients[0].ExchangeProducer(ctx, exchangeName, client.ProducerOptions{Want: d.want, Window: spec.Window})
	if err != nil {
		return nil, err
	}
	s := &weidaSession{
		driver: d.weidaDriver, spec: spec, events: e, routingKey: exchangeKey, cancel: func() {},
		producers: make([]*client.Producer, d.spec.queues),
	}
	s.producers[0] = p
	if s.audit, err = beginAudit(ctx, d.cluster, spec); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return exchangeSession{s}, nil
}

// exchangeSession is a weidaSession whose messages reach every queue.
type exchangeSession struct{ *weidaSession }

// Verify implements load.Session.
func (s exchangeSession) Verify(ctx context.Context, published int64) (float64, error) {
	return s.weidaSession.Verify(ctx, published*int64(s.driver.spec.queues))
}
