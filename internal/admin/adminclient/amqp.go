package adminclient

import (
	"context"
	"net/url"

	"weida/internal/admin/status"
)

// AMQPConnections returns a page of the AMQP connections that the caller may see. client limits them to one client,
// unless it is "". after is "" or the Next of the previous page.
func (c *Client) AMQPConnections(ctx context.Context, client, after string) (*status.AMQPConnectionList, error) {
	return call[status.AMQPConnectionList](ctx, c,
		Request{Path: "/v1/amqp/connections", Query: amqpQuery("client", client, after)})
}

// AMQPConsumers is AMQPConnections for consumers, which it may limit to one queue.
func (c *Client) AMQPConsumers(ctx context.Context, queue, after string) (*status.AMQPConsumerList, error) {
	return call[status.AMQPConsumerList](ctx, c,
		Request{Path: "/v1/amqp/consumers", Query: amqpQuery("queue", queue, after)})
}

func amqpQuery(filter, name, after string) url.Values {
	q := url.Values{}
	if name != "" {
		q.Set(filter, name)
	}
	if after != "" {
		q.Set("after", after)
	}
	return q
}
