package raftstore

import (
	"fmt"
	"io"

	"weida/raftstore/internal/base"
)

type (
	// NodeID identifies a node in its cluster. It is never reused, and 0 means no node.
	NodeID = base.NodeID
	// ReplicaID is a replica's Raft ID. It is never reused, and 0 means no replica.
	ReplicaID = base.ReplicaID
	// Member is one replica of a group: its ID, its node, and whether it is a learner.
	Member = base.Member
	// Frame is one message for one group.
	Frame = base.Frame
	// Transport carries messages between hosts. It may lose or duplicate a message, but never alters one.
	Transport = base.Transport
	// Stream is one outgoing transfer of a large body or a snapshot.
	Stream = base.Stream
)

const (
	// MaxVoters is the largest number of voters in one group.
	MaxVoters = base.MaxVoters
	// PayloadFrameMax is the size limit of a frame of Transport.Payload, in bytes.
	PayloadFrameMax = base.PayloadFrameMax
	// StreamHeadMax is the size limit of the head of a Stream, in bytes.
	StreamHeadMax = base.StreamHeadMax
)

// Receiver is what a transport hands to: a *Host. Any goroutine. Only Stream blocks.
type Receiver interface {
	// ReceiveRaft takes frames of one exchange. The data is the receiver's from then on. What is returned goes back to
	// the sender's ReceiveRefusals: a message for a group that is not here is answered, not dropped in silence.
	ReceiveRaft(from NodeID, frames []Frame) []Refusal
	// ReceiveRefusals takes the answer to an exchange.
	ReceiveRefusals(from NodeID, list []Refusal)
	// ReceiveBeat takes one frame of heartbeats; data is valid during the call.
	ReceiveBeat(from NodeID, data []byte)
	// ReceivePayload takes frames of the payload connection. The data is the receiver's from then on.
	ReceivePayload(from NodeID, frames []Frame)
	// ReceiveStream takes one long transfer on the caller's goroutine: it reads r to its end, and returns nil when what
	// came is stored. r fails when the sender cancels or is gone.
	ReceiveStream(from NodeID, head []byte, r io.Reader) error
	// PeerUp says that a node can be reached, in the given incarnation. A higher incarnation of a node that was up means
	// that it went down in between.
	PeerUp(node NodeID, incarnation uint64)
	// PeerDown says that a node cannot be reached.
	PeerDown(node NodeID)
}

// Refusal answers a message for a group that is not served here.
type Refusal struct {
	Group GroupID
	Why   RefusalKind
}

// RefusalKind says why a group is not here.
type RefusalKind uint8

// Why a group is not here: never made or not yet, or taken down for good.
const (
	UnknownGroup RefusalKind = iota + 1
	RetiredGroup
)

func (k RefusalKind) String() string {
	switch k {
	case UnknownGroup:
		return "unknown group"
	case RetiredGroup:
		return "retired group"
	}
	return fmt.Sprintf("refusal %d", uint8(k))
}

// ReplicaOptions says how a replica of a group is opened.
type ReplicaOptions struct {
	// Self is this replica's id.
	Self ReplicaID
	// Genesis makes the replica if this node does not have it; nil refuses with ErrNoSuchGroup. It has to be the same
	// on all members of the beginning.
	Genesis *Genesis
	// Prompt has a leader tell its followers at once when everything is committed, not with the next append or heartbeat:
	// for a group whose followers act on what they apply.
	Prompt bool
	// Stored, if not nil, is called on the caller's goroutine when the log is durably there, made or found, and before
	// the replica takes part in anything. Its error is that of the opening; the log stays.
	Stored func() error
}

// Genesis is the beginning of a replicated group: an empty machine, a configuration, and the place behind which the
// log begins. A replica that joins later begins with no Members, and gets all of it from the leader as a snapshot.
// Where the log was an owner's, Members has to be this replica alone: the group goes on behind what the owner wrote,
// and Term and Index are the log's own.
type Genesis struct {
	Term    Term  // at least 1
	Index   Index // at least 1
	Members []Member
}
