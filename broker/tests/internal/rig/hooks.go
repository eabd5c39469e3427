package rig

import (
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/internal/nodeparts"
	"weida/broker/queue/engine"
	"weida/broker/session"
	"weida/broker/testhook"
	"weida/fsync"
)

// OnFiles makes a node use another file system than the operating system's.
func OnFiles(c *broker.Config, files fsync.FS) { testhook.Of(c).Files = files }

// OneShard makes a node run all groups on one shard.
func OneShard(c *broker.Config) { testhook.Of(c).Shards = 1 }

// ShortTimeouts makes a node report after 100 ms that replicas are created or absent.
func ShortTimeouts(c *broker.Config) { testhook.Of(c).Absent = 100 * time.Millisecond }

// SmallSegments has a node roll its segments as early as a store allows.
func SmallSegments(c *broker.Config) { testhook.Of(c).SegmentBytes = 512 << 10 }

// SupportVersion makes a node act as a build that supports at most that cluster version; 0 is this build.
func SupportVersion(c *broker.Config, version uint32) { testhook.Of(c).VersionLimit = version }

// FoundedAt makes a new cluster begin as if a release of that cluster version had founded it. The cluster is then
// upgraded at once. Without seeds, that release may also have committed further commands.
func FoundedAt(version uint32, commands ...control.Command) func(*broker.Config) {
	entries := [][]byte{control.Command{Raise: &control.Raise{To: version}}.Append(nil)}
	for _, command := range commands {
		entries = append(entries, command.Append(nil))
	}
	return func(c *broker.Config) { testhook.Of(c).FirstEntries = entries }
}

// StallHTTPAfter sets how long the body of an HTTP message request may pause.
func StallHTTPAfter(c *broker.Config, d time.Duration) { testhook.Of(c).HTTPStall = d }

// NoTunnels keeps a cut link down, as if no third node reached both ends.
func NoTunnels(c *broker.Config) { testhook.Of(c).NoTunnels = true }

// UseWallClock gives a node another wall clock than the system's.
func UseWallClock(c *broker.Config, now func() time.Time) { testhook.Of(c).WallClock = now }

// UseRouter makes a node without seeds find other nodes and their queues through a router.
func UseRouter(c *broker.Config, r session.Router) { nodeparts.UseRouter(c, r) }

// ClusterVersionOf returns a node's cluster version.
func ClusterVersionOf(n *broker.Node) uint32 { return nodeparts.Of(n).Cluster.Version() }

// ReplicaOf returns a node's replica of a queue, or nil.
func ReplicaOf(n *broker.Node, name string) *engine.Queue {
	return nodeparts.Of(n).Cluster.Queues.Lookup(name)
}

// ViewOf returns what a node's admin API calls.
func ViewOf(n *broker.Node) *admin.Operations { return nodeparts.Of(n).Operations }

// LinksOf returns the state of a node's links.
func LinksOf(n *broker.Node) []peer.Stats { return nodeparts.Of(n).Cluster.Peers.Links().Stats() }

// PartsOf returns the parts of a node.
func PartsOf(n *broker.Node) nodeparts.Parts { return nodeparts.Of(n) }
