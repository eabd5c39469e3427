package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/internal/host/wait"
)

// membersFile lists the members as JSON, followed by a digest. A node that has lost its control log finds the others
// with it, because its node file may name none of today's members: the first node of a cluster that has grown names
// only itself. The file does not exist while the node file names exactly the members.
const membersFile = "members"

// membersRetry is the wait after a failed write of membersFile.
const membersRetry = 10 * time.Second

// storedMembers is the content of membersFile. After Manager.Open only run uses it.
type storedMembers struct {
	dir     datadir.Dir
	list    []storedMember // nil if the file is missing or damaged
	damaged bool
}

type storedMember struct {
	Number      uint64 `json:"number"`
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint"`
	Address     string `json:"address"`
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
		list[i] = storedMember{n.Number(), n.Metadata.Name, n.Spec.Fingerprint, n.Spec.Address}
	}
	return list
}

// run keeps the file in line with the members until ctx ends. named are those of the node file.
func (s *storedMembers) run(ctx context.Context, r *registry.Registry, m *membership, named []control.Node) {
	if s.list == nil && !s.damaged {
		s.list = membersOf(named)
	}
	if !wait.For(ctx, r.Allowed()) { // an earlier release would quarantine the file
		return
	}
	for {
		changed := r.Changed()
		var again <-chan time.Time
		if list := membersOf(m.latest()); len(list) > 0 && !slices.Equal(list, s.list) {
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
	s.list = list
	return nil
}
