package broker

import (
	"context"
	"net/netip"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/engine"
	"weida/broker/internal/operations"
	"weida/broker/peer"
	"weida/fsync"
)

// OnFiles makes a node use another file system than the operating system's.
func OnFiles(c *Config, files fsync.FS) { c.files = files }

// OneShard makes a node run all groups on one shard.
func OneShard(c *Config) { c.shards = 1 }

// ShortTimeouts makes a node report after 100 ms that replicas are created or absent.
func ShortTimeouts(c *Config) { c.absent = 100 * time.Millisecond }

// SmallSegments has a node roll its segments as early as a store allows.
func SmallSegments(c *Config) { c.segmentBytes = 512 << 10 }

// SupportVersion makes a node act as a build that supports at most that cluster version; 0 is this build.
func SupportVersion(c *Config, version uint32) { c.versionLimit = version }

// ClusterVersionOf returns a node's cluster version.
func ClusterVersionOf(n *Node) uint32 { return n.cluster.Version() }

// DialAs returns a client of a node that acts as a key.
func DialAs(ctx context.Context, n *Node, key endpoint.Fingerprint) (*client.Client, error) {
	return n.dialAs(ctx, key)
}

// StallHTTPAfter sets how long the body of an HTTP message request may pause.
func StallHTTPAfter(c *Config, d time.Duration) { c.httpStall = d }

// UseRouter makes a node without seeds find other nodes and their queues through a router.
func UseRouter(c *Config, r Router) { c.router = r }

// ReplicaOf returns a node's replica of a queue, or nil.
func ReplicaOf(n *Node, name string) *engine.Queue { return n.cluster.Queues.Lookup(name) }

// Serve makes a node serve a queue that its registry does not have.
func Serve(n *Node, q *engine.Queue) { n.cluster.Queues.Put(q) }

// Disconnect closes the connections of a node's clients without notice.
func Disconnect(n *Node) { n.clients.Disconnect() }

// AwaitRegistry checks a condition after each change of a node's registry, until it holds.
func AwaitRegistry(ctx context.Context, n *Node, holds func(*control.State) bool) error {
	return n.cluster.Registry.Await(ctx, holds)
}

// FlushErrors returns how many of a node's flushes have failed.
func FlushErrors(n *Node) uint64 { return n.storage.flusher.Stats().Errors }

// ViewOf returns what a node's admin API calls.
func ViewOf(n *Node) *operations.Node { return n.ops }

// HandOver makes a node announce that it stops, and leaves it running.
func HandOver(n *Node) { n.handOver() }

// RedirectOf returns the key of the node to which n sends the clients of a queue of which it has no replica.
func RedirectOf(n *Node, queue string) endpoint.Fingerprint {
	at, _ := n.cluster.Peers.Queue(queue)
	return at.Fingerprint
}

// ReportUnreachable gives a node the ICMP error "port unreachable" for an address.
func ReportUnreachable(n *Node, addr netip.AddrPort) {
	n.cluster.Peers.Links().Peers().Unreachable(addr)
}

// LinksOf returns the state of a node's links.
func LinksOf(n *Node) []peer.Stats { return n.cluster.Peers.Links().Stats() }

// UseWallClock gives a node another wall clock than the system's.
func UseWallClock(c *Config, now func() time.Time) { c.wallClock = now }

// SetSlow makes a node announce that it is slow, or no longer so.
func SetSlow(n *Node, slow bool) { n.storage.host.SetSlow(slow) }

// DiskBusy reports whether a node flushes so often that it holds acks longer.
func DiskBusy(n *Node) bool { return n.storage.host.DiskBusy() }
