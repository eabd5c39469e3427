package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"weida/broker/api/status"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/control/clusterid"
	"weida/broker/control/feature"
	"weida/broker/endpoint"
	"weida/broker/endpoint/peer"
	"weida/broker/endpoint/transport"
	"weida/broker/session"
	"weida/raftstore"
)

// Peers is the other nodes of the cluster: the links to them, and their addresses for clients.
type Peers struct {
	Members session.MemberList // all nodes, for clients that ask

	number      raftstore.NodeID // of this node
	founder     bool             // this node is a seed
	seedAddress string           // this node's, if it is a seed
	admin       string           // this node's, as advertised
	named       []control.Node   // the members that the node file names
	birth       control.Birth    // only its ClusterID is set on a node that has Config.Join

	registry   *registry.Registry
	serveAdmin func(ctx context.Context, request []byte) ([]byte, error)
	links      *peer.Links
	batcher    commandBatcher
	states     linkStates
	exits      peerExits
	started    sync.Once
	host       atomic.Pointer[raftstore.Host] // set when the links start
	serving    atomic.Bool                    // the control log is open, so calls are answered
	founded    atomic.Bool                    // the registry has the cluster's nodes
	routes     atomic.Pointer[routeTable]
}

// Number returns this node's number.
func (p *Peers) Number() raftstore.NodeID { return p.number }

// routeTable lists the other nodes. It is immutable.
type routeTable struct {
	addresses map[raftstore.NodeID]session.NodeAddress
	keys      map[endpoint.Fingerprint]bool
	others    map[raftstore.NodeID]endpoint.Fingerprint
}

// newPeers finds this node's number and prepares the links to the members that the node file names.
func newPeers(c *Config, r *registry.Registry, event func(peer.Event), requiredVersion func() uint32) (*Peers, error) {
	p := &Peers{number: c.Number, admin: c.Admin, registry: r}
	read := p.readSeeds
	if c.Join != nil {
		read = p.readJoin
	}
	if err := read(c); err != nil {
		return nil, err
	}
	if err := p.exits.load(c.Dir); err != nil {
		return nil, err
	}
	id := c.Store.Identity()
	o := peer.Options{
		Cluster: p.birth.ClusterID, Node: p.number, Fingerprint: c.Key, Disk: id.Disk, Incarnation: id.Incarnation,
		Nonce: id.Nonce, Follows: id.Follows, RaftStreams: c.RaftStreams, Serve: p.serve,
		Version: c.MaxVersion, Holds: c.Hold, RequiredVersion: requiredVersion, Replaces: p.replaces,
		Tunnels: func() bool { return requiredVersion() >= feature.Tunnels && !c.NoTunnels },
		Event: func(e peer.Event) {
			p.states.record(e)
			p.exits.note(e)
			event(e)
		},
	}
	if err := setFence(&o, c.recovered); err != nil {
		return nil, err
	}
	p.links = peer.New(o)
	p.batcher.call = p.links.Call
	if err := p.setNodes(firstNodes(p.named, c.recovered)); err != nil {
		p.links.Close()
		return nil, err
	}
	return p, nil
}

// readSeeds computes the cluster's initial state. An address that is not dialable is used, but not registered.
func (p *Peers) readSeeds(c *Config) (err error) {
	seeds, addresses := slices.Clone(c.Seeds), make(map[string]string)
	for i, s := range seeds {
		if addresses[s.Fingerprint] = s.Address; !Dialable(s.Address) {
			seeds[i].Address = ""
		}
	}
	if p.birth, err = control.Genesis(seeds); err != nil {
		return err
	}
	if c.Cluster != "" {
		id, err := clusterid.Parse(c.Cluster)
		if err != nil || !id.Restored() {
			return fmt.Errorf("cluster: %.80q is not an id that `weida init --restore` has written", c.Cluster)
		}
		p.birth.ClusterID = id
	}
	for i, m := range p.birth.Members {
		seed := p.birth.Seed(i)
		p.named = append(p.named, control.Node{
			Metadata: control.Metadata{UID: m.Number, Name: seed.Name},
			Spec:     control.NodeSpec{Fingerprint: m.Node, Address: addresses[m.Node], Admin: seed.Admin},
		})
		if m.Node != c.Key.String() {
			continue
		}
		if c.Number != 0 && uint64(c.Number) != m.Number {
			return fmt.Errorf("the node file says number %d, but this node's key has number %d among the seeds; "+
				"a seed needs no number", uint64(c.Number), m.Number)
		}
		p.number, p.founder = raftstore.NodeID(m.Number), true
		p.seedAddress, p.admin = seed.Address, cmp.Or(seed.Admin, c.Admin)
	}
	if p.number == 0 {
		return fmt.Errorf("this node's key is not among the seeds, and the node file has no number; run "+
			"`weida node add %s --fingerprint %s` on the cluster, and put the number that it prints into the node file",
			c.Name, c.Key)
	}
	return nil
}

// readJoin takes the cluster's id and members from Config.Join.
func (p *Peers) readJoin(c *Config) (err error) {
	if p.birth.ClusterID, err = parseID(c.Join.ClusterID); err != nil || c.Join.ClusterID == "" {
		return fmt.Errorf("join: %q is not a cluster id of 32 hexadecimal digits", c.Join.ClusterID)
	}
	listed := false
	for _, m := range c.Join.Members {
		listed = listed || m.Number == uint64(c.Number) && m.Fingerprint == c.Key.String()
		p.named = append(p.named, control.Node{
			Metadata: control.Metadata{UID: m.Number, Name: m.Name},
			Spec:     control.NodeSpec{Fingerprint: m.Fingerprint, Address: m.Address},
		})
	}
	if !listed || c.Number == 0 {
		return fmt.Errorf("join: no member has this node's number %d and key %v; use the key that was written with the "+
			"node file", uint64(c.Number), c.Key)
	}
	return nil
}

// ClusterID returns the cluster's id as the registry writes it.
func (p *Peers) ClusterID() string { return hex.EncodeToString(p.birth.ClusterID[:]) }

// others returns the numbers of the other nodes, in order.
func (p *Peers) others() []raftstore.NodeID { return slices.Sorted(maps.Keys(p.routes.Load().others)) }

// otherAddresses returns the addresses that the node file has for the other nodes.
func (p *Peers) otherAddresses() (list []string) {
	for i := range p.named {
		if n := &p.named[i]; n.Number() != uint64(p.number) && n.Spec.Address != "" {
			list = append(list, n.Spec.Address)
		}
	}
	return list
}

// start starts the links, unless the joiner has done so.
func (p *Peers) start(l *endpoint.Listener, host *raftstore.Host) {
	p.host.Store(host)
	p.started.Do(func() { p.links.Start(l, host) })
}

// setNodes replaces the nodes that are linked and routed to.
//
// The links get each node's registered disk id and nonce, to recognise a node whose directory was emptied or restored.
// Such a node has its old key and number, but not the votes and acknowledgements that it gave.
func (p *Peers) setNodes(nodes []control.Node) error {
	t := &routeTable{
		make(map[raftstore.NodeID]session.NodeAddress), make(map[endpoint.Fingerprint]bool),
		make(map[raftstore.NodeID]endpoint.Fingerprint),
	}
	var list []peer.Node
	for _, n := range nodes {
		key, err := endpoint.ParseFingerprint(n.Spec.Fingerprint)
		if err != nil {
			return fmt.Errorf("node %q: %w", n.Metadata.Name, err)
		}
		id := raftstore.NodeID(n.Metadata.UID)
		if id == p.number {
			continue
		}
		other := peer.Node{ID: id, Fingerprint: key, Incarnation: n.Status.Incarnation, Addresses: p.dialAddresses(&n.Spec)}
		if other.Disk, err = parseID(n.Status.Disk); err == nil {
			other.Nonce, err = parseID(n.Status.Nonce)
		}
		if err != nil {
			return fmt.Errorf("node %q: %w", n.Metadata.Name, err)
		}
		list = append(list, other)
		t.keys[key], t.others[id] = true, key
		for _, address := range slices.Backward(other.Addresses) { // the registered one wins
			if host, port, ok := splitAddress(address); ok {
				t.addresses[id] = session.NodeAddress{Fingerprint: key, Host: host, Port: port}
			}
		}
	}
	if err := p.links.Set(list); err != nil {
		return err
	}
	p.routes.Store(t)
	return nil
}

// dialAddresses returns a node's registered address and the one in the node file. Either may be out of date.
func (p *Peers) dialAddresses(spec *control.NodeSpec) (list []string) {
	if spec.Address != "" {
		list = append(list, spec.Address)
	}
	for i := range p.named {
		if n := &p.named[i].Spec; n.Fingerprint == spec.Fingerprint && n.Address != "" && n.Address != spec.Address {
			list = append(list, n.Address)
		}
	}
	return list
}

func splitAddress(s string) (host string, port uint16, ok bool) {
	host, text, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, false
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, uint16(n), err == nil && n > 0 && host != ""
}

// Links returns the links to the other nodes.
func (p *Peers) Links() *peer.Links { return p.links }

// Accept hands a connection to the links and returns true, unless it is a client's. p may be nil.
func (p *Peers) Accept(conn *endpoint.Conn) bool {
	if p == nil || conn.Protocol() == endpoint.ALPNMessaging || transport.HasChannels(conn.Protocol()) {
		return false
	}
	p.links.Accept(conn)
	return true
}

// Node implements session.Router.
func (p *Peers) Node(id raftstore.NodeID) (session.NodeAddress, bool) {
	a, ok := p.routes.Load().addresses[id]
	return a, ok
}

// Member implements session.Router.
func (p *Peers) Member(key endpoint.Fingerprint) bool { return p.routes.Load().keys[key] }

// Leaving reports whether the node with a key has announced that it stops, or cannot be reached.
func (p *Peers) Leaving(key endpoint.Fingerprint) bool { return !p.stays(p.numberOf(key)) }

// Down implements session.Links.
func (p *Peers) Down(key endpoint.Fingerprint) <-chan struct{} { return p.states.down(p.numberOf(key)) }

// LinkLost reports whether the link to another node has been down for longer than it takes to replace one.
func (p *Peers) LinkLost(node raftstore.NodeID) bool { return p.states.lost(node) }

// Lost is LinkLost for the member with a key, while this node has links to a majority.
func (p *Peers) Lost(key endpoint.Fingerprint) bool {
	node := p.numberOf(key)
	return node != 0 && p.LinkLost(node) && p.Majority()
}

// Majority implements session.Links.
func (p *Peers) Majority() bool { return 2*(1+p.states.countUp()) > 1+len(p.routes.Load().others) }

// Address implements session.Links.
func (p *Peers) Address(key endpoint.Fingerprint) string { return p.links.Address(p.numberOf(key)) }

// Tunnel implements session.Links.
func (p *Peers) Tunnel(key endpoint.Fingerprint) *endpoint.Tunnel {
	return p.links.Tunnel(p.numberOf(key))
}

// Tunnels lists the links that pass through another node. p may be nil.
func (p *Peers) Tunnels() (list []status.Tunnel) {
	if p == nil {
		return nil
	}
	for _, id := range p.others() {
		if t := p.links.Tunnel(id); t != nil {
			list = append(list, status.Tunnel{Node: uint64(id), Via: t.Via})
		}
	}
	return list
}

// numberOf returns the number of the other node with a key, or 0.
func (p *Peers) numberOf(key endpoint.Fingerprint) raftstore.NodeID {
	for id, other := range p.routes.Load().others {
		if other == key {
			return id
		}
	}
	return 0
}

// stays reports whether a node can be reached, and has not announced that it stops.
func (p *Peers) stays(id raftstore.NodeID) bool {
	host := p.host.Load()
	return host != nil && p.links.Reachable(id) && !host.Stopping(id)
}

// Queue implements session.Router. It prefers a voter whose node stays, and among those the one that is meant to lead.
func (p *Peers) Queue(name string) (best session.NodeAddress, ok bool) {
	q, _ := p.registry.Queue(name)
	bestStays := false
	for _, r := range q.Status.Placement {
		id := raftstore.NodeID(r.Number)
		a, known := p.Node(id)
		if !known || r.Learner {
			continue
		}
		if stays := p.stays(id); !ok || stays && (!bestStays || r.Lead) {
			best, ok, bestStays = a, true, stays
		}
	}
	return best, ok
}
