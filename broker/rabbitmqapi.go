package broker

import (
	"context"
	"net"
	"net/http"
	"sync"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/rabbit/declare"
	"weida/broker/rabbit/rabbitapi"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// rabbitMQOptions returns what RabbitMQ's management API needs of the node, apart from the admin API.
func (n *Node) rabbitMQOptions() rabbitapi.Options {
	declares := n.declareOptions(nil)
	declares.MayChange = true // amqp.declare is not about the admin API
	declares.Log = n.c.Log
	return rabbitapi.Options{
		Node: n.ops, Name: n.c.Name, Version: n.c.Version.Version, ClusterID: n.clusterID, Listeners: n.rabbitMQListeners,
		Certificate: func() status.CertificateState { return n.https.certificate(n.ops.Address()) },
		Declare:     declares, Connect: n.connectAMQP,
	}
}

// reconcilePolicies runs ReconcilePolicies whenever this node leads the control group. The node need not serve the
// API through which the policies were written.
func (n *Node) reconcilePolicies(ctx context.Context, keys *apiKeys) {
	if !wait.For(ctx, n.cluster.Ready()) { // the registry may still have the policies of an earlier version
		return
	}
	o := n.declareOptions(n.ports.handlers.API(keys))
	o.Log = n.c.Log
	declarer := declare.New(o)
	for ctx.Err() == nil {
		leadership, turnover := n.cluster.Registry.Leadership()
		term, end := context.WithCancel(ctx)
		var running sync.WaitGroup
		if leadership.Leads {
			running.Go(func() { declarer.ReconcilePolicies(term) })
		}
		wait.For(ctx, turnover)
		end()
		running.Wait()
	}
}

// connectAMQP returns a connection to the node's AMQP listener within the process.
func (n *Node) connectAMQP(caller access.Caller, from string) (net.Conn, error) {
	server := n.ops.Ports.AMQP.Load()
	if n.c.AMQP.Listen == "" {
		return nil, httpapi.Bad("this route needs amqp.listen in the node file; `weida pub` and `weida peek` do not")
	}
	if server == nil {
		return nil, httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, "the node is starting")
	}
	socket, err := server.Connect(caller, from)
	if err != nil {
		return nil, httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, "%v", err)
	}
	return socket, nil
}

// rabbitMQListeners returns the open ports that RabbitMQ's clients use.
func (n *Node) rabbitMQListeners() (list []rabbitapi.Listener) {
	add := func(protocol string, addr *net.TCPAddr, serves bool) {
		if addr != nil && serves {
			list = append(list, rabbitapi.Listener{
				Node: n.c.Name, Protocol: protocol, Address: addr.IP.String(), Port: addr.Port,
			})
		}
	}
	amqp, _ := n.ops.Ports.AMQP.Load().Addr().(*net.TCPAddr) // nil without a listener
	add("amqp", amqp, n.c.AMQP.Plaintext || n.c.AMQP.loopback())
	add("amqp/ssl", amqp, n.https.source != nil)
	add("https", n.https.bound.Load(), true)
	return list
}
