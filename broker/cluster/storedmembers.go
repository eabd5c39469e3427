package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/internal/datadir"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// membersFile lists the members as JSON, followed by a digest. A node that has lost its control log finds the others
// with it, because its node file may name none of today's members: the first node of a cluster that has grown names
// only itself. It also says which members hold the cluster version, because the registry must stay readable for the
// previous release. The file does not exist while the node file names exactly the members, and no other has a hold.
const membersFile = "members"

// membersRetry is the wait after a failed write of membersFile.
const membersRetry = 10 * time.Second

// storedMembers is the content of membersFile. After Manager.Open only run changes it.
type storedMembers struct {
	dir     datadir.Dir
	damaged bool

	mu   sync.Mutex
	list []storedMember // written under mu; nil if the file is missing or damaged
}

type storedMember struct {
	Number      uint64 `json:"number"`
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint"`
	Address     string `json:"address"`
	// Holds says that the member held the cluster version when this node last had a link to it.
	Holds bool `json:"holds,omitempty"`
}

func (s *storedMembers) load(dir datadir.Dir) error {
	s.dir = dir
	sealed, err := dir.Read(membersFile)
	if err != nil || sealed == nil {
		return err
	}
	if data, ok := datadir.Unseal(sealed); ok && json.Unmarshal(data, &s.list) == nil {
		return nil
	}
	s.list, s.damaged = nil, true
	return dir.KeepDamaged(membersFile, sealed, "it is written again from the control log")
}

// nodes returns the members as the node file would name them.
func (s *storedMembers) nodes() (list []control.Node) {
	for _, m := range s.list {
		list = append(list, control.Node{
			Metadata: control.Metadata{UID: m.Number, Name: m.Name},
			Spec:     control.NodeSpec{Fingerprint: m.Fingerprint, Address: m.Address},
		})
	}
	return list
}

func membersOf(nodes []control.Node) []storedMember {
	list := make([]storedMember, len(nodes))
	for i := range nodes {
		n := &nodes[i]
		list[i] = storedMember{
			Number: n.Number(), Name: n.Metadata.Name, Fingerprint: n.Spec.Fingerprint, Address: n.Spec.Address,
		}
	}
	return list
}

// lastHeld reports whether a member held the cluster version when this node last had a link to it. That may have been
// before this node's start.
func (s *storedMembers) lastHeld(links *peer.Links, n *control.Node) bool {
	id := raftstore.NodeID(n.Number())
	if supported, holds := links.Version(id); supported != 0 {
		return holds
	}
	s.mu.Lock()
	stored := slices.ContainsFunc(s.list, func(m storedMember) bool {
		return m.Holds && m.Number == n.Number() && m.Fingerprint == n.Spec.Fingerprint
	})
	s.mu.Unlock()
	return stored || links.LastHeld(id)
}

// withHolds is membersOf with the holds.
func (s *storedMembers) withHolds(links *peer.Links, nodes []control.Node) []storedMember {
	list := membersOf(nodes)
	for i := range list {
		list[i].Holds = s.lastHeld(links, &nodes[i])
	}
	return list
}

// run keeps the file in line with the members until ctx ends.
func (s *storedMembers) run(ctx context.Context, r *registry.Registry, m *membership, peers *Peers) {
	if s.list == nil && !s.damaged {
		s.set(membersOf(peers.named))
	}
	if !wait.For(ctx, r.Allowed()) { // an earlier release would quarantine the file
		return
	}
	for {
		changed := r.Changed() // also closed after a link came up
		var again <-chan time.Time
		if list := s.withHolds(peers.links, m.latest()); len(list) > 0 && !slices.Equal(list, s.list) {
			if err := s.write(list); err != nil {
				s.dir.Log.Warn("the list of members is not stored yet", "file", membersFile, "err", err)
				changed, again = nil, time.After(membersRetry)
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func (s *storedMembers) write(list []storedMember) error {
	data, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if err := s.dir.Write(membersFile, datadir.Seal(data)); err != nil {
		return err
	}
	s.set(list)
	return nil
}

func (s *storedMembers) set(list []storedMember) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = list
}
