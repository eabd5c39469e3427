package status

import (
	"fmt"

	"weida/raftstore"
)

// Facts are what one node knows of its groups at one moment.
type Facts struct {
	Node   uint64  `json:"node"` // its number; 0 if it is not known
	Name   string  `json:"name"`
	At     int64   `json:"at"`   // milliseconds since 1970, on that node's clock
	Why    string  `json:"why"`  // why the node did not answer, or ""
	Disk   *Disk   `json:"disk"` // nil: not known
	Groups []Group `json:"groups"`
	// Dormant has the dormant replicas that Groups leaves out, in parts that are shared and never change.
	Dormant [][]DormantReplica `json:"-"`
	// Pooled has the queues of the pools that the node leads. Facts about all groups have only those that need attention.
	Pooled []PooledQueue `json:"pooled,omitempty"`
	// FixedAt is At on the clock of the node's dormant replicas, which no step of a wall clock moves.
	FixedAt int64 `json:"fixedAt,omitempty"`
	// Exits are the peers that have exited on purpose, and have not returned.
	Exits []Exit `json:"exits,omitempty"`
	// Reached has the numbers of the nodes to which it has a link, and its own. It is left out without dormant replicas.
	Reached []uint64 `json:"reached,omitempty"`
	// Tunnels are its links that pass through another node.
	Tunnels []Tunnel `json:"tunnels,omitempty"`
	// Slow is how the node is much slower than its peers: pauses or packet_loss. It is "" if it is not.
	Slow string `json:"slow,omitempty"`
	// ClockOffsetMS is how far the node's wall clock is ahead of those of its peers. It is negative if it is behind.
	ClockOffsetMS int64 `json:"clockOffsetMs,omitempty"`
	// LastHeld says that a node which did not answer held the cluster version when the asking node last had a link to it.
	LastHeld bool `json:"lastHeld,omitempty"`
	// Kafka is nil unless the node has a Kafka listener.
	Kafka *KafkaListener `json:"kafka,omitempty"`
	// MaxClusterVersion is the highest cluster version that the node supports. A node of version 1 leaves it out.
	MaxClusterVersion uint32 `json:"maxClusterVersion,omitempty"`
	// HoldVersion is the cluster version at which the node's operator holds the cluster, or 0.
	HoldVersion uint32       `json:"holdVersion,omitempty"`
	Diverged    []Divergence `json:"diverged,omitempty"`
	Failures    []Failure    `json:"failures,omitempty"`
	// Latency is as in Counters. A node of a version below 5 leaves it out.
	Latency map[string]Histogram `json:"latency,omitempty"`
	// Connectors are those that the node runs.
	Connectors []ConnectorActivity `json:"connectors,omitempty"`
	// Certificate is left out by a node without an https port.
	Certificate CertificateState `json:"certificate,omitzero"`
	// Issuers are what the node knows of their keys.
	Issuers []IssuerKeys `json:"issuers,omitempty"`
	Memory  Memory       `json:"memory,omitzero"`
	// Unopened counts the logs that the node has yet to open after its start.
	Unopened int `json:"unopened,omitempty"`
	// Unchecked counts the dormant replicas whose logs it has not read since its start.
	Unchecked int        `json:"unchecked,omitempty"`
	Build     Version    `json:"build,omitzero"`
	Process   Process    `json:"process,omitzero"`
	Overruns  []Overrun  `json:"overruns,omitempty"`
	RouteGaps []RouteGap `json:"routeGaps,omitempty"`

	// Only the facts about one queue have Start, Opened and PutBack. Opened is as in NodeReplica. PutBack has the
	// numbers of the peers that have left because their data directories had gone back in time.
	Start   Start    `json:"start,omitzero"`
	Opened  uint64   `json:"opened,omitempty"`
	PutBack []uint64 `json:"putBack,omitempty"`
	// Only the facts about the control group have Usage.
	Usage *Usage `json:"usage,omitempty"`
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
	// Dormant says that the replica is closed until it is needed. The other fields are from when it was last open.
	Dormant bool `json:"dormant,omitempty"`
}

// GroupDamage is the damage found in a replica's files since the group was opened.
type GroupDamage struct {
	Found  uint64 `json:"found"`
	Mended uint64 `json:"mended"`
	Open   int    `json:"open"` // found and not repaired; never served
	// Why describes the first unrepaired damage. Stays is why the replica must be rebuilt. Either may be "".
	Why   string `json:"why"`
	Stays string `json:"stays"`
	// DeviceFailed says that the cause of Why is an I/O error. The data itself may be intact.
	DeviceFailed bool `json:"deviceFailed,omitempty"`
	// Offset is that of a damaged message that no replica has sent, and that another one cannot read either.
	Offset *uint64 `json:"offset,omitempty"`
	Queue  string  `json:"queue,omitempty"` // that has that message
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
	// InstallBodiesLeft counts the bodies that this replica still lacks of the snapshot that it is installing.
	InstallBodiesLeft uint64 `json:"installBodiesLeft,omitempty"`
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

// Disk is the state of a node's disk.
type Disk struct {
	State        string `json:"state"`      // ok, slow, full, or full and slow
	FreeBytes    int64  `json:"freeBytes"`  // as last measured
	TotalBytes   int64  `json:"totalBytes"` // of the file system; 0 means that all sizes are unknown
	ReserveBytes int64  `json:"reserveBytes"`
	// SaturatedFlushMS is the mean time of a flush round while the disk is the node's limit, and otherwise 0.
	SaturatedFlushMS int64 `json:"saturatedFlushMs,omitempty"`
	// SaturatedLogs is the mean number of logs in such a round.
	SaturatedLogs int `json:"saturatedLogs,omitempty"`
	// Redo is the state of the redo file: on or unavailable. It is "" on a node without the setting.
	Redo string `json:"redo,omitempty"`
}

// IsFull reports whether a disk has no room for messages.
func IsFull(d *Disk) bool {
	return d.State == raftstore.DiskNoSpace.String() || d.State == (raftstore.DiskSlow|raftstore.DiskNoSpace).String()
}

// problem returns what is wrong with the disk and what to do, or "".
func (d *Disk) problem() (what, remedy string) {
	switch {
	case d == nil, d.State == raftstore.DiskState(0).String():
		return "", ""
	case d.State == raftstore.DiskSlow.String():
		return "its disk is slow, so other nodes lead where they can", "check the disk and its load"
	case IsFull(d):
		return fmt.Sprintf("its disk is %s: %d of %d bytes are free, %d are kept from messages", d.State, d.FreeBytes,
			d.TotalBytes, d.ReserveBytes), "free some space; it goes on by itself"
	}
	return "its disk is " + d.State, "look at that node"
}

// Recovering describes a replica that may have lost entries which it had acknowledged. It neither votes nor counts
// until it has copied another log.
type Recovering struct {
	Source     uint64   `json:"source"`     // the node whose log it copies; 0 until one is chosen
	WaitingFor []uint64 `json:"waitingFor"` // the nodes of the voters that have not reported their logs
	SinceMS    int64    `json:"sinceMs"`    // how long it has been recovering
}

func (g *Group) leads() bool { return g.Role == RoleLeader || g.Role == RoleOwner }

func (g *Group) recovering() bool { return g.Replication != nil && g.Replication.Recovering != nil }

// Tail is the end of a replica's log.
type Tail struct {
	Term       uint64 `json:"term"`       // of the last written entry
	Messages   uint64 `json:"messages"`   // unsettled, as of the last applied entry
	NextOffset uint64 `json:"nextOffset"` // likewise
}

// TermStart is a queue's next offset before a replica applied its first entry of a term.
type TermStart struct {
	Term   uint64 `json:"term"`
	Offset uint64 `json:"offset"`
}

// Failure is a lasting error of one node in its work on a resource. It is reported live and is not in the registry.
type Failure struct {
	UID     uint64 `json:"uid"` // of the queue or connector; 1 is the control group
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// KafkaListener is where a node serves Kafka's admin clients.
type KafkaListener struct {
	Listen    string `json:"listen"`              // the bound TCP address
	Advertise string `json:"advertise,omitempty"` // from the node file
}
