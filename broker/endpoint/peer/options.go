package peer

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"weida/broker/endpoint"
	"weida/raftstore"
)

// The defaults of Options, and the fixed limits of a link.
const (
	// PendingBytesDefault is the default of Options.PendingBytes.
	PendingBytesDefault = 8 << 20
	// PayloadBytesDefault is the default of Options.PayloadBytes.
	PayloadBytesDefault = 4 << 20
	// GapWaitDefault is the default of Options.GapWait: one heartbeat interval.
	GapWaitDefault = 200 * time.Millisecond

	// RaftFrameMax is the size limit of a frame of Links.Raft, in bytes.
	RaftFrameMax = 4 << 20
	// BeatMax is the size limit of a heartbeat frame, in bytes.
	BeatMax = 1 << 20
	// StreamsMax limits the concurrent transfers to one node. Further transfers wait.
	StreamsMax = 32
)

// Node describes a member of the cluster.
type Node struct {
	ID          raftstore.NodeID     // required
	Fingerprint endpoint.Fingerprint // required
	// Addresses are host:port; they are tried in turn.
	Addresses []string
	// Disk is the ID of the member's data directory. Zero accepts the first one that connects.
	Disk [16]byte
	// Incarnation is the registered incarnation; lower ones are refused. Zero accepts any.
	Incarnation uint64
	// Nonce is the nonce registered with Incarnation. Zero accepts any.
	Nonce [16]byte
}

// Options holds this node's identity, the limits of its links, and its callbacks.
type Options struct {
	// Cluster is the cluster's id; required.
	Cluster [16]byte
	// Node is this node's ID; required.
	Node raftstore.NodeID
	// Fingerprint is that of the listener's identity; required.
	Fingerprint endpoint.Fingerprint
	// Disk is the id of the data directory; required.
	Disk [16]byte
	// Incarnation rises at every start of the node; required.
	Incarnation uint64
	// Nonce is random for each incarnation; required.
	Nonce [16]byte
	// Follows reports whether the given incarnation of this disk is this process or one of its predecessors. nil compares
	// the numbers and, if they are equal, the nonces.
	Follows func(incarnation uint64, nonce [16]byte) bool
	// FencedKeys and FencedDisks are the nodes and the data directories that a recovery has excluded. They are refused
	// like any stranger, but are told why. A key that is a member's again is not fenced.
	FencedKeys  []endpoint.Fingerprint
	FencedDisks [][16]byte
	// FencedBelow is above the ID of every excluded node. A node that has a fenced key and no lower ID was added again.
	FencedBelow raftstore.NodeID
	// Replaces reports whether this cluster was restored in place of the one with an id. A node of that one is told that
	// it is out of the cluster. The function may be nil, and must not block.
	Replaces func(cluster [16]byte) bool
	// Version is the highest cluster version that this node supports, at most 255; 1 if zero.
	Version uint32
	// Holds says that this node's operator keeps the cluster at the version of the previous release.
	Holds bool
	// RequiredVersion returns the cluster version that another node must support to be linked; nil links all. It must not
	// block.
	RequiredVersion func() uint32
	// Tunnels reports whether all nodes know tunnels; nil opens none. It must not block.
	Tunnels func() bool

	// RaftStreams limits the exchanges in flight to and from each node (raft_streams_max); 1024 if zero.
	RaftStreams int
	// PendingBytes limits the queued Raft frames for one node; 8 MiB if zero.
	PendingBytes int
	// PayloadBytes limits the queued payload frames of one shard for one node; 4 MiB if zero.
	PayloadBytes int
	// GapWait is how long a frame waits for an earlier one of its group; 200 ms if zero.
	GapWait time.Duration
	// Clock times gaps and backoff; nil uses the system clock.
	Clock Clock
	// Rand returns numbers in [0, 1) for jitter, and must be safe for concurrent use; nil uses math/rand.
	Rand func() float64
	// Serve handles the calls of other nodes, each on its own goroutine. The text of its error is sent to the caller. ctx
	// ends with the link. nil refuses all calls.
	Serve func(ctx context.Context, from raftstore.NodeID, request []byte) ([]byte, error)
	// Event receives events for the operator; nil drops them. It must not block or call the Links.
	Event func(Event)

	hooks hooks
}

// hooks let tests pause the receiving side and lower a limit.
type hooks struct {
	// exchange is called before an exchange is read, with its ordinal on the connection.
	exchange func(nth int)
	// shardStream is called before a shard stream is read, with its ordinal on the connection.
	shardStream func(nth int)
	// lacks holds the features that the hello leaves out, like that of an earlier release.
	lacks features
	// parsed is called after an exchange is read, before its frames are delivered.
	parsed func()
	// groups replaces groupsMax, unless zero.
	groups int
	// firstAnswersWait replaces the constant, unless zero.
	firstAnswersWait time.Duration
}

// Clock is a source of time and timers.
type Clock interface {
	Now() time.Time
	// AfterFunc calls f on another goroutine after d, unless stop is called first.
	AfterFunc(d time.Duration, f func()) (stop func() bool)
}

type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) AfterFunc(d time.Duration, f func()) func() bool {
	return time.AfterFunc(d, f).Stop
}

func (o Options) withDefaults() Options {
	if o.Node == 0 || o.Incarnation == 0 {
		panic("bug: peer: Options without Node or Incarnation")
	}
	setDefault(&o.RaftStreams, endpoint.RaftStreamsDefault)
	setDefault(&o.PendingBytes, PendingBytesDefault)
	setDefault(&o.PayloadBytes, PayloadBytesDefault)
	setDefault(&o.GapWait, GapWaitDefault)
	o.PayloadBytes = max(o.PayloadBytes, raftstore.MediumFrameMax+payloadHead)
	if o.Clock == nil {
		o.Clock = systemClock{}
	}
	if o.Rand == nil {
		o.Rand = rand.Float64
	}
	if o.Event == nil {
		o.Event = func(Event) {}
	}
	if o.RequiredVersion == nil {
		o.RequiredVersion = func() uint32 { return 1 }
	}
	if o.Tunnels == nil {
		o.Tunnels = func() bool { return false }
	}
	if o.Follows == nil {
		own, drawn := o.Incarnation, o.Nonce
		o.Follows = func(n uint64, nonce [16]byte) bool { return n < own || n == own && nonce == drawn }
	}
	return o
}

func setDefault[T int | time.Duration](v *T, def T) {
	if *v < 0 {
		panic("bug: peer: negative option")
	}
	*v = cmp.Or(*v, def)
}

// Event is a change of a link that an operator should know of.
type Event struct {
	Kind EventKind
	Node raftstore.NodeID // 0 if it is not known
	Err  error            // the cause; nil for Up
	Via  raftstore.NodeID // the node that passes on a link that is Up; 0 for a direct one
}

// EventKind says what happened.
type EventKind uint8

// The kinds of events.
const (
	Up          EventKind = iota + 1 // both connections are up
	Down                             // one of them ended
	Refused                          // one side refused the other: *RefusedError
	Unreachable                      // dialling failed; reported once per distinct error
	Displaced                        // this process runs on a copy and must stop: *DisplacedError
)

func (k EventKind) String() string {
	switch k {
	case Up:
		return "up"
	case Down:
		return "down"
	case Refused:
		return "refused"
	case Unreachable:
		return "unreachable"
	case Displaced:
		return "displaced"
	}
	return "unknown"
}
