package adminclient

import (
	"context"
	"net/url"

	"weida/broker/api/status"
)

// AMQPConnections returns a page of the AMQP connections that the caller may see. client limits them to one client,
// unless it is "". after is "" or the Next of the previous page.
func (c *Client) AMQPConnections(ctx context.Context, client, after string) (*status.AMQPConnectionList, error) {
	return call[status.AMQPConnectionList](ctx, c,
		Request{Path: "/v1/amqp/connections", Query: set(set(url.Values{}, "client", client), "after", after)})
}

// AMQPConsumers is AMQPConnections for consumers, which it may limit to one queue.
func (c *Client) AMQPConsumers(ctx context.Context, queue, after string) (*status.AMQPConsumerList, error) {
	return call[status.AMQPConsumerList](ctx, c,
		Request{Path: "/v1/amqp/consumers", Query: set(set(url.Values{}, "queue", queue), "after", after)})
}
