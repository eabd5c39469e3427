package status

import (
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/lists"
)

// QuorumInfo is what is known of one group's membership, in the order of fields that KIP-1204 gives.
type QuorumInfo struct {
	LeaderID        int32 // -1 is unknown
	LeaderEpoch     int32
	HighWatermark   int64 // commit index + 1
	Voters          []ReplicaState
	CommittedVoters []ReplicaState
	Observers       []ReplicaState
	Nodes           map[int32]QuorumNode
}

// QuorumVersion is the newest version of the answer. Version 1 added the timestamps, 2 error texts, nodes and
// directories, 3 the committed voters; the request never changed.
const QuorumVersion = 3

// QuorumRequest asks for several groups at once.
type QuorumRequest struct {
	Version *int     `json:"version,omitempty"` // of the answer; the newest if it is left out
	Groups  []string `json:"groups"`            // control, or queue/NAME
}

// QuorumResponse answers a QuorumRequest. A group that cannot be described has its own error; the others are still
// described.
type QuorumResponse struct {
	Version      int           `json:"version"`
	ErrorCode    int16         `json:"errorCode"` // 0, or a number of the error table
	ErrorMessage *string       `json:"errorMessage"`
	Groups       []GroupQuorum `json:"groups"`
	Nodes        []QuorumNode  `json:"nodes"`
}

// GroupQuorum is one group of the answer.
type GroupQuorum struct {
	Group         string  `json:"group"`
	ErrorCode     int16   `json:"errorCode"`
	ErrorMessage  *string `json:"errorMessage"`
	LeaderID      int32   `json:"leaderId"`
	LeaderEpoch   int32   `json:"leaderEpoch"`
	HighWatermark int64   `json:"highWatermark"`
	// CurrentVoters includes an uncommitted change; CommittedVoters does not.
	CurrentVoters   []ReplicaState `json:"currentVoters"`
	CommittedVoters []ReplicaState `json:"committedVoters"`
	Observers       []ReplicaState `json:"observers"`
}

// ReplicaState is one replica of the answer. Times are in milliseconds since 1970 on the leader's clock; -1 is unknown.
type ReplicaState struct {
	ReplicaID          int32  `json:"replicaId"`          // the node's number
	ReplicaDirectoryID string `json:"replicaDirectoryId"` // the disk, as a uuid
	LogEndOffset       int64  `json:"logEndOffset"`       // Match + 1, -1 is unknown
	// LastFetchTimestamp is when it answered last; -1 for the leader itself.
	LastFetchTimestamp int64 `json:"lastFetchTimestamp"`
	// LastCaughtUpTimestamp is when it was at the end of the log last; now for the leader itself.
	LastCaughtUpTimestamp int64 `json:"lastCaughtUpTimestamp"`
	// Disk is the state of the node's disk, as the leader knows it: ok, slow, full, or full and slow.
	Disk string `json:"disk"`
	// Lost is why the replica was given up for replacement, or "".
	Lost string `json:"lost"`
}

// QuorumNode is where a node can be reached.
type QuorumNode struct {
	NodeID    int32            `json:"nodeId"`
	Listeners []QuorumListener `json:"listeners"`
}

// QuorumListener is one address of a node.
type QuorumListener struct {
	Name string `json:"name"`
	Host string `json:"host"`
	Port uint16 `json:"port"`
}

// ListenerName names the address that clients and nodes use alike.
const ListenerName = "WEIDA"

// Info is one group of the answer as a QuorumInfo; the error is a *wire.Error.
func (r *QuorumResponse) Info(group string) (QuorumInfo, error) {
	for _, g := range r.Groups {
		if g.Group != group {
			continue
		}
		if g.ErrorCode != 0 {
			err := &wire.Error{Code: wire.Code(g.ErrorCode)}
			if g.ErrorMessage != nil {
				err.Detail = *g.ErrorMessage
			}
			return QuorumInfo{}, err
		}
		q := QuorumInfo{
			LeaderID: g.LeaderID, LeaderEpoch: g.LeaderEpoch, HighWatermark: g.HighWatermark, Voters: g.CurrentVoters,
			CommittedVoters: g.CommittedVoters, Observers: g.Observers, Nodes: make(map[int32]QuorumNode),
		}
		for _, n := range r.Nodes {
			q.Nodes[n.NodeID] = n
		}
		return q, nil
	}
	return QuorumInfo{}, &wire.Error{Code: wire.NoSuchResource, Detail: group + " was not asked for"}
}

// Describe describes groups from their leaders' reports. If a group's leader did not report, its entry has an error
// that names the leader, if known.
func (c *Cluster) Describe(groups []string) QuorumResponse {
	r := QuorumResponse{Version: QuorumVersion, Groups: []GroupQuorum{}, Nodes: []QuorumNode{}}
	all, named := c.census(), make(map[int32]bool)
	for _, name := range groups {
		g := GroupQuorum{
			Group: name, LeaderID: -1, CurrentVoters: []ReplicaState{}, CommittedVoters: []ReplicaState{},
			Observers: []ReplicaState{},
		}
		c.describe(&g, all.viewOf(name))
		for _, list := range [][]ReplicaState{g.CurrentVoters, g.CommittedVoters, g.Observers} {
			for _, s := range list {
				named[s.ReplicaID] = true
			}
		}
		r.Groups = append(r.Groups, g)
	}
	for _, m := range c.Registry.Nodes {
		if n := quorumNode(m); named[n.NodeID] {
			r.Nodes = append(r.Nodes, n)
		}
	}
	return r
}

// describe fills in one group; v is nil if there is none of that name.
func (c *Cluster) describe(g *GroupQuorum, v *view) {
	refuse := func(code wire.Code, format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		g.ErrorCode, g.ErrorMessage = int16(code), &text
	}
	switch {
	case v == nil:
		refuse(wire.NoSuchResource, "there is no group %q; say control, or queue/NAME", Clip(g.Group))
		return
	case v.leader == nil && v.hint != nil:
		r := v.hint.Replication
		g.LeaderID, g.LeaderEpoch = nodeID(r.LeaderNode), int32(clamp(v.hint.Term))
		if f := c.factsOf(r.LeaderNode); f != nil && f.Why != "" {
			refuse(wire.NotLeader, "%s is said to lead it in term %d, and did not answer%s", c.nameOfNode(r.LeaderNode),
				v.hint.Term, c.needed(v))
			return
		}
		refuse(wire.NotLeader, "it is led by %s in term %d", c.nameOfNode(r.LeaderNode), v.hint.Term)
		return
	case v.leader == nil && v.queue != nil && v.factor == 1 && !v.replicated:
		owner := "none yet"
		if p := v.queue.Status.Placement; len(p) > 0 {
			owner = c.nameOfKey(p[0].Node)
		}
		refuse(wire.NoGroup, "no group, owner %s", owner)
		return
	case v.leader == nil:
		g.LeaderEpoch = int32(clamp(v.lastTerm()))
		refuse(wire.NotLeader, "no leader is known here%s", c.needed(v))
		return
	case v.leader.Replication == nil:
		refuse(wire.NoGroup, "no group, owner %s", c.nameOf(v.node))
		return
	}
	l, r := v.leader, v.leader.Replication
	g.LeaderID, g.LeaderEpoch = nodeID(v.node.Node), int32(clamp(l.Term))
	g.HighWatermark = int64(l.Committed) + 1
	for _, m := range r.CurrentMembers {
		if s := c.replicaState(v, m); m.Learner {
			g.Observers = append(g.Observers, s)
		} else {
			g.CurrentVoters = append(g.CurrentVoters, s)
		}
	}
	for _, m := range r.CommittedMembers {
		if !m.Learner {
			g.CommittedVoters = append(g.CommittedVoters, c.replicaState(v, m))
		}
	}
}

// needed says how many voters of a leaderless group answer and how many an election needs. It returns "" if no other
// node was asked.
func (c *Cluster) needed(v *view) string {
	there, of := c.present(v)
	if of == 0 || len(c.Facts) < 2 {
		return ""
	}
	if n := len(v.recovering); n > 0 && there-n <= of/2 {
		return fmt.Sprintf("; %d of %d voters answer, but the replicas that are recovering (%d) wait for all voters; "+
			"`weida status` says what to do", there, of, n)
	}
	return fmt.Sprintf("; %d of %d voters answer, and %d are needed for a leader", there, of, of/2+1)
}

// lastTerm returns the highest term that any node reported for a group.
func (v *view) lastTerm() (t uint64) {
	for _, r := range v.reports {
		t = max(t, r.Term)
	}
	return t
}

func (c *Cluster) replicaState(v *view, m Replica) ReplicaState {
	s := ReplicaState{
		ReplicaID: nodeID(m.Node), ReplicaDirectoryID: uuid(c.diskOf(v, m)), LogEndOffset: -1, LastFetchTimestamp: -1,
		LastCaughtUpTimestamp: -1,
	}
	if v.queue != nil {
		for _, p := range lostOf(v.queue) {
			if p.Replica == m.Replica {
				s.Lost = p.Lost
			}
		}
	}
	leader, at := v.leader, v.node.At
	f := lists.Find(leader.Replication.Followers, func(f *Follower) bool { return f.Replica.Replica == m.Replica })
	if f != nil {
		s.Disk = f.Disk
	}
	if m.Replica == leader.Replication.Self {
		s.LogEndOffset, s.LastCaughtUpTimestamp = int64(leader.Written)+1, at
	} else if f != nil {
		if f.Match > 0 {
			s.LogEndOffset = int64(f.Match) + 1
		}
		if f.HeardMS >= 0 {
			s.LastFetchTimestamp = at - f.HeardMS
		}
		if f.CaughtUpMS >= 0 {
			s.LastCaughtUpTimestamp = at - f.CaughtUpMS
		}
	}
	return s
}

// diskOf returns a replica's disk from the registry, or "". A queue's replica stays on the disk that it was placed on;
// a control replica is on its node's current disk.
func (c *Cluster) diskOf(v *view, m Replica) string {
	for i := range c.Registry.Nodes {
		n := &c.Registry.Nodes[i]
		if n.Metadata.UID != m.Node {
			continue
		}
		if v.queue != nil {
			for _, p := range v.queue.Status.Placement {
				if p.Replica == m.Replica && p.Number == m.Node {
					return p.Disk
				}
			}
		}
		return n.Status.Disk
	}
	return ""
}

// uuid formats a disk id of 32 hexadecimal digits as a uuid. Any other id gives the zero uuid.
func uuid(disk string) string {
	if len(disk) != 32 || strings.Trim(disk, "0123456789abcdef") != "" {
		return "00000000-0000-0000-0000-000000000000"
	}
	return disk[:8] + "-" + disk[8:12] + "-" + disk[12:16] + "-" + disk[16:20] + "-" + disk[20:]
}

func quorumNode(m control.Node) QuorumNode {
	n := QuorumNode{NodeID: nodeID(m.Metadata.UID), Listeners: []QuorumListener{}}
	host, port, err := net.SplitHostPort(m.Spec.Address)
	if err != nil {
		return n // its address is not registered yet
	}
	if p, err := strconv.ParseUint(port, 10, 16); err == nil {
		n.Listeners = append(n.Listeners, QuorumListener{ListenerName, host, uint16(p)})
	}
	return n
}

// clamp limits a number to the 32 bits of its field in the response.
func clamp(n uint64) uint64 { return min(n, math.MaxInt32) }

// nodeID fits a node's number into its field. The nodes that join a restored cluster have high numbers, which differ in
// their low bits.
func nodeID(number uint64) int32 { return int32(number & math.MaxInt32) }
