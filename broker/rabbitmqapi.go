package broker

import (
	"net"

	"weida/broker/internal/rabbitapi"
	"weida/internal/admin/status"
)

// rabbitMQOptions returns what RabbitMQ's management API needs of the node, apart from the admin API.
func (n *Node) rabbitMQOptions() rabbitapi.Options {
	return rabbitapi.Options{
		Node: n.ops, Name: n.c.Name, Version: n.c.Version.Version, ClusterID: n.clusterID, Listeners: n.rabbitMQListeners,
		Certificate: func() status.CertificateState { return n.https.certificate(n.ops.Address()) },
	}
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
