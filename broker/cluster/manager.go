package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/cluster/clocks"
	"weida/broker/cluster/dormant"
	"weida/broker/cluster/recovery"
	"weida/broker/cluster/registry"
	"weida/broker/cluster/slownode"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/control/placement"
	"weida/broker/endpoint"
	"weida/broker/endpoint/peer"
	"weida/broker/internal/datadir"
	"weida/broker/nodecall"
	"weida/broker/queue/engine"
	"weida/broker/queue/quota"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// Files returns the names of the files that this package keeps in the data directory.
func Files() []string {
	return []string{
		joinedFile, membersFile, begunFile, versionFile, divergedFile, recovery.RecordFile, recovery.FencedFile, restoredFile,
		exitsFile, dormant.FileName, dormant.TailsName,
	}
}

// Config is what a Manager needs from its node. See broker.Config for the fields of the same name.
type Config struct {
	Dir   datadir.Dir
	Store *wal.Store
	Boot  segment.Boot // as in wal.Options
	Key   endpoint.Fingerprint
	Name  string
	Zone  string

	Seeds         []control.Seed
	Cluster       string
	Number        raftstore.NodeID
	Join          *control.Join
	Advertise     string
	ListenAddress string // broker.Config.Listen
	Admin         string // advertised to the other nodes, unless the seeds give one
	RaftStreams   int
	MaxVersion    uint32   // the highest cluster version that this node supports
	Hold          bool     // the operator keeps the cluster at control.MinClusterVersion
	FirstEntries  [][]byte // see testhook.Settings
	NoTunnels     bool     // likewise
	Connectors    string
	Drivers       []driver.Driver
	// Volatile is connector.Options.Volatile.
	Volatile func(dir string) string
	// AbsentTimeout replaces the reconciler's default timeout if it is not zero.
	AbsentTimeout time.Duration
	// Opened is told when a closed replica has been opened. It must not block.
	Opened func(uid uint64)
	// DormantFrom, TrustFrom and OpenMax replace the constants of package dormant if they are not zero.
	DormantFrom    int
	TrustFrom      int
	OpenMax        int
	CloseIdleAfter time.Duration
	Memory         memory.Budget

	// Listen opens the node's UDP port, or returns it if it is open.
	Listen func() (*endpoint.Listener, error)
	// Client returns the options with which a connector or a mover becomes a client of this node.
	Client func() client.Options
	// Held, unless it is nil, returns how long the expiry of an unused queue must still wait for its clients.
	Held func(_ context.Context, _ *control.Queue, overdue time.Duration) time.Duration
	// RequesterIsFull reports whether too many replies are known to wait for a consumer of direct reply-to.
	RequesterIsFull func(context.Context, control.Exclusive) bool
	// SkipCopy is exchange.Router.Skip.
	SkipCopy func(uid uint64) (noted bool)
	// AwaitRoutes is exchange.Router.AwaitRoutes.
	AwaitRoutes func(exchange string)
	// Producers lists the producer ids of the queue with a uid, as its leader knows them. Those of the copies of a
	// connector have their progress.
	Producers func(ctx context.Context, uid uint64) (map[string]driver.Progress, error)
	// DrainClients is control.Options.DrainClients.
	DrainClients func(node uint64) (done bool)
	// Usage is control.Options.Usage.
	Usage func() *placement.Usage
	// Observe is engine.Options.Observe for every queue. It may be nil.
	Observe func(e wire.Evidence, latency time.Duration, messages int)
	// WallClock returns the node's time of day.
	WallClock func() time.Time

	recovered *recovery.Record // set by New; nil if the directory was never recovered
}

// Manager is a node's part in its cluster. Its methods are called in this order: New, Configure, Open, Start,
// OpenQueues, Stop, Closed.Stop, Close. The others may be called from any goroutine after Open.
type Manager struct {
	Registry *registry.Registry
	Queues   *Queues
	Replicas *Replicas
	Movers   *Movers
	Members  *nodecall.Members
	Peers    *Peers // nil without seeds

	Revocations *Revocations // the node runs it
	Clocks      *clocks.Set
	Closed      *dormant.Replicas
	DormantSet  *dormant.Set // that of Closed
	Quotas      *quota.Ledger
	Slow        slownode.Monitor

	c          Config
	self       *self
	tasks      *tasks
	versions   versionKeeper
	membership membership
	members    storedMembers
	displaced  displacement
	linked     chan struct{} // capacity 1
	vacated    chan struct{}
	vacate     func() // closes vacated, unless it is closed
	linker     linker
	fence      fence
	nodeLog    nodeLog
	connectors *connectorRuntime
	expirer    *expirer
	owners     *owners
	jobs       jobRunner
	endOpening func() // see raftstore.Host.BeginOpening
}

// New reads the node's files and finds its place among the seeds. It starts nothing.
func New(c Config) (_ *Manager, err error) {
	if c.recovered, err = openRecovered(&c); err != nil {
		return nil, err
	}
	m := &Manager{Registry: registry.New(c.Dir.Log), Queues: new(Queues), c: c, self: newSelf(&c), tasks: newTasks()}
	m.nodeLog = nodeLog{log: c.Dir.Log, away: make(map[raftstore.NodeID]*time.Timer)}
	m.Clocks, m.linked = clocks.NewSet(time.Now, c.WallClock), make(chan struct{}, 1)
	m.vacated = make(chan struct{})
	m.vacate = sync.OnceFunc(func() { close(m.vacated) })
	m.displaced = displacement{log: c.Dir.Log, done: make(chan struct{}), closeLinks: m.Close}
	m.versions = versionKeeper{dir: c.Dir, registry: m.Registry, max: c.MaxVersion, hold: c.Hold, first: c.FirstEntries}
	m.Members = nodecall.NewMembers(m.self.fingerprint, m.Registry.Nodes)
	calls.Register(m.Members, m)
	m.Quotas = m.newLedger()
	if len(c.Seeds) > 0 || c.Join != nil {
		if m.Peers, err = newPeers(&c, m.Registry, m.linkEvent, m.versions.required); err != nil {
			return nil, err
		}
		m.Members.Links = m.Peers
		m.Peers.serveAdmin = m.Members.Serve
		m.nodeLog.setMembers(m.Peers.named, false)
		m.versions.peers, m.membership.self, m.membership.key = m.Peers, m.Peers.number, m.self.fingerprint
		m.linker = linker{peers: m.Peers, membership: &m.membership, failed: func(err error) {
			c.Dir.Log.Error("cannot link to the nodes of the registry", "err", err)
		}}
		m.Registry.Connect(m.Peers.forwardInBatch, m.observe)
	}
	m.connectors = &connectorRuntime{
		dir: c.Connectors, drivers: c.Drivers, identity: m.SharedIdentity(), files: c.Dir.FS, log: c.Dir.Log,
		client: c.Client, producers: c.Producers, registry: m.Registry, tasks: m.tasks,
		volatile: c.Volatile, running: make(map[uint64]*runningConnector),
	}
	m.Movers = &Movers{
		catchUp: m.CatchUp, isFull: c.RequesterIsFull, skip: c.SkipCopy, awaitRoutes: c.AwaitRoutes,
		registry: m.Registry, client: moverClient{options: c.Client},
		orphans: orphans{registry: m.Registry, queues: m.Queues, connectors: m.SharedIdentity()},
	}
	m.expirer = &expirer{registry: m.Registry, movers: m.Movers, catchUp: m.CatchUp, held: c.Held}
	m.owners = newOwners(m.Registry, m.Queues, m.Movers)
	m.Revocations = newRevocations(m.Queues)
	m.Replicas = &Replicas{
		self: m.self, dir: c.Dir, store: c.Store, registry: m.Registry, queues: m.Queues, alone: m.Peers == nil,
		version: m.versions.version, observe: c.Observe, moveDue: m.Movers.due, unused: m.watchLifetime,
		clocks: m.Clocks, cluster: m.ID(), tails: dormant.NewTails(c.Store, c.Boot), served: m.Movers.orphans.queueOpened,
		changed: func(uid uint64) {
			m.Registry.Wake(uid)
			m.Revocations.schedule(uid)
		},
	}
	m.Closed = m.newClosedReplicas()
	m.jobs = jobRunner{tasks: m.tasks, done: m.Registry.Wake}
	m.DormantSet = &m.Closed.Set
	if err = claimDirectory(c.Dir, c.Store, m.ID()); err == nil {
		err = errors.Join(m.Replicas.load(), m.versions.load(), m.members.load(c.Dir))
	}
	if err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// Configure sets the host's options that depend on the cluster.
func (m *Manager) Configure(o *raftstore.HostOptions) {
	o.Retired = func(g raftstore.GroupID) (retired bool) {
		m.Registry.Read(func(s *control.State) { retired = s.GroupRetired(uint64(g)) })
		return retired
	}
	o.Wanted = m.Closed.Wanted
	o.Closed = func() []raftstore.GroupID {
		idOf := func(s *dormant.Summary) raftstore.GroupID { return raftstore.GroupID(s.Group.ID) }
		return lists.Map(m.DormantSet.All(), idOf)
	}
	o.Compare = func() bool { return wait.Closed(m.Ready()) }
	if m.Peers != nil {
		o.Node, o.Transport = m.Peers.number, m.Peers.links
	}
}

// Open opens the control log. If the node has to join its cluster first, ctx ends the wait.
func (m *Manager) Open(ctx context.Context, host *raftstore.Host) error {
	m.Replicas.host = host
	o := m.reconcilerOptions()
	if m.Peers == nil {
		if err := m.openOwnedControl(host); err != nil {
			return err
		}
		if Dialable(m.c.Advertise) {
			o.Address = m.c.Advertise
		}
	} else if err := m.openSharedControl(ctx, host, &o); err != nil {
		return err
	}
	m.versions.open(ctx)
	m.Clocks.Retain(m.clockPeers()) // before any queue opens
	m.Replicas.rewriteBegun()
	m.listReplicas()
	m.endOpening = host.BeginOpening(nil)
	o.Postponed = m.Closed.Postponed
	rt := &reconcilerRuntime{
		self: m.self, host: host, registry: m.Registry, peers: m.Peers, queues: m.Queues, replicas: m.Replicas,
		tasks: m.tasks, jobs: &m.jobs, destroyed: make(map[uint64]uint64),
	}
	o.Pools = rt
	m.Registry.SetReconciler(control.NewReconciler(rt, o))
	return nil
}

// openSharedControl opens the control log of a node that has peers, and completes the reconciler's options.
func (m *Manager) openSharedControl(ctx context.Context, host *raftstore.Host, o *control.Options) error {
	address, err := findAddress(ctx, &m.c, m.Peers.seedAddress, m.Peers.otherAddresses())
	if err != nil {
		return err
	}
	j := joiner{
		self: m.self, dir: m.c.Dir, store: m.c.Store, host: host, registry: m.Registry, peers: m.Peers, linker: &m.linker,
		damage: &m.Replicas.Damage, displaced: &m.displaced, listen: m.c.Listen, address: address.stated,
		lastMembers: m.members.nodes(),
	}
	if err := j.open(ctx, m.c.recovered); err != nil {
		return err
	}
	// The node file may name members that were removed or replaced. They must not be linked, even briefly.
	var changed bool
	if m.Registry.Read(func(s *control.State) { changed = m.follow(s) }); changed {
		m.linker.relink()
	}
	m.Peers.serving.Store(true)
	o.Founded, o.Address, o.AddressFor, o.Admin = true, address.stated, address.given, m.Peers.admin
	return nil
}

// openOwnedControl opens the control log of a node without seeds.
func (m *Manager) openOwnedControl(host *raftstore.Host) error {
	missing, err := controlMissing(m.c.Store, m.c.Dir, false)
	if err != nil || missing != nil {
		return errors.Join(missing, err)
	}
	if _, err := host.OpenOwner(registry.GroupID, m.Registry, raftstore.OwnerOptions{Create: true}); err != nil {
		return fmt.Errorf("control log: %w", err)
	}
	return m.versions.found(context.Background())
}

func (m *Manager) reconcilerOptions() control.Options {
	s := m.self
	o := control.Options{
		Node: s.fingerprint, Name: s.name, Disk: s.disk, Incarnation: s.id.Incarnation, Nonce: s.nonce,
		Patience: m.c.AbsentTimeout.Milliseconds(), Connectors: m.connectors, NoConnectorDir: m.c.Connectors == "",
		DrainClients: m.c.DrainClients, Zone: m.c.Zone, Usage: m.c.Usage,
		AgreedTime: func() (int64, int) {
			peers := m.Clocks.Peers() // first, so that the time rests on at least so many
			now, _ := m.Clocks.Earliest()
			return now.UnixMilli(), peers
		},
		LeaderStays: func(queue, node string) {
			m.c.Dir.Log.Warn("leadership stays on a drained node because the other replicas' nodes are drained too",
				"queue", queue, "leader", node)
		},
		Expired: func(queue, why string) { m.c.Dir.Log.Info("exclusive queue deleted", "queue", queue, "why", why) },
		Repairs: func(node string, replicas int) {
			if replicas == 0 {
				m.c.Dir.Log.Info("repair done: other nodes have all replicas of an unreachable node", "node", node)
				return
			}
			m.c.Dir.Log.Warn("repair begins: other nodes take over the replicas of an unreachable node", "node", node,
				"replicas", replicas)
		},
		Follows: func(incarnation uint64, nonce string) bool {
			return s.follows(&control.NodeStatus{Disk: s.disk, Incarnation: incarnation, Nonce: nonce})
		},
	}
	return o
}

// Start starts the links and the background work.
func (m *Manager) Start(l *endpoint.Listener) {
	m.tasks.run(m.versions.run)
	m.Movers.start()
	m.expirer.start()
	m.tasks.run(m.owners.run)
	m.tasks.run(m.owners.review)
	if m.Peers != nil {
		m.Peers.start(l, m.Replicas.host)
		m.tasks.run(m.bootstrap)
		m.tasks.run(m.linker.run)
		m.tasks.run(m.leaveIfStale)
		m.tasks.run(m.announceStop)
		m.tasks.run(m.announceDiverged)
		m.tasks.run(m.watchOwnSpeed)
		m.tasks.run(func(ctx context.Context) { m.members.run(ctx, m.Registry, &m.membership, m.Peers) })
	}
	m.tasks.run(m.Registry.Reconcile)
	m.tasks.run(m.watchClocks)
	m.tasks.run(m.awaitRestore)
	m.tasks.run(m.Quotas.Run)
	m.tasks.run(m.closeIdleMembers)
}

// Ready is closed once the node knows that its cluster has control.MinClusterVersion. Until then it opens no queue,
// changes no resource and serves no client. It needs a majority for that only once: at its first start, or at the first
// one on the data of an earlier release.
func (m *Manager) Ready() <-chan struct{} { return m.Registry.Allowed() }

// queueOpened starts the background work of a queue that was closed.
func (m *Manager) queueOpened(uid uint64) {
	if q := m.Queues.byGroup(uid); q != nil {
		m.Movers.orphans.queueOpened(uid)
		if q.MoveDue() {
			m.Movers.due(q)
		}
		if _, unused := q.UntilUnused(); unused {
			m.watchLifetime(q)
		}
	}
	m.c.Opened(uid)
	m.Replicas.changed(uid)
}

// Hasten says that a request waits for a queue. Its replica is then opened, and elects, before those of idle queues.
func (m *Manager) Hasten(uid uint64) {
	if k, exists := m.Registry.QueueOf(uid); exists {
		m.use(&k)
	}
}

// use is Hasten for a record. It returns the queue's engine, or nil and whether its group is about to open.
func (m *Manager) use(k *control.Queue) (q *engine.Queue, opening bool) {
	uid := k.Metadata.UID
	if p := m.Queues.poolNamed(k.Spec.Pool); !k.HasGroup() && p != nil {
		m.expedite(p.own)
		q, _ = p.use(uid) // the reconciler reports an error of the group
		return q, false
	}
	q = m.Queues.use(uid)
	if q == nil || !k.HasGroup() {
		return nil, m.Closed.Ask(m.groupOf(k).Metadata.UID)
	}
	m.expedite(q)
	return q, false
}

// groupOf returns the record whose group holds a queue.
func (m *Manager) groupOf(k *control.Queue) *control.Queue {
	if k.HasGroup() {
		return k
	}
	var pool control.Queue
	m.Registry.Read(func(s *control.State) { pool, _ = s.GroupOf(k.Metadata.UID) })
	return &pool
}

// expedite hastens the election of a queue that has no leader. q may be nil.
func (m *Manager) expedite(q *engine.Queue) {
	if q != nil && q.Replicated() && q.Leadership().Leader.Node == 0 {
		m.Replicas.host.Expedite(q.ID())
	}
}

// Go runs f as background work. Its context ends with Stop.
func (m *Manager) Go(f func(context.Context)) { m.tasks.run(f) }

// Stop ends the background work and waits for it. The links stay up.
func (m *Manager) Stop() {
	m.expirer.stop()
	m.Movers.stop()
	m.tasks.stop()
}

// Close ends the links, which then no longer call the host. It may be called more than once.
func (m *Manager) Close() {
	m.nodeLog.close()
	if m.Peers != nil {
		m.Peers.links.Close()
		m.Peers.exits.writes.Wait()
	}
}

// bootstrap writes the seeds into the registry of a new cluster, if this node is the first to lead. The cluster has its
// version by then.
func (m *Manager) bootstrap(ctx context.Context) {
	if !wait.For(ctx, m.Ready()) {
		return
	}
	for {
		changed := m.Registry.Changed()
		l, turnover := m.Registry.Leadership()
		if len(m.Registry.Nodes()) > 0 {
			return
		}
		if l.Leads {
			res, err := m.Registry.Propose(ctx, m.Peers.birth.Command(time.Now().UnixMilli()))
			switch {
			case err != nil:
				m.c.Dir.Log.Warn("the cluster is not bootstrapped yet", "err", err)
			case res.Err != nil && res.Err.Reason != control.Exists:
				m.c.Dir.Log.Error("the cluster cannot be bootstrapped", "err", res.Err)
			}
		}
		select {
		case <-turnover:
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// observe follows the nodes of the registry. The registry is locked, and a link that ends calls back into it, so the
// links are updated on another goroutine.
func (m *Manager) observe(s *control.State) {
	if m.follow(s) {
		m.tasks.run(func(context.Context) { m.linker.relink() })
	}
}

// follow notices that the registry has displaced this process, and reports whether the links must be updated.
func (m *Manager) follow(s *control.State) bool {
	m.Peers.founded.Store(len(s.Nodes()) > 0)
	number := m.Peers.number
	n, ok := s.NodeOf(uint64(number))
	switch {
	case !ok && len(s.Nodes()) > 0 && s.Version() >= uint64(number):
		// A node's number is the index of the entry that added it, and is never reused.
		m.displaced.set(&RemovedError{Number: number})
	case ok && n.Spec.Fingerprint != m.self.fingerprint:
		// A replacement reads its predecessor's record while it catches up, and has no replica in that state.
		mine := func(r control.Replica) bool { return r.Node == m.self.fingerprint || r.Disk == m.self.disk }
		if m.Peers.founder || slices.ContainsFunc(s.Cluster().Replicas, mine) {
			m.displaced.set(&RemovedError{Number: number})
		}
	case ok && !m.self.follows(&n.Status):
		m.displaced.set(&peer.DisplacedError{Incarnation: m.self.id.Incarnation, Known: n.Status.Incarnation})
	}
	if ok && n.Metadata.DeletionTimestamp != 0 && s.LoadOf(uint64(number)) == (control.Load{}) {
		m.vacate()
	}
	changed := m.membership.offer(memberList{s.Version(), s.Nodes()})
	if changed && ok {
		m.nodeLog.setMembers(s.Nodes(), m.Peers.serving.Load())
	}
	return changed
}

// NodeName returns the name of a member, or "". The caller may hold any lock.
func (m *Manager) NodeName(id raftstore.NodeID) string {
	if m.Peers == nil {
		return m.c.Name
	}
	return m.nodeLog.name(id)
}

func (m *Manager) linkEvent(e peer.Event) {
	m.fence.check(e.Err, m.c.Dir, &m.displaced)
	if by, ok := peer.DisownedBy(e.Err); ok {
		if m.membership.rejectedBy(by) {
			m.displaced.set(&RemovedError{Number: m.Peers.number})
		}
	} else if e.Kind == peer.Up {
		m.membership.acceptedBy(e.Node)
		wait.Notify(m.linked)
	}
	if e.Kind == peer.Displaced {
		m.displaced.set(e.Err)
	} else {
		m.nodeLog.link(e)
	}
	go m.Registry.WakeAll() // the caller may hold the registry's lock
}

// Local implements session.Queues. It hastens the queue, as Hasten does.
func (m *Manager) Local(name string) (*engine.Queue, *wire.Error) {
	q, refused := m.readyQueue(name)
	m.expedite(q)
	return q, refused
}

func (m *Manager) readyQueue(name string) (*engine.Queue, *wire.Error) {
	if q := m.Queues.useNamed(name); q != nil && q.Ready() {
		return q, nil
	}
	k, ok := m.Registry.Queue(name)
	if !ok {
		return nil, &wire.Error{Code: wire.UnknownQueue, Detail: nameDetail(name)}
	}
	q, opening := m.use(&k)
	if q != nil && (markReady(q, &k) || q.Ready()) {
		return q, nil
	}
	detail := nameDetail(name)
	for _, condition := range k.Status.Conditions {
		detail = condition.Message
	}
	if opening {
		detail = "The node is opening the queue's log"
	}
	return nil, &wire.Error{Code: wire.NotReady, Detail: detail}
}

func nameDetail(name string) string { return fmt.Sprintf("The name was %.80q", name) }

// AwaitQueue waits until a queue's spec is in effect and its replica on this node, if it has one, is ready.
func (m *Manager) AwaitQueue(ctx context.Context, name string) error {
	return m.Registry.Await(ctx, func(s *control.State) bool {
		k, ok := s.Queue(name)
		if !ok || k.Status.ObservedGeneration != k.Metadata.Generation {
			return false
		}
		if !k.HasGroup() { // a request opens it
			return true
		}
		q := m.Queues.Of(&k)
		return m.self.replica(&k) == nil || m.Dormant(k.Metadata.UID) != nil || q != nil && (markReady(q, &k) || q.Ready())
	})
}

// Opening implements session.Queues. A client waits for a replica that is about to open, because the other nodes would
// redirect it back here.
func (m *Manager) Opening(name string) <-chan struct{} {
	changed := m.Registry.Changed()
	k, ok := m.Registry.Queue(name)
	group := m.groupOf(&k)
	if ok && m.Closed.Has(group.Metadata.UID) {
		return changed
	}
	switch {
	case !ok || k.Metadata.DeletionTimestamp != 0:
		return nil
	case m.Peers == nil && k.Status.ObservedGeneration == 0:
		return changed // a single node opens a new queue after it has committed it
	case m.Peers == nil || m.self.replica(group) == nil || m.Replicas.Diverged(group) != nil:
		return nil
	}
	return changed
}

// Current implements session.Queues.
func (m *Manager) Current(name string) (raftstore.GroupID, bool) {
	k, ok := m.Registry.Queue(name)
	return raftstore.GroupID(k.Metadata.UID), ok && k.Metadata.DeletionTimestamp == 0
}

// CatchUp implements session.Queues.
func (m *Manager) CatchUp(ctx context.Context) bool { return m.Peers == nil || m.Peers.catchUp(ctx) }

// Version returns the cluster version in effect, which is at least control.MinClusterVersion; see Ready. It never
// decreases, even across a restart. It takes no lock.
//
// Use it to decide what to write or send, never what to decode: another node may learn of a raise first.
func (m *Manager) Version() uint32 { return m.versions.version() }

// LastHeld reports whether another member held the cluster version when this node last had a link to it.
func (m *Manager) LastHeld(n *control.Node) bool { return m.members.lastHeld(m.Peers.links, n) }

// Vacated is closed when this node is being removed, and has no queues or connectors left. The other nodes will soon
// refuse it.
func (m *Manager) Vacated() <-chan struct{} { return m.vacated }

// Displaced is closed when the node was removed from its cluster, or another process has taken its place.
func (m *Manager) Displaced() <-chan struct{} { return m.displaced.done }

// DisplacedBy returns why Displaced is closed, or nil.
func (m *Manager) DisplacedBy() error { return m.displaced.cause() }

// SharedIdentity is the client identity under which nodes use queues. It is the same on every node of the cluster, and
// belongs to no key.
func (m *Manager) SharedIdentity() endpoint.Fingerprint {
	if m.Peers == nil {
		return sharedIdentity([]byte(m.self.fingerprint))
	}
	return sharedIdentity(m.Peers.birth.ClusterID[:])
}

func sharedIdentity(seed []byte) endpoint.Fingerprint {
	return sha256.Sum256(append([]byte("weida nodes\n"), seed...))
}

// Exclusive returns the owner of the exclusive queues of a connection to this process.
func (m *Manager) Exclusive(connection uint64) control.Exclusive {
	var n control.Node
	m.Registry.Read(func(s *control.State) { n, _ = s.Node(m.self.fingerprint) })
	return control.Exclusive{
		Node: cmp.Or(n.Metadata.Name, m.self.name), Incarnation: m.self.id.Incarnation, Connection: connection,
	}
}

// WithErr returns the attributes of a log record, followed by err if it is not nil.
func WithErr(err error, attrs ...any) []any {
	if err == nil {
		return attrs
	}
	return append(attrs, "err", err)
}

// Queue returns this node's open replica of the queue with a uid, or nil.
func (m *Manager) Queue(uid uint64) *engine.Queue {
	if k, ok := m.Registry.QueueOf(uid); ok {
		return m.Queues.Of(&k)
	}
	return nil
}

// ReachesControlLeader reports whether this node leads the control group, or has a link to its leader.
func (m *Manager) ReachesControlLeader() bool {
	l, _ := m.Registry.Leadership()
	return l.Leads || m.Members.Reaches(uint64(l.Leader))
}
