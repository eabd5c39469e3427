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
	// Member is one replica of a group. It is a struct with these fields:
	//
	//	Replica ReplicaID
	//	Node    NodeID
	//	Learner bool // it gets the log, and does not vote
	Member = base.Member
	// Frame is one message for one group. It is a struct with these fields:
	//
	//	Group GroupID
	//	Data  []byte
	Frame = base.Frame
	// Transport carries messages between hosts. It may lose or duplicate a message, but never alters one, and never
	// delivers one from an earlier incarnation of either side. It is an interface with these methods. Those that send
	// lead to a method of the other host's Receiver:
	//
	//	Raft(to NodeID, shard int, frames []Frame)                          // ReceiveRaft
	//	Beat(to NodeID, data []byte)                                        // ReceiveBeat
	//	Payload(to NodeID, shard int, frames []Frame)                       // ReceivePayload
	//	Stream(ctx context.Context, to NodeID, head []byte) (Stream, error) // ReceiveStream
	//	PayloadBacklog(to NodeID, shard int) int                            // the bytes that wait to be sent
	//
	// Only Stream may block. The others drop what they cannot send, and their caller may reuse the data afterwards. Raft
	// keeps the frames of one group in order, and Payload those of one shard. A newer Beat replaces queued ones.
	Transport = base.Transport
	// Stream is one outgoing transfer of a large body or a snapshot. It is an interface with these methods:
	//
	//	Write(p []byte) (int, error)
	//	Close() error // returns nil once the receiver has acknowledged all of it
	//	Cancel()      // the receiver reads an error; it may be called at any time, and more than once
	Stream = base.Stream
)

const (
	// MaxVoters is the largest number of voters in one group.
	MaxVoters = base.MaxVoters
	// PayloadFrameMax is the size limit of a frame of Transport.Payload, in bytes.
	PayloadFrameMax = base.PayloadFrameMax
	// MediumFrameMax is the same limit for the frame of a medium body.
	MediumFrameMax = base.MediumFrameMax
	// StreamHeadMax is the size limit of the head of a Stream, in bytes.
	StreamHeadMax = base.StreamHeadMax
)

// Receiver is the interface to which a transport delivers; *Host implements it. It is safe for concurrent use. Only
// ReceiveStream blocks.
type Receiver interface {
	// ReceiveRaft takes the frames of one exchange, and owns their data afterwards. It returns a refusal for each frame
	// whose group is not on this node. The transport passes those to the sender's ReceiveRefusals.
	ReceiveRaft(from NodeID, frames []Frame) []Refusal
	// ReceiveRefusals takes the response to an exchange.
	ReceiveRefusals(from NodeID, list []Refusal)
	// ReceiveBeat takes one heartbeat frame. data is valid only during the call.
	ReceiveBeat(from NodeID, data []byte)
	// ReceivePayload takes frames of the payload connection, and owns their data afterwards.
	ReceivePayload(from NodeID, frames []Frame)
	// ReceiveStream reads one transfer to its end on the caller's goroutine. It returns nil if the content is written. r
	// must fail if the sender cancels or disconnects.
	ReceiveStream(from NodeID, head []byte, r io.Reader) error
	// PeerUp reports that a node is reachable, in the given incarnation. A new incarnation of a node that is already up
	// implies that the node restarted.
	PeerUp(node NodeID, incarnation uint64)
	// PeerDown reports that a node is unreachable.
	PeerDown(node NodeID)
}

// NewPayloadBuffer returns n bytes with any content, for the data of one frame of Host.ReceivePooledPayload. The
// host reuses such a buffer once its body is written.
func NewPayloadBuffer(n int) []byte { return base.NewBuffer(n) }

// Refusal is the response to a message for a group that is not on the receiving node.
type Refusal struct {
	Group GroupID
	Why   RefusalKind
}

// RefusalKind says why a group is not on a node.
type RefusalKind uint8

// An unknown group has not been created on the node, or not yet. A retired group has been deleted.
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
