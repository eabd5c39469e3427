package broker

import (
	"context"

	"weida/broker/access"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/endpoint/memconn"
	"weida/broker/endpoint/transport"
	"weida/broker/internal/datadir"
	"weida/broker/session/exchange"
	"weida/broker/session/gateway"
	"weida/broker/wire"
	"weida/internal/host/memory"
)

// ownNode is the Resolver of the node's own clients. They look up no names, and connect through the Dialer.
type ownNode struct {
	client.Resolver
	transport.Dialer
}

// clientOptions returns the options of a client in this process. The node forwards its streams to the queue's leader.
// Without OnBehalfOf, the client acts as the cluster's shared identity.
func (n *Node) clientOptions() client.Options {
	return client.Options{Addrs: []string{memconn.Address}, Resolver: ownNode{Dialer: n.clients}, Single: true}
}

// dialAs returns a client of this node that has the identity and the permissions of a key in the access table, such as
// access.LoopbackKey. The caller must close it.
func (n *Node) dialAs(ctx context.Context, key endpoint.Fingerprint) (*client.Client, error) {
	if key == (endpoint.Fingerprint{}) { // the client would act as the shared identity
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: "The request has no identity"}
	}
	o := n.clientOptions()
	o.OnBehalfOf = key
	return client.Dial(ctx, o)
}

// newGateway returns the gateway of the HTTP message routes.
func (n *Node) newGateway() *gateway.Gateway {
	setUp := n.newSetUpWait()
	return gateway.New(gateway.Options{
		Running: n.clients.Context(), Memory: n.memory, Limits: n.limits, MessageMax: n.c.MessageMax,
		CheckVersion: func(ctx context.Context) *wire.Error {
			if !setUp.await(ctx) {
				return &wire.Error{Code: wire.Stopping}
			}
			return n.cluster.Registry.AwaitAllowed(ctx)
		},
		Dial: func(ctx context.Context, caller endpoint.Fingerprint) (*client.Client, error) {
			if caller == access.Loopback().Key {
				caller = access.LoopbackKey
			}
			return n.dialAs(ctx, caller)
		},
	})
}

// newRouter returns the router of the messages to exchanges.
func (n *Node) newRouter(dir datadir.Dir) (*exchange.Router, *exchange.Peers) {
	m := n.cluster
	return exchange.NewWithPeers(exchange.Options{
		Node: n.Fingerprint(), Fingerprint: n.Fingerprint().String(), Down: n.isDown, Dir: dir,
		AwaitQueue: m.Registry.AwaitQueue, OwnUIDs: m.Registry.OwnUIDs,
		Dial:         func(ctx context.Context) (*client.Client, error) { return n.dialAs(ctx, access.ExchangeKey) },
		ReportMissed: func(ctx context.Context, uid uint64) bool { return n.listeners.ReportMissedCopy(ctx, uid) },
		KeptMax:      min(exchange.KeptMax, int(n.memory.Part(memory.KeptCopiesDivisor))),
	}, exchange.PeersOptions{
		Members: m.Members, Registry: m.Registry, Incarnation: m.Exclusive(0).Incarnation, CatchUp: m.CatchUp,
		ReachesControlLeader: m.ReachesControlLeader, Clock: m.Clocks.Own, ReadClock: m.ReadClock,
	})
}

// isDown reports whether the link to another node is down, while this node has links to a majority.
func (n *Node) isDown(fingerprint string) bool {
	peers := n.cluster.Peers
	key, err := endpoint.ParseFingerprint(fingerprint)
	return err == nil && peers != nil && peers.Lost(key)
}
