package broker

import (
	"weida/broker/internal/nodeparts"
	"weida/broker/session"
	"weida/broker/testhook"
)

// The tests of a node are in other packages. They reach it through internal ones, so that this package exports nothing
// for them.
func init() {
	testhook.Of = func(config any) *testhook.Settings { return &config.(*Config).test }
	nodeparts.UseRouter = func(config any, r session.Router) { config.(*Config).router = r }
	nodeparts.Of = func(node any) nodeparts.Parts {
		n := node.(*Node)
		return nodeparts.Parts{
			Cluster: n.cluster, Clients: n.clients, Operations: n.ops, Host: n.storage.host, Flusher: n.storage.flusher,
			HandOver: n.handOver, DialAs: n.dialAs,
		}
	}
}
