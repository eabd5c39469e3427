package admin

import (
	"log/slog"
	"sync/atomic"
	"time"

	"weida/broker/access"
	"weida/broker/access/clientlimit"
	"weida/broker/admin/activity"
	"weida/broker/admin/kafkaquorum"
	"weida/broker/admin/latency"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/clocks"
	"weida/broker/cluster/dormant/closer"
	"weida/broker/cluster/registry"
	"weida/broker/connector/driver"
	"weida/broker/endpoint"
	"weida/broker/nodecall"
	"weida/broker/queue/search"
	"weida/broker/rabbit/amqp"
	"weida/broker/session"
	"weida/broker/session/exchange"
	"weida/fsync"
	"weida/internal/host/memory"
	"weida/raftstore"
	"weida/wal"
)

// Parts has the settings and the parts of a node.
type Parts struct {
	Name        string
	Fingerprint string
	Log         *slog.Logger
	Trust       *endpoint.Trust
	MessageMax  int64
	Drivers     []driver.Driver
	MaxVersion  uint32 // the highest cluster version that the node supports
	HoldVersion uint32 // see broker.Config
	Build       status.Version
	Start       status.Start
	Consensus   status.ConsensusSettings
	Memory      memory.Budget
	Redo        bool // the node has the setting

	Cluster *cluster.Manager
	Closer  *closer.Closer
	Host    *raftstore.Host
	Flusher *fsync.Flusher
	Store   *wal.Store
	Router  *exchange.Router
	Routers *exchange.Peers
	Clients *session.Server
	Access  *access.Table
	Limits  *clientlimit.Table
	Latency *latency.Recorder

	LogDropped   func() uint64
	JoinSettings func() status.JoinSettings
	// HTTPS and Certificate describe the https port of a node with a messaging address.
	HTTPS       func(messaging string) status.HTTPSNode
	Certificate func(messaging string) status.CertificateState
	// IssuerKeys returns what the node knows of the keys of each issuer.
	IssuerKeys func() []status.IssuerKeys
	// IssuerCounters returns what the node has counted of each issuer.
	IssuerCounters func() []status.IssuerCounters
}

// Operations does the work of the routes on the parts of a node. Each method lies beside its route, or in node_*.go if
// it implements Node. Any goroutine may call them.
type Operations struct {
	// Ports open later. Each is nil while it is not open.
	Ports struct {
		UDP         atomic.Pointer[endpoint.Listener]
		Kafka       atomic.Pointer[status.KafkaListener]
		KafkaServer atomic.Pointer[kafkaquorum.Server]
		AMQP        atomic.Pointer[amqp.Server]
	}

	c            Parts
	cluster      *cluster.Manager
	registry     *registry.Registry
	members      *nodecall.Members
	httpsOthers  httpsDirectory
	usages       usageCache
	replicaLists replicaLists
	searcher     *search.Searcher
	activity     activity.Recorder
	started      time.Time
	linksDue     atomic.Pointer[time.Time] // set by Start
}

var calls nodecall.Table[*Operations]

// NewOperations returns the operations of a node, and makes it serve their calls.
func NewOperations(c Parts) *Operations {
	o := &Operations{
		c: c, cluster: c.Cluster, registry: c.Cluster.Registry, members: c.Cluster.Members,
		searcher: search.NewSearcher(), started: time.Now(),
	}
	calls.Register(o.members, o)
	return o
}

// emptyOperations returns those of a node that has no queues and knows no members.
func emptyOperations(log *slog.Logger) *Operations {
	m := &cluster.Manager{Registry: registry.New(log), Clocks: clocks.NewSet(time.Now, time.Now)}
	m.Members = nodecall.NewMembers("", m.Registry.Nodes)
	return NewOperations(Parts{
		Log: log, Cluster: m, Closer: closer.New(closer.Options{Cluster: m}),
		JoinSettings: func() status.JoinSettings { return status.JoinSettings{Trust: []status.TrustedKey{}} },
		HTTPS:        func(string) status.HTTPSNode { return status.HTTPSNode{} },
	})
}

// Start records the load of the node's queues until the cluster manager stops. Call it when the links have started.
func (o *Operations) Start() {
	o.linksDue.Store(new(time.Now().Add(linkWait)))
	o.cluster.Go(o.recordActivity)
}

// Address returns this node's messaging address, or "" before it is registered.
func (o *Operations) Address() string { return o.members.Self().Spec.Address }
