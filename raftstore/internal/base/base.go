// Package base owns what raftstore shares with its internal packages: the identifiers of nodes and replicas, the
// Transport interface, and the worker pool. raftstore exports the types as aliases.
package base

import (
	"context"
	"io"

	"weida/segment"
)

// NodeID identifies a node in its cluster. It is an index of the control log and is never reused. The founding nodes
// are 1, 2, … in the order of their key fingerprints. 0 means no node.
type NodeID uint64

// ReplicaID is a replica's Raft ID. It is an index of the control log and is never reused, so a node that returns with
// another disk has another replica. 0 means no replica.
type ReplicaID uint64

// MaxVoters is the largest number of voters in one group.
const MaxVoters = 7

// Member is one replica of a group, either a voter or a learner.
type Member struct {
	Replica ReplicaID
	Node    NodeID
	Learner bool
}

// Frame is one message for one group. Data is opaque to the transport.
type Frame struct {
	Group segment.GroupID
	Data  []byte
}

// Transport carries messages between hosts. It may lose or duplicate a message. It never alters one, and never delivers
// one from an earlier incarnation of either side.
//
// Raft, Beat and Payload are called on shards. They must not block, and the caller may reuse the data when they
// return. Messages for a node that is unreachable, or whose buffer is full, are dropped.
type Transport interface {
	// Raft sends one exchange on the Raft connection: the messages of one shard and round for one node. The frames of
	// one group stay in order as long as none is lost.
	Raft(to NodeID, shard int, frames []Frame)
	// Beat sends the heartbeats of all groups for one node, as one frame per tick on a stream of its own. A newer frame
	// replaces any that are still queued.
	Beat(to NodeID, data []byte)
	// Payload sends inline bodies, requests for bodies and their responses on the payload connection, in order per
	// shard. A frame has at most PayloadFrameMax bytes of data, or MediumFrameMax if it carries a medium body.
	Payload(to NodeID, shard int, frames []Frame)
	// PayloadBacklog returns the bytes that Payload has queued and not yet sent. With it, a host keeps the frames that
	// wait for one node and shard below 4 MiB. It is called on shards and must not block.
	PayloadBacklog(to NodeID, shard int) int
	// Stream opens a stream on the payload connection for a large body or a snapshot. The peer's ReceiveStream gets head
	// and then the bytes written. Stream may block until ctx ends and is never called on a shard.
	Stream(ctx context.Context, to NodeID, head []byte) (Stream, error)
}

// Stream is one outgoing transfer. Only Cancel may be called concurrently with the other methods.
type Stream interface {
	io.Writer
	// Close completes the transfer. It returns nil once the receiver has acknowledged all of it.
	Close() error
	// Cancel aborts the transfer, and the receiver reads an error. It may be called at any time and more than once.
	Cancel()
}

const (
	// PayloadFrameMax is the size limit of a frame of Transport.Payload, in bytes. It fits one inline body.
	PayloadFrameMax = 128 << 10
	// MediumFrameMax is the same limit for the frame of a medium body.
	MediumFrameMax = segment.MediumMax + 1<<10
	// StreamHeadMax is the size limit of the head of a Stream, in bytes.
	StreamHeadMax = 1 << 10
)

// DiskState is a bit set of the ways in which a node's disk is degraded. Zero is healthy, and a greater value is worse.
type DiskState uint8

const (
	// DiskSlow means that flushes have taken more than two thirds of an election timeout for some time.
	DiskSlow DiskState = 1 << iota
	// DiskNoSpace means that messages are refused. Any remaining space is reserved for settles, for other commands and
	// for work that frees space.
	DiskNoSpace
	// NodeStopping means that the node is about to stop. Like a degraded disk, it makes the node a worse leader than
	// any other. A node that does not know the bit ignores it.
	NodeStopping
	// NodeOpening means that the node has groups left to open after its start. It is sent with the other bits, but says
	// nothing of the disk.
	NodeOpening
	// NodeAlive means that all shards of the node make progress. It says nothing of the disk either.
	NodeAlive

	// DiskStates is the mask of the bits that make a node a worse leader.
	DiskStates = DiskSlow | DiskNoSpace | NodeStopping
)

func (d DiskState) String() string {
	switch slow, full := d&DiskSlow != 0, d&DiskNoSpace != 0; {
	case slow && full:
		return "full and slow"
	case full:
		return "full"
	case slow:
		return "slow"
	}
	return "ok"
}
