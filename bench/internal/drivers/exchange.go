package drivers

import (
	"context"
	"errors"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire/routing"
)

// The exchange through which the messages go, the key of its bindings, and the routing key of the messages.
const (
	ExchangeName    = "orders"
	exchangePattern = "order.*.paid"
	exchangeKey     = "order.eu.paid"
)

// BindAll creates the exchange, and binds every queue to it.
func (d *Weida) BindAll(ctx context.Context) error {
	if _, err := d.Admins[0].ApplyExchange(ctx, ExchangeName, control.ExchangeType(routing.Topic)); err != nil {
		return err
	}
	list := make([]control.Binding, d.Spec.Queues)
	for i := range list {
		list[i] = control.Binding{Queue: cluster.QueueName(i), Key: exchangePattern}
	}
	_, err := d.Admins[0].Bind(ctx, ExchangeName, list, adminclient.BindOptions{})
	return err
}

func (d *Weida) PurgeAll(ctx context.Context) error {
	return d.eachQueue(func(i int, c *client.Client) error {
		_, err := c.Purge(ctx, cluster.QueueName(i))
		return err
	})
}

// Exchange has one producer, on the exchange. To package load, that is a cluster with one queue.
type Exchange struct{ *Weida }

// Open implements load.Cluster.
func (d Exchange) Open(ctx context.Context, spec load.Spec, e load.Events) (load.Session, error) {
	p, err := d.Clients[0].ExchangeProducer(ctx, ExchangeName, client.ProducerOptions{Want: d.Want, Window: spec.Window})
	if err != nil {
		return nil, err
	}
	s := &weidaSession{
		driver: d.Weida, spec: spec, events: e, routingKey: exchangeKey, cancel: func() {},
		producers: make([]*client.Producer, d.Spec.Queues),
	}
	s.producers[0] = p
	if s.audit, err = beginAudit(ctx, d.Cluster, spec); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return exchangeSession{s}, nil
}

// exchangeSession is a weidaSession whose messages reach every queue.
type exchangeSession struct{ *weidaSession }

// Verify implements load.Session.
func (s exchangeSession) Verify(ctx context.Context, published int64) (float64, error) {
	return s.weidaSession.Verify(ctx, published*int64(s.driver.Spec.Queues))
}
