package broker

import (
	"context"
	"sync/atomic"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/engine"
	"weida/broker/internal/access"
	"weida/broker/internal/amqp"
	"weida/broker/internal/cluster"
	"weida/broker/internal/exchange"
	"weida/broker/internal/httpapi"
	"weida/broker/internal/kafkaquorum"
	"weida/broker/internal/latency"
	"weida/broker/internal/registry"
	"weida/broker/internal/session"
	"weida/broker/internal/slownode"
	"weida/broker/queue"
	"weida/internal/admin/status"
	"weida/internal/cluster/feature"
	"weida/internal/host/memory"
	"weida/raftstore"
)

// adminView implements admin.Node and httpapi.Operations on the parts of a node.
type adminView struct {
	memory      memory.Budget
	c           *Config
	storage     *storage
	cluster     *cluster.Manager
	registry    *registry.Registry
	router      *exchange.Router
	clients     *session.Server
	access      *access.Table
	latency     *latency.Recorder
	logDropped  func() uint64
	https       *httpsPort
	httpsOthers httpsDirectory
	slow        slownode.Monitor
	listener    atomic.Pointer[endpoint.Listener] // nil until the UDP port is open
	// kafka is nil unless the Kafka listener is open.
	kafka       atomic.Pointer[admin.KafkaListener]
	kafkaServer atomic.Pointer[kafkaquorum.Server] // nil until then
	amqp        atomic.Pointer[amqp.Server]        // nil unless the AMQP listener has started
	// askNode calls serveNode on another node. It is nil on a node without seeds.
	askNode func(ctx context.Context, to raftstore.NodeID, request []byte) ([]byte, error)
}

// Package admin finds the methods beyond admin.Node and admin.Keys at run time, so they are checked here.
var (
	_ httpapi.Operations = (*adminView)(nil)
	_ httpapi.TokenKeys  = apiKeys{}
)

func (v *adminView) Registry() admin.Registry { return v.registry.Copy() }
func (v *adminView) Moved() <-chan struct{}   { return v.registry.Changed() }
func (v *adminView) Done() <-chan struct{}    { return v.clients.Context().Done() }

// Nodes implements httpapi.Operations.
func (v *adminView) Nodes() (nodes []control.Node) {
	v.registry.Read(func(s *control.State) { nodes = s.Nodes() })
	return nodes
}

// Features implements httpapi.Operations.
func (v *adminView) Features(ctx context.Context) []string {
	if !v.cluster.ReportVersion(ctx, control.MaintenanceVersion) {
		return nil
	}
	features := []string{status.FeatureIdempotencyKeys}
	if v.cluster.ReportVersion(ctx, feature.HandlerErrors) {
		features = append(features, status.FeatureHandlerErrors)
	}
	return features
}

// CatchUp implements httpapi.Operations.
func (v *adminView) CatchUp(ctx context.Context) bool { return v.cluster.CatchUp(ctx) }

func (v *adminView) Changes(after uint64, most int) (page admin.Changes) {
	v.registry.Read(func(s *control.State) {
		list, held := s.Changes(after, most)
		page = admin.Changes{UpTo: s.Version(), Gone: !held}
		for _, c := range list {
			change := admin.Change{Version: c.Version, Type: admin.EventType(c.Event), Kind: c.Kind, Object: c.Node}
			if c.Queue != nil {
				change.Object = c.Queue
			} else if c.Connector != nil {
				change.Object = c.Connector
			} else if c.Client != nil {
				change.Object = c.Client
			} else if c.Exchange != nil {
				change.Object = c.Exchange
			}
			page.List = append(page.List, change)
		}
		if len(list) >= most {
			page.UpTo = list[len(list)-1].Version // there may be more
		}
	})
	return page
}

// openQueue returns this node's open replica of the queue with a uid, or nil.
func (v *adminView) openQueue(uid uint64) *engine.Queue {
	if k, ok := v.registry.QueueOf(uid); ok {
		return v.cluster.Queues.Of(&k)
	}
	return nil
}

func (v *adminView) Live(uid uint64) (admin.Live, bool) {
	q := v.openQueue(uid)
	if q == nil {
		return admin.Live{}, false
	}
	status := q.Group().Status()
	if status.Role != raftstore.Owner && status.Role != raftstore.LeaderRole {
		return admin.Live{}, false // only the leader reports these numbers
	}
	live := admin.Live{
		Leader: v.c.Name, Term: uint64(status.Marks.Term), DiskBytes: uint64(status.Store.PhysicalBytes),
		Consumers: q.Stats().Consumers, OldestAgeSeconds: q.OldestAge().Seconds(),
	}
	now := q.Time()
	q.Read(func(s *queue.State) {
		keys := s.Keys(now)
		live.Keys, live.Repeats, live.KeyWindowSeconds = keys.Remembered, keys.Repeats, float64(keys.Window)/1000
		k := s.Counts()
		live.In, live.Ready, live.Unsettled = k.In, k.Ready, k.Unsettled
		live.Accepted, live.Rejected, live.Purged = k.Accepted, k.Rejected, k.Purged
		live.Released, live.Bytes = k.Released, k.Bytes-queue.MessageCost*k.Present()
		live.Delayed, live.Dead, live.TimedOut, live.Dropped = k.Delayed, k.Dead, k.TimedOut, k.Dropped
		live.DeadLettered, live.Redriven, live.Expired, live.Exhausted = k.DeadLettered, k.Redriven, k.Expired, k.Exhausted
		live.Subscriptions, live.Producers = s.Subscriptions(), s.Producers()
		live.Blocked, live.MessageGroups = k.Blocked, s.MessageGroups()
		live.Consumers += s.BusyPolls()
		live.DataLoss = dataLossOf(s)
	})
	if status.ReadOnly != nil {
		live.Trouble = status.ReadOnly.Error()
	}
	live.DeadLetterTrouble = q.MoveTrouble()
	return live, true
}

// allGroups is no group's id. It selects every group.
const allGroups = 0

func (v *adminView) Local() admin.Facts { return v.facts(allGroups) }

// facts reports on the control group, and on one other group or allGroups.
func (v *adminView) facts(group uint64) admin.Facts {
	disk := admin.DiskOf(v.storage.host.Disk())
	f := admin.Facts{
		Node: v.number(), Name: v.c.Name, At: v.cluster.Clocks.Own().UnixMilli(), Disk: &disk,
		MaxClusterVersion: v.c.versionLimit, ClockOffsetMS: v.cluster.Clocks.Offset().Milliseconds(),
		Groups: []admin.Group{admin.GroupOf(v.registry.Group().Status(), "", tickTime)},
	}
	f.Latency, f.Kafka, f.Unopened = v.latency.Histograms(), v.kafka.Load(), v.cluster.Unopened()
	f.Slow = string(v.slow.Sign())
	records, open := v.queuesOf(group)
	for _, q := range open {
		status, counts := q.Group().Status(), q.Counts()
		g := admin.GroupOf(status, q.Name(), tickTime)
		g.Tail = &admin.Tail{Term: uint64(status.LastTerm), Messages: counts.Present(), NextOffset: counts.In}
		if live, ok := v.Live(g.ID); ok {
			g.Live = &live
			var terms []admin.TermStart
			for _, t := range q.TermStarts() {
				terms = append(terms, admin.TermStart(t))
			}
			if g.Replication != nil && len(terms) > 0 {
				g.TermStarts = &terms
			}
		}
		f.Groups = append(f.Groups, g)
	}
	f.Diverged, f.Failures = v.cluster.Replicas.Divergences(records), v.registry.Failures()
	if group == allGroups {
		f.Connectors, f.Certificate = v.Connectors(), v.https.certificate(v.address())
		f.Memory = v.memoryState()
	}
	return f
}

// queuesOf returns the records of the queues that a group id selects, and their open replicas on this node.
func (v *adminView) queuesOf(group uint64) (records []control.Queue, open []*engine.Queue) {
	if group == allGroups {
		return v.registry.Copy().Queues, v.cluster.Queues.All()
	}
	if k, ok := v.registry.QueueOf(group); ok {
		records = append(records, k)
		v.cluster.Hasten(group)
		if q := v.cluster.Queues.Of(&k); q != nil {
			open = append(open, q)
		}
	}
	return records, open
}

// number returns this node's number in the registry, or 0 before it is registered.
func (v *adminView) number() uint64 {
	me := v.c.Identity.Fingerprint().String()
	for _, node := range v.registry.Copy().Nodes {
		if node.Spec.Fingerprint == me {
			return node.Number()
		}
	}
	return 0
}

// Connectors implements httpapi.Operations.
func (v *adminView) Connectors() []admin.ConnectorActivity { return v.cluster.Connectors() }
