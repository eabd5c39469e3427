package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"sync"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/raftstore"
)

// askMembersEvery is how often a node that reaches no control leader asks the other nodes for the members.
const askMembersEvery = time.Second

// memberList is the nodes of a registry at one version. It is the reply to callMembers.
type memberList struct {
	Version uint64         `json:"version"`
	Nodes   []control.Node `json:"nodes"`
}

// linker keeps the links in line with the newest list of members that the node has seen.
//
// That is usually its own registry's. But a node that joins, or that was down while members were added or replaced,
// may not know the control leader, and so gets no log. It takes the list from any node that it does know. Every
// registry holds only committed entries, so the list with the higher version is the later one.
type linker struct {
	peers      *Peers
	membership *membership
	failed     func(error)

	relinking sync.Mutex // serialises the updates of peers
}

// relink applies the newest list. The caller must not hold the registry's lock, because a link that ends calls into it.
func (k *linker) relink() {
	k.relinking.Lock()
	defer k.relinking.Unlock()
	list := k.membership.current()
	if err := k.peers.setNodes(list.Nodes); err != nil {
		k.failed(err)
	}
	// This wakes the sessions, which read the routes that setNodes has stored.
	k.peers.Members.Set(list.Version, clientAddresses(list.Nodes))
}

// learn asks each linked node for a later list of members.
func (k *linker) learn(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, registry.LeaderTimeout)
	defer cancel()
	for _, id := range k.peers.others() {
		request := binary.BigEndian.AppendUint64([]byte{callMembers}, k.membership.current().Version)
		reply, err := k.peers.links.Call(ctx, id, request)
		var list memberList
		if err == nil && json.Unmarshal(reply, &list) == nil && k.membership.offer(list) {
			k.relink()
		}
	}
}

// run calls learn while the node reaches no leader of the control group.
func (k *linker) run(ctx context.Context) {
	for {
		changed := k.peers.registry.Changed() // also closed after a link came up or went down
		l, turnover := k.peers.registry.Leadership()
		var again <-chan time.Time
		if !l.Leads && (l.Leader == 0 || !k.peers.links.Reachable(l.Leader)) {
			k.learn(ctx)
			changed, turnover, again = nil, nil, time.After(askMembersEvery)
		}
		select {
		case <-changed:
		case <-turnover:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// serveMembers answers callMembers.
func (p *Peers) serveMembers(content []byte) ([]byte, error) {
	var list memberList
	p.registry.Read(func(s *control.State) {
		if len(content) == 8 && s.Version() > binary.BigEndian.Uint64(content) {
			list = memberList{s.Version(), s.Nodes()}
		}
	})
	return json.Marshal(list)
}

// controlReplicaOf returns the id of a node's replica of the control log, or 0. A node that replaces another has that
// one's number but not its key, and must never get its replica.
func (p *Peers) controlReplicaOf(node raftstore.NodeID) (id uint64) {
	key := p.routes.Load().others[node].String()
	p.registry.Read(func(s *control.State) {
		for _, r := range s.Cluster().Replicas {
			if r.Number == uint64(node) && r.Node == key && r.Lost == "" {
				id = r.Replica
			}
		}
	})
	return id
}
