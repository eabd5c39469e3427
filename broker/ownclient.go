package broker

import (
	"context"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// clientOptions makes a connector or the mover a client of this node, which forwards its streams to the queue's leader.
// Without OnBehalfOf, the client acts as the cluster's shared identity.
func (n *Node) clientOptions() (_ client.Options, listening bool) {
	if n.listener == nil {
		return client.Options{}, false
	}
	return client.Options{
		Identity: n.inner, Addrs: []string{n.Addr().String()}, Single: true,
		Trust: endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{n.Fingerprint(): endpoint.RoleNode}),
	}, true
}

// dialAs returns a client of this node that has the identity and the permissions of a key in the access table, such as
// access.LoopbackKey. The caller must close it.
func (n *Node) dialAs(ctx context.Context, key endpoint.Fingerprint) (*client.Client, error) {
	o, listening := n.clientOptions()
	switch {
	case !listening:
		return nil, &wire.Error{Code: wire.NotReady, Detail: "The node is starting"}
	case key == endpoint.Fingerprint{}: // the client would act as the shared identity
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: "The request has no identity"}
	}
	o.OnBehalfOf = key
	return client.Dial(ctx, o)
}
