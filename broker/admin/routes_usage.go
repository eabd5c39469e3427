package admin

import (
	"cmp"
	"encoding/hex"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster/cpuusage"
	"weida/fsync"
	"weida/internal/lists"
	"weida/wal"
)

// usageRoutes serves what each node knows only of itself: how busy it is, and what its replica of a queue holds.
type usageRoutes struct{ *observer }

func (s usageRoutes) routes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(s.usage, httpapi.Route{
			Method: "GET", Path: "/v1/usage", Needs: httpapi.ClusterViewer,
			Summary: "how busy the processors, shards, disk and links of each node have been",
		}),
		httpapi.JSON(s.replicas, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/replicas", Needs: httpapi.QueueViewer,
			Summary: "what each node has flushed of a queue, and how that node was started",
		}),
	}
}

func (s usageRoutes) usage(c *httpapi.Call) (status.UsageList, error) {
	list := status.UsageList{Nodes: []status.NodeUsage{}}
	for _, f := range s.groupFacts(c.Context(), status.ControlID) {
		list.Nodes = append(list.Nodes, status.NodeUsage{Node: f.Name, Usage: f.Usage})
	}
	return list, nil
}

func (s usageRoutes) replicas(c *httpapi.Call) (status.ReplicaList, error) {
	reg := s.node.RegistryOfName(c.Name)
	i, found := queues.find(&reg, c.Name)
	if !found {
		return status.ReplicaList{}, queues.notFound(c.Name)
	}
	return s.clusterOfQueue(c.Context(), reg, i).Replicas(), nil
}

// StartOf describes the start that has opened the store in a directory.
func StartOf(store *wal.Store, dir string) status.Start {
	id := store.Identity()
	return status.Start{
		ID: hex.EncodeToString(id.Nonce[:4]), Incarnation: id.Incarnation, AfterCrash: !id.CleanStop && id.Incarnation > 1,
		Cache: fsync.CacheID(dir),
	}
}

func (o *Operations) usage() *status.Usage {
	flushes := o.c.Flusher.Stats().RoundTime
	u := &status.Usage{
		CPU: cpuusage.Read(), ShardSeconds: lists.Map(o.c.Host.ShardTimes(), time.Duration.Seconds),
		FlushRounds: flushes.Count, FlushSeconds: time.Duration(flushes.Sum).Seconds(),
		ClientRoundTrip: o.c.Clients.RoundTrip().Seconds(), Slow: string(o.cluster.Slow.Sign()),
		DiskFreeBytes: o.disk().FreeBytes,
	}
	for _, h := range o.c.Latency.Histograms() {
		u.Commits += h.Count
		u.CommitSeconds += h.Sum
	}
	for _, use := range o.c.Limits.Uses() {
		u.RateLimitSeconds += use.SlowedSeconds
	}
	if peers := o.cluster.Peers; peers != nil {
		for _, l := range peers.Links().Stats() {
			if trip := l.RTT.Seconds(); l.Up {
				u.PeerRoundTrip = min(cmp.Or(u.PeerRoundTrip, trip), trip)
			}
		}
	}
	return u
}
