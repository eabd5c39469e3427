package admin

import (
	"errors"
	"fmt"
	"time"

	"weida/broker/control"
	"weida/raftstore"
)

// Member is a node as the API returns it: its committed record and its live state.
type Member struct {
	control.Node
	Live    *MemberLive `json:"live"`              // nil: not known
	Changed *bool       `json:"changed,omitempty"` // of a change's answer
	DryRun  *bool       `json:"dryRun,omitempty"`  // set in the response to a dry run
}

// MemberLive is the live state of a node.
type MemberLive struct {
	Reached  bool   `json:"reached"`  // it answered
	Why      string `json:"why"`      // why it did not answer, or ""
	Replicas int    `json:"replicas"` // of queues
	Leads    int    `json:"leads"`    // groups that it leads or owns
	Disk     *Disk  `json:"disk"`     // nil: not known
}

// Facts are what one node knows of its groups at one moment.
type Facts struct {
	Node   uint64  `json:"node"` // its number; 0 if it is not known
	Name   string  `json:"name"`
	At     int64   `json:"at"`   // milliseconds since 1970, on that node's clock
	Why    string  `json:"why"`  // why the node did not answer, or ""
	Disk   *Disk   `json:"disk"` // nil: not known
	Groups []Group `json:"groups"`
	// Kafka is nil unless the node has a Kafka listener.
	Kafka *KafkaListener `json:"kafka,omitempty"`
	// MaxClusterVersion is the highest cluster version that the node supports. A node of version 1 leaves it out.
	MaxClusterVersion uint32       `json:"maxClusterVersion,omitempty"`
	Diverged          []Divergence `json:"diverged,omitempty"`
	Failures          []Failure    `json:"failures,omitempty"`
	// Latency is as in Counters. A node of a version below 5 leaves it out.
	Latency map[string]Histogram `json:"latency,omitempty"`
	// Connectors are those that the node runs. A node of an earlier release leaves them out.
	Connectors []ConnectorActivity `json:"connectors,omitempty"`
}

// Role is a replica's part in its group.
type Role string

// The roles.
const (
	RoleFollower  Role = "follower"
	RoleCandidate Role = "candidate"
	RoleLeader    Role = "leader"
	RoleOwner     Role = "owner"
	RoleLearner   Role = "learner"
)

var roles = map[raftstore.Role]Role{
	raftstore.Follower: RoleFollower, raftstore.Candidate: RoleCandidate, raftstore.LeaderRole: RoleLeader,
	raftstore.Owner: RoleOwner, raftstore.Learner: RoleLearner,
}

// Group is one replica's view of its group.
type Group struct {
	ID        uint64       `json:"id"`
	Queue     string       `json:"queue"` // "" is the control group
	Role      Role         `json:"role"`
	Term      uint64       `json:"term"`
	First     uint64       `json:"first"` // oldest entry in the log
	Written   uint64       `json:"written"`
	Flushed   uint64       `json:"flushed"`
	Committed uint64       `json:"committed"`
	Applied   uint64       `json:"applied"`
	Waiting   uint64       `json:"waiting"`   // proposals and entries that are not committed
	StalledMS int64        `json:"stalledMs"` // how long proposals have waited without a commit; 0 if none wait
	Trouble   string       `json:"trouble"`   // why it takes no proposals, "" if it does
	DiskFull  bool         `json:"diskFull"`  // the trouble is a full disk, and ends when space is freed
	Damage    *GroupDamage `json:"damage"`    // nil: none was found
	// Replication is nil in a group with one owner.
	Replication *Replication `json:"replication"`
	Live        *Live        `json:"live"` // of a queue that this node leads or owns
	// TermStarts are the latest terms of a queue that this node leads, the oldest first. It is a pointer so that Group
	// stays comparable.
	TermStarts *[]TermStart `json:"termStarts,omitempty"`
	Tail       *Tail        `json:"tail,omitempty"` // of a queue
}

// GroupDamage is the damage found in a replica's files since the group was opened.
type GroupDamage struct {
	Found  uint64 `json:"found"`
	Mended uint64 `json:"mended"`
	Open   int    `json:"open"` // found and not repaired; never served
	// Why describes the first unrepaired damage. Stays is why the replica must be rebuilt. Either may be "".
	Why   string `json:"why"`
	Stays string `json:"stays"`
}

func damageOf(s raftstore.Status) *GroupDamage {
	if s.Damage.Found == 0 {
		return nil
	}
	d := &GroupDamage{Found: s.Damage.Found, Mended: s.Damage.Mended, Open: s.Damage.Open}
	if s.Damage.Reason != nil {
		d.Why = s.Damage.Reason.Error()
	}
	if s.Damaged != nil {
		d.Stays = s.Damaged.Error()
	}
	return d
}

// Replication is what a replica knows of the others.
type Replication struct {
	Self          uint64 `json:"self"`          // replica
	LeaderReplica uint64 `json:"leaderReplica"` // 0 is unknown
	LeaderNode    uint64 `json:"leaderNode"`
	// CommittedMembers is the newest committed configuration. CurrentMembers includes an uncommitted change. Joint says
	// that the group is in a joint configuration.
	CommittedMembers []Replica  `json:"committedMembers"`
	CurrentMembers   []Replica  `json:"currentMembers"`
	Joint            bool       `json:"joint"`
	Followers        []Follower `json:"followers"` // of the leader: a row for each current member, itself included
	Quiesced         bool       `json:"quiesced"`
	WaitingForBodies int        `json:"waitingForBodies"`
	// Recovering is nil unless this replica is recovering.
	Recovering *Recovering `json:"recovering,omitempty"`
}

// Replica is one member of a group.
type Replica struct {
	Replica uint64 `json:"replica"`
	Node    uint64 `json:"node"`
	Learner bool   `json:"learner"`
}

// Follower is a member's progress, as the leader knows it.
type Follower struct {
	Replica
	Match uint64 `json:"match"` // it holds everything up to here, at the queue's durability
	State string `json:"state"` // probe, replicate, snapshot
	// HeardMS and CaughtUpMS are the times since it last responded and was last at the end of the log. -1 is never under
	// this leader.
	HeardMS    int64 `json:"heardMs"`
	CaughtUpMS int64 `json:"caughtUpMs"`
	// Disk is the state of its node's disk: ok, slow, full, or full and slow.
	Disk string `json:"disk"`
}

// GroupOf converts a group's status to its API form. queue is "" for the control group; tick is the duration of a Raft
// tick.
func GroupOf(s raftstore.Status, queue string, tick time.Duration) Group {
	m := s.Marks
	g := Group{
		ID: uint64(s.Group), Queue: queue, Role: roles[s.Role], Term: uint64(m.Term), First: uint64(s.First),
		Written: uint64(m.Written), Flushed: uint64(m.Flushed), Committed: uint64(m.Committed), Applied: uint64(m.Applied),
		Waiting: uint64(s.Inbox), Damage: damageOf(s),
	}
	if m.Written > m.Committed {
		g.Waiting += uint64(m.Written - m.Committed)
	}
	if s.ReadOnly != nil {
		g.Trouble, g.DiskFull = s.ReadOnly.Error(), errors.Is(s.ReadOnly, raftstore.ErrDiskFull)
	}
	r := s.Replication
	if r == nil {
		return g
	}
	ms := func(ticks int64) int64 {
		if ticks < 0 {
			return -1
		}
		return ticks * tick.Milliseconds()
	}
	t := &Replication{
		Self: uint64(r.Self), LeaderReplica: uint64(r.Leader.Replica), LeaderNode: uint64(r.Leader.Node),
		CommittedMembers: replicasOf(r.Committed), CurrentMembers: replicasOf(r.Current), Joint: r.Joint,
		Followers: []Follower{}, Quiesced: r.Quiesced, WaitingForBodies: r.WaitingForBodies,
	}
	for _, p := range r.Progress {
		t.Followers = append(t.Followers, Follower{
			Replica: replicaOf(p.Member), Match: uint64(p.Match), State: p.State,
			HeardMS: ms(p.HeardTicks), CaughtUpMS: ms(p.CaughtUpTicks), Disk: p.Disk.String(),
		})
	}
	if x := r.Recovering; x != nil {
		t.Recovering = &Recovering{Source: uint64(x.Source), WaitingFor: []uint64{}, SinceMS: ms(x.Ticks)}
		for _, n := range x.WaitingFor {
			t.Recovering.WaitingFor = append(t.Recovering.WaitingFor, uint64(n))
		}
	}
	g.Replication = t
	return g
}

func replicasOf(list []raftstore.Member) []Replica {
	out := make([]Replica, len(list))
	for i, m := range list {
		out[i] = replicaOf(m)
	}
	return out
}

func replicaOf(m raftstore.Member) Replica {
	return Replica{uint64(m.Replica), uint64(m.Node), m.Learner}
}

// Disk is the state of a node's disk.
type Disk struct {
	State        string `json:"state"`      // ok, slow, full, or full and slow
	FreeBytes    int64  `json:"freeBytes"`  // as last measured
	TotalBytes   int64  `json:"totalBytes"` // of the file system; 0 means that all sizes are unknown
	ReserveBytes int64  `json:"reserveBytes"`
}

// DiskOf converts a disk's status to its API form.
func DiskOf(s raftstore.DiskStatus) Disk {
	return Disk{
		State: s.State.String(), FreeBytes: s.Space.Free, TotalBytes: s.Space.Total, ReserveBytes: s.Reserve,
	}
}

// problem returns what is wrong with the disk and what to do, or "".
func (d *Disk) problem() (what, remedy string) {
	slow, full := raftstore.DiskSlow, raftstore.DiskNoSpace
	switch {
	case d == nil, d.State == raftstore.DiskState(0).String():
		return "", ""
	case d.State == slow.String():
		return "its disk is slow, so other nodes lead where they can", "check the disk and its load"
	case d.State == full.String(), d.State == (slow | full).String():
		return fmt.Sprintf("its disk is %s: %d of %d bytes are free, %d are kept from messages", d.State, d.FreeBytes,
			d.TotalBytes, d.ReserveBytes), "free some space; it goes on by itself"
	}
	return "its disk is " + d.State, "look at that node"
}

// Trouble returns what is wrong with the node's disk and what to do. It returns "" if the node did not answer.
func (m *Member) Trouble() (what, remedy string) {
	if m.Live == nil || !m.Live.Reached {
		return "", ""
	}
	return m.Live.Disk.problem()
}
