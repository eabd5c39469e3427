package adminclient

import (
	"context"
	"net/url"

	"weida/broker/api/status"
)

// ClientUses returns the limits of one client and its use of each node. The name "" asks for all clients with limits.
func (c *Client) ClientUses(ctx context.Context, client string) (*status.ClientUseList, error) {
	return call[status.ClientUseList](ctx, c,
		Request{Path: "/v1/client-limits", Query: set(url.Values{}, "client", client)})
}
