package cluster

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"weida/broker/control"
	"weida/internal/host/wait"
	"weida/raftstore"
	"weida/wal"
)

// Each start draws a nonce, by which peers recognize a copy of a data directory. These cases need care:
//
//   - a crash between drawing the nonce and registering it: The next start remembers the nonce, so it is accepted.
//   - a copy of a running node's directory: Peers first probe the earlier process for up to a second. If it answers,
//     the newcomer exits. Otherwise the earlier process exits when it resumes. The newcomer links with no peer until
//     all have answered it or a second has passed, because a peer without a link to the earlier process would accept
//     it. A restart after kill -9, or beside a silent peer, can wait that second for its links.
//   - a cold start without a control majority: What the peers remember decides. Two copies that meet different peers
//     can both run until one is registered or meets a peer of the other.
//   - 1,024 starts without a registration: The node is refused and must be added again.
//   - a snapshot of a virtual machine with its memory, or a single node: Not detected.

// self identifies this process. The strings are in the registry's format.
type self struct {
	name, fingerprint, disk, nonce string
	id                             wal.Identity
}

func newSelf(c *Config) *self {
	id := c.Store.Identity()
	return &self{
		name: c.Name, fingerprint: c.Key.String(), id: id,
		disk: hex.EncodeToString(id.Disk[:]), nonce: hex.EncodeToString(id.Nonce[:]),
	}
}

// follows reports whether this incarnation is the registered one or a successor of it. A registration of another disk,
// or one without a nonce, proves nothing and counts as a predecessor.
func (s *self) follows(registered *control.NodeStatus) bool {
	nonce, err := parseID(registered.Nonce)
	if err != nil || registered.Nonce == "" || registered.Disk != s.disk {
		return true
	}
	return s.id.Follows(registered.Incarnation, nonce)
}

// holds reports whether a replica is placed on this node and disk.
func (s *self) holds(r *control.Replica) bool { return r.Node == s.fingerprint && r.Disk == s.disk }

// replica returns this node's replica of a queue, or nil if it has none or only lost ones.
func (s *self) replica(q *control.Queue) *control.Replica {
	for i := range q.Status.Placement {
		if r := &q.Status.Placement[i]; s.holds(r) && r.Lost == "" {
			return r
		}
	}
	return nil
}

// parseID parses a registered disk id or nonce; "" is zero.
func parseID(text string) (id [16]byte, err error) {
	if text == "" {
		return id, nil
	}
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(id) {
		return id, fmt.Errorf("invalid disk id or nonce %q", text)
	}
	return [16]byte(b), nil
}

// membership remembers the registry's nodes, and which of them refuse this node as a member.
type membership struct {
	self raftstore.NodeID
	key  string // this node's fingerprint

	offering sync.Mutex // held by offer, before mu
	offered  uint64     // guarded by offering; the registry version of nodes

	mu       sync.Mutex
	nodes    []control.Node            // guarded by mu
	rejected map[raftstore.NodeID]bool // guarded by mu
}

// offer is update for a list from any registry. It ignores a list that is older than the current one, and one that
// lacks this node: a node that catches up must keep its links to the members that were added before it.
func (m *membership) offer(list memberList) bool {
	m.offering.Lock()
	defer m.offering.Unlock()
	listed := slices.ContainsFunc(list.Nodes, func(n control.Node) bool { return n.Spec.Fingerprint == m.key })
	if !listed || list.Version < m.offered {
		return false
	}
	m.offered = list.Version
	return m.update(list.Nodes)
}

// current returns the newest list that offer has accepted.
func (m *membership) current() memberList {
	m.offering.Lock()
	defer m.offering.Unlock()
	return memberList{m.offered, m.latest()}
}

// update stores the registry's nodes, and reports whether the links must be updated.
func (m *membership) update(nodes []control.Node) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	same := slices.EqualFunc(nodes, m.nodes, func(a, b control.Node) bool {
		return a.Metadata.UID == b.Metadata.UID && a.Spec == b.Spec && a.Status.Disk == b.Status.Disk &&
			a.Status.Incarnation == b.Status.Incarnation && a.Status.Nonce == b.Status.Nonce
	})
	m.nodes = nodes
	return len(nodes) > 0 && !same
}

func (m *membership) latest() []control.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.nodes
}

// acceptedBy records that a link to a node came up.
func (m *membership) acceptedBy(node raftstore.NodeID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.rejected, node)
}

// rejectedBy records that a node does not know this one as a member, and reports whether this node was removed.
//
// A removed node may never receive the entry that removes it. It concludes that it was removed when its own registry
// lists it and more than half of the other nodes reject it.
func (m *membership) rejectedBy(node raftstore.NodeID) (removed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rejected == nil {
		m.rejected = make(map[raftstore.NodeID]bool)
	}
	m.rejected[node] = true
	listed, against := false, 0
	for i := range m.nodes {
		if id := raftstore.NodeID(m.nodes[i].Metadata.UID); id == m.self {
			listed = true
		} else if m.rejected[id] {
			against++
		}
	}
	return listed && 2*against > len(m.nodes)-1
}

// RemovedError says that the node was removed from its cluster, or replaced.
type RemovedError struct{ Number raftstore.NodeID }

func (e *RemovedError) Error() string {
	return fmt.Sprintf("this node, number %d, was removed from its cluster or replaced: its queues were moved to other "+
		"nodes and its data is no longer used, so it serves nothing; to bring the machine back, start it with "+
		"the folder that `weida node add --out` or `weida node replace` writes", uint64(e.Number))
}

// displacement records that this process must no longer act as the node. Either the node was removed, or the data
// directory is a copy: an old one that was put back, or one of a node that is running.
type displacement struct {
	log        *slog.Logger
	closeLinks func()
	done       chan struct{}

	once sync.Once
	err  error // written before done is closed
}

// set records the first cause and closes the links. The caller may hold any lock.
func (d *displacement) set(err error) {
	d.once.Do(func() {
		if _, removed := errors.AsType[*RemovedError](err); removed {
			d.log.Info("this node was removed from its cluster or replaced, and serves nothing more")
		} else {
			d.log.Error("this process is not the node that the cluster knows; it has left the cluster and must exit", "err", err)
		}
		d.err = err
		close(d.done)
		go d.closeLinks()
	})
}

func (d *displacement) cause() error {
	if wait.Closed(d.done) {
		return d.err
	}
	return nil
}
