package broker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/access"
	"weida/broker/access/clientlimit"
	"weida/broker/access/sso"
	"weida/broker/admin"
	"weida/broker/admin/kafkaquorum"
	"weida/broker/admin/latency"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/dormant/closer"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/control/placement"
	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/amqp"
	"weida/broker/rabbit/listeners"
	"weida/broker/session"
	"weida/broker/session/exchange"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// Node is a running broker node.
type Node struct {
	c         Config
	log       nodeLog
	storage   storage
	memory    memory.Budget
	cluster   *cluster.Manager
	access    *access.Table
	issuers   *sso.Issuers
	limits    *clientlimit.Table
	clients   *session.Server
	router    *exchange.Router
	stopping  atomic.Bool
	routers   *exchange.Peers
	closer    *closer.Closer
	listeners *listeners.Peers
	ops       *admin.Operations
	latency   latency.Recorder
	listener  *endpoint.Listener
	ports     httpPorts
	https     httpsPort
	kafka     *kafkaquorum.Server
	amqp      *amqp.Server
}

// Open opens the data directory, listens, and returns when the queues are open. The node already serves while it opens
// them. The caller must close the node.
//
// A node that is new, or has the data of a release before the previous one, serves only once it has reached a majority
// of its cluster. Open does not wait for that.
func Open(c Config) (*Node, error) {
	n := &Node{c: c, log: newNodeLog(c.Log)}
	n.c.Log = slog.New(n.log.handler)
	defer n.log.flush()
	if err := n.c.setDefaults(); err != nil {
		return nil, err
	}
	if err := n.c.checkDurable(); err != nil {
		return nil, err
	}
	n.memory = memory.NewBudget(n.c.Memory)
	if err := n.https.load(c.HTTPS); err != nil {
		return nil, err
	}
	if err := n.open(); err != nil {
		return nil, explainNoSpace(n.c.test.Files, n.c.Dir, errors.Join(err, n.release()))
	}
	return n, nil
}

func (n *Node) open() (err error) {
	c := &n.c
	dir := datadir.Dir{FS: c.test.Files, Path: c.Dir, Log: c.Log}
	if c.Join != nil && c.Join.Replaces != "" {
		if err := setReplacedAside(dir, c.Join.Replaces); err != nil {
			return err
		}
	}
	if err := cluster.CheckRunningMembers(c.Wait, dir, c.Identity, c.members()); err != nil {
		return err
	}
	if err := n.storage.open(c); err != nil {
		return err
	}
	if c.Identity == nil {
		if c.Identity, err = givenNodeKey(dir, c.KeyFile); err != nil {
			return err
		}
	}
	n.cluster, err = cluster.New(cluster.Config{
		Dir: dir, Store: n.storage.store, Key: n.Fingerprint(), Name: c.Name, Seeds: c.Seeds, Number: c.Number,
		Cluster: c.Cluster, Boot: n.storage.boot,
		Join: c.Join, Advertise: c.Advertise, ListenAddress: c.Listen, Admin: c.Admin, RaftStreams: c.Consensus.Streams,
		MaxVersion: c.test.VersionLimit, Connectors: c.Connectors, Drivers: c.Drivers, AbsentTimeout: c.test.Absent,
		Listen: n.listen, Client: n.clientOptions, Observe: n.latency.Record, Zone: c.Zone, WallClock: c.test.WallClock,
		Volatile: c.refusedAsVolatile, Hold: c.holds(), FirstEntries: c.test.FirstEntries, NoTunnels: c.test.NoTunnels,
		DormantFrom: c.test.DormantFrom, Memory: n.memory,
		OpenMax: c.test.OpenMax, TrustFrom: c.test.TrustFrom, CloseIdleAfter: c.CloseIdleAfter,
		Opened:       func(uid uint64) { n.closer.ReplicaOpened(uid) },
		DrainClients: func(node uint64) bool { return n.listeners.DrainClientsOf(node) },
		Usage:        func() *placement.Usage { return n.ops.Usage() },
		Producers: func(ctx context.Context, uid uint64) (map[string]driver.Progress, error) {
			return n.ops.ProducerIDs(ctx, uid)
		},
		Held: func(ctx context.Context, k *control.Queue, overdue time.Duration) time.Duration {
			return n.listeners.Held(ctx, k, overdue)
		},
		RequesterIsFull: func(ctx context.Context, requester control.Exclusive) bool {
			return n.listeners.OwnerState(ctx, requester) == amqp.OwnerFull
		},
		SkipCopy:    func(uid uint64) bool { return n.router.Skip(uid) },
		AwaitRoutes: func(exchange string) { n.router.AwaitRoutes(exchange, time.Now()) },
	})
	if err != nil {
		return err
	}
	// The other nodes forward the streams of their connectors under the shared identity.
	shared := map[endpoint.Fingerprint]endpoint.Role{
		n.cluster.SharedIdentity(): endpoint.RoleClient,
		access.LoopbackKey:         endpoint.RoleAdmin, access.MoverKey: endpoint.RoleAdmin,
		access.ExchangeKey: endpoint.RoleClient,
	}
	n.access = access.NewTable(c.Trust.With(shared))
	n.access.Connectors = n.cluster.SharedIdentity()
	n.access.Now = func() time.Time {
		now, _ := n.cluster.Clocks.Earliest()
		return now
	}
	if n.cluster.ID().Restored() {
		n.access.AwaitRestore()
	}
	n.limits = newClientLimits(n.access)
	if err := n.openIssuers(dir); err != nil {
		return err
	}
	follower := access.NewFollower(n.access, n.cluster.Registry, n.cluster.CatchUp)
	n.storage.startHost(c, n.cluster)
	n.router, n.routers = n.newRouter(dir)
	n.clients = session.NewServer(n.sessionOptions())
	n.closer = closer.New(n.closerOptions())
	n.ops = admin.NewOperations(n.adminParts())
	n.listeners = listeners.New(n.cluster, n.routers, n.ops.Ports.AMQP.Load)
	if err := n.cluster.Open(c.Wait, n.storage.host); err != nil {
		return err
	}
	if _, err := n.listen(); err != nil {
		return err
	}
	n.ops.Ports.UDP.Store(n.listener)
	keys := n.newAPIKeys()
	if err := n.ports.listen(c, n.ops, keys, n.newGateway(), &n.https, n.rabbitMQOptions()); err != nil {
		return errors.Join(err, n.ports.close())
	}
	if err := n.listenKafka(); err != nil {
		return errors.Join(err, n.ports.close())
	}
	amqpPort, err := n.c.AMQP.listen()
	if err != nil {
		return errors.Join(err, n.closeKafka(), n.ports.close())
	}
	n.cluster.Start(n.listener)
	n.cluster.Go(follower.Run)
	n.cluster.Go(n.issuers.Run)
	n.cluster.Go(func(ctx context.Context) { n.limits.Follow(ctx, n.access.Changed) })
	n.ops.Start()
	n.cluster.Go(func(ctx context.Context) { n.cluster.ReportTooLarge(ctx, n.router) })
	n.router.Resume()
	if n.https.source != nil {
		n.cluster.Go(func(ctx context.Context) { n.https.follow(ctx, c.Log, n.ops.Address) })
		n.cluster.Go(n.ops.LearnHTTPS)
	}
	n.cluster.Go(func(ctx context.Context) { n.cluster.Revocations.Run(ctx, n.access) })
	n.clients.Start(n.listener, n.cluster.Peers.Accept)
	n.serveAMQP(amqpPort, keys)
	n.cluster.Go(n.leaveBeforeRemoval)
	n.cluster.Go(func(ctx context.Context) { n.reconcilePolicies(ctx, keys) })
	if n.cluster.Closed.Unopened() == 0 || wait.Closed(n.cluster.Ready()) {
		n.openQueues(context.Background())
		return nil
	}
	n.cluster.Go(func(ctx context.Context) {
		if wait.For(ctx, n.cluster.Ready()) {
			n.openQueues(ctx)
		}
	})
	return nil
}

// openQueues opens the replicas that the node has at its start.
func (n *Node) openQueues(ctx context.Context) {
	if n.cluster.Closed.Unopened() > 0 { // a queue counts the time for which the node was down
		n.cluster.AwaitClocks(ctx)
	}
	n.cluster.OpenQueues()
	n.cluster.Go(n.closer.RecordSummaries)
	n.cluster.Go(n.closer.CompareSummaries)
}

func (n *Node) closerOptions() closer.Options {
	return closer.Options{
		Cluster: n.cluster, Host: n.storage.host, Store: n.storage.store, Log: n.c.Log,
		Group: func(q *engine.Queue) status.Group { return n.ops.GroupOf(q) },
		Live:  func(q *engine.Queue, s *raftstore.Status) status.Live { return n.ops.LiveOf(q, s) },
	}
}

func (n *Node) adminParts() admin.Parts {
	c := &n.c
	return admin.Parts{
		Name: c.Name, Fingerprint: n.Fingerprint().String(), Log: c.Log, Trust: c.Trust, MessageMax: c.MessageMax,
		Drivers: c.Drivers, MaxVersion: c.test.VersionLimit, Build: c.Version, Memory: n.memory, Redo: c.Redo,
		Start: admin.StartOf(n.storage.store, c.Dir),
		Consensus: status.ConsensusSettings{
			Election: c.Consensus.Election.Seconds(), Heartbeat: c.Consensus.Heartbeat.Seconds(), Streams: c.Consensus.Streams,
		},
		Cluster: n.cluster, Host: n.storage.host, Flusher: n.storage.flusher, Store: n.storage.store, Router: n.router,
		Clients: n.clients, Access: n.access, Latency: &n.latency, LogDropped: n.log.handler.Dropped,
		IssuerKeys: n.issuers.Keys, IssuerCounters: n.issuers.Counters,
		JoinSettings: n.JoinSettings, HTTPS: n.https.describe, Certificate: n.https.certificate, Limits: n.limits,
		Closer: n.closer, Routers: n.routers, HoldVersion: c.HoldVersion,
	}
}

func (n *Node) sessionOptions() session.Options {
	o := session.Options{
		Log: n.c.Log, Identity: n.c.Identity, MessageMax: n.c.MessageMax, Queues: n.cluster, Router: n.c.router,
		ClusterVersion: n.cluster.Version, Access: n.access, Shared: n.cluster.SharedIdentity(),
		Exchanges: n.router, Memory: n.memory, OwnerGone: n.amqpOwnerGone,
		OwnerRestarted: n.amqpOwnerRestarted, Limits: n.limits, Quotas: n.cluster.Quotas,
		Ready: n.cluster.Ready(), AwaitReady: n.cluster.Registry.AwaitAllowed,
		DiskBusy: func() bool { return n.storage.host.DiskBusy() && !n.stopping.Load() },
	}
	if n.cluster.Peers != nil {
		o.Router, o.Members = n.cluster.Peers, &n.cluster.Peers.Members
		o.Links, o.Leaving = n.cluster.Peers, n.cluster.Peers.Leaving
	}
	if !n.c.HurryLargeBodies {
		o.InlineBodies = n.storage.host.InlineBodies
	}
	return o
}

// listen opens the node's UDP port, unless it is open. A node that has to join its cluster needs the port early; any
// other opens it once its control log is open.
func (n *Node) listen() (_ *endpoint.Listener, err error) {
	if n.listener != nil {
		return n.listener, nil
	}
	o := endpoint.ListenOptions{
		Addr: n.c.Listen, Identity: n.c.Identity, Nodes: true, Channels: true, Trust: n.c.Trust,
		Connections: session.ConnectionsMax, OnRefused: n.clients.HandshakeRefused,
		WindowBudget: n.memory.Part(memory.StreamWindowsDivisor), Clients: n.access.Admits,
	}
	if peers := n.cluster.Peers; peers != nil {
		o.Peers = peers.Links().Peers()
	}
	n.listener, err = endpoint.Listen(o)
	return n.listener, err
}

const (
	// handOverTimeout limits the wait for other nodes to take over the leaderships. Raft gives up a transfer after one
	// election timeout.
	handOverTimeout = 1500 * time.Millisecond
	// drainTimeout limits the wait for HTTP requests to finish while the node still serves its clients.
	drainTimeout = 2 * time.Second
)

// Close stops the node in order. It first hands over its leaderships. AMQP consumers get StopWait for their acks, also
// those of other nodes that stop at the same time. Its connectors, HTTP requests and exchanges then finish what they
// have begun. After that it takes no new work, and has five seconds to answer the work in flight. Then the sessions
// end, the logs are flushed, and the directory is marked clean.
func (n *Node) Close() error {
	defer n.log.close()
	began := time.Now()
	n.limits.LiftRates()
	n.handOver()
	err := n.amqp.Close()
	n.listeners.AwaitStoppingNodes(began, n.storage.host.Stopping)
	for _, q := range n.cluster.Queues.All() {
		q.StopTime()
	}
	var ownClients sync.WaitGroup
	ownClients.Go(func() { n.ports.messages.Drain(drainTimeout) })
	n.cluster.Stop()
	ownClients.Wait()
	// Before Stop, because a client that is told that the node stops may dial again at once.
	err = errors.Join(err, n.listener.Refuse())
	n.clients.DrainExchanges()
	n.router.Close()
	n.clients.Stop()
	err = errors.Join(err, n.closeKafka(), n.ports.close())
	n.clients.Close()
	return errors.Join(err, n.release())
}

// leaveBeforeRemoval sends the clients for which this node forwards to other nodes. Its receives can then still
// withdraw what they were leased.
func (n *Node) leaveBeforeRemoval(ctx context.Context) {
	if !wait.For(ctx, n.cluster.Vacated()) {
		return
	}
	n.c.Log.Info("this node is being removed; it waits for open AMQP deliveries, and sends its clients to other nodes")
	n.limits.LiftRates()
	var closing sync.WaitGroup
	closing.Go(func() { _ = n.amqp.Close() }) // Close returns the error
	n.ports.messages.Drain(drainTimeout)
	closing.Wait()
	n.clients.DrainExchanges()
	n.clients.StopForwarding()
}

// handOver moves the leaderships to other nodes, as far as there are any to take them.
func (n *Node) handOver() {
	n.commitHeldAccepts()
	host := n.storage.host
	host.HandOver()
	for began := time.Now(); host.HandingOver() && time.Since(began) < handOverTimeout; {
		time.Sleep(2 * time.Millisecond)
	}
}

// commitHeldAccepts stores the accepts that wait for a later entry, and lets no further ones wait long. A transfer of
// the leadership would drop them, and the nodes that could repeat them may be stopping too.
func (n *Node) commitHeldAccepts() {
	n.stopping.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout)
	defer cancel()
	var commits sync.WaitGroup
	for _, q := range n.cluster.Queues.All() {
		if q.ProposeDelayed() {
			commits.Go(func() { _, _ = q.Ask(ctx, queue.Continue()) }) // the node stops also if this fails
		}
	}
	commits.Wait()
}

// release closes the groups, the links, the port and the store, as far as they were opened.
func (n *Node) release() (err error) {
	if n.cluster != nil {
		n.cluster.Stop()
		n.cluster.Closed.Stop()
		err = n.storage.host.Stop() // while the links are up, so that leaders can hand over
		n.cluster.Close()
	}
	if n.listener != nil {
		err = errors.Join(err, n.listener.Close())
	}
	return errors.Join(err, n.storage.close())
}

// Addr is the address the node listens on.
func (n *Node) Addr() net.Addr { return n.listener.Addr() }

// AdminAddr is the address of the loopback admin port, or nil if it is disabled.
func (n *Node) AdminAddr() net.Addr { return n.ports.admin.address() }

// APIAddr is the address of the admin API over TLS, or nil if it is disabled.
func (n *Node) APIAddr() net.Addr { return n.ports.api.address() }

// HTTPSAddr is the address of the port with an ordinary certificate, or nil if it is disabled.
func (n *Node) HTTPSAddr() net.Addr { return n.ports.https.address() }

// MonitorAddr is the address of the port for metrics and probes, or nil if it is disabled.
func (n *Node) MonitorAddr() net.Addr { return n.ports.monitor.address() }

// Fingerprint identifies the node's key.
func (n *Node) Fingerprint() endpoint.Fingerprint { return n.c.Identity.Fingerprint() }

// Failed is closed when the node's storage has failed as a whole. The process must then exit.
func (n *Node) Failed() <-chan struct{} { return n.storage.host.Failed() }

// Err returns why storage failed, or nil.
func (n *Node) Err() error { return n.storage.host.Err() }

// Displaced is closed when the node was removed from its cluster, or another process has taken its place. The node then
// closes its links, so it takes part in no vote and no evidence. The process must exit.
func (n *Node) Displaced() <-chan struct{} { return n.cluster.Displaced() }

// RemovedError says that the node was removed from its cluster. Its field Number is the node's number.
type RemovedError = cluster.RemovedError

// DisplacedBy returns why Displaced is closed: a *peer.DisplacedError or a *RemovedError. Until then it returns nil.
func (n *Node) DisplacedBy() error { return n.cluster.DisplacedBy() }
