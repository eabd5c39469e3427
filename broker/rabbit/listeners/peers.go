// Package listeners has what the AMQP listener of a node asks of the other nodes: whether the owner of an exclusive
// queue exists, the counts and the end of a queue, and time for its clients when a node stops or is removed.
package listeners

import (
	"weida/broker/cluster"
	"weida/broker/cluster/registry"
	"weida/broker/nodecall"
	"weida/broker/rabbit/amqp"
	"weida/broker/session/exchange"
)

// Peers makes and serves those calls on one node. Any goroutine may call it.
type Peers struct {
	cluster  *cluster.Manager
	registry *registry.Registry
	members  *nodecall.Members
	routers  *exchange.Peers
	own      func() *amqp.Server
	drains   clientDrains
}

var calls nodecall.Table[*Peers]

// New returns the Peers of a node. own returns its listener, or nil while it has none.
func New(m *cluster.Manager, routers *exchange.Peers, own func() *amqp.Server) *Peers {
	p := &Peers{cluster: m, registry: m.Registry, members: m.Members, routers: routers, own: own}
	calls.Register(m.Members, p)
	return p
}
