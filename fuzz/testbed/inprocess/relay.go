package inprocess

import (
	"slices"

	"weida/broker/client"
	"weida/fuzz/testbed/relay"
)

// Relayed is a cluster whose nodes and clients reach each other through a relay.
type Relayed struct {
	*Cluster
	Network *relay.Network
}

// Relay puts a relay between the nodes of a cluster that has not started yet.
func Relay(c *Cluster) *Relayed {
	c.T.Helper()
	network, err := relay.New(c.ClientOptions().Addrs)
	c.Check(err)
	c.T.Cleanup(func() {
		c.StopAll()
		c.Check(network.Close())
	})
	seeds := slices.Clone(c.Configs[0].Seeds)
	for i := range seeds {
		seeds[i].Address = network.Addr(i)
		c.Configs[i].Seeds = seeds
	}
	return &Relayed{c, network}
}

// OptionsFrom returns the options of a client with Key that knows all nodes, and connects to the given one.
func (r *Relayed) OptionsFrom(first int) client.Options {
	o := client.Options{Identity: r.Key, Trust: r.Trust}
	for i := range r.Nodes {
		o.Addrs = append(o.Addrs, r.Network.Addr((first+i)%len(r.Nodes)))
	}
	return o
}

// Leader waits until a queue is served by the node that the registry wants, and returns that node.
func (r *Relayed) Leader(queue string) (node int) {
	r.T.Helper()
	r.Until("the planned node serves "+queue, func() bool {
		q := r.Queue(queue)
		for i, n := range r.Nodes {
			_, serves := n.Live(q.Metadata.UID)
			for _, replica := range q.Status.Placement {
				if serves && (replica.Lead || replica.Owner) && replica.Node == n.Fingerprint().String() {
					node = i
					return true
				}
			}
		}
		return false
	})
	return node
}
