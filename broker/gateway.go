package broker

import (
	"context"
	"fmt"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/internal/access"
	"weida/broker/internal/gateway"
	"weida/broker/wire"
)

// newGateway returns the gateway of the HTTP message routes.
func (n *Node) newGateway() *gateway.Gateway {
	return gateway.New(gateway.Options{
		Running: n.clients.Context(), CheckVersion: n.checkMessageVersion,
		Dial: func(ctx context.Context, caller endpoint.Fingerprint) (*client.Client, error) {
			if caller == access.Loopback().Key {
				caller = access.LoopbackKey
			}
			return n.dialAs(ctx, caller)
		},
	})
}

// checkMessageVersion refuses the message routes while a member may run a release without them.
func (n *Node) checkMessageVersion(ctx context.Context) *wire.Error {
	if n.cluster.AwaitVersion(ctx, control.DeliveryVersion) {
		return nil
	}
	return &wire.Error{Code: wire.NeedsUpgrade, Detail: fmt.Sprintf(
		"Messages over HTTP need cluster version %d, and this node knows of version %d", control.DeliveryVersion,
		n.cluster.Version())}
}
