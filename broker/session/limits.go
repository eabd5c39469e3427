package session

import (
	"time"

	"weida/broker/queue"
)

// Limits on clients. broker.Limits documents the exported ones.
const (
	// ConnectionsMax limits the connections of a node, and KeyConnectionsMax those of one key from all addresses.
	ConnectionsMax, KeyConnectionsMax = 1024, 256
	// A connection may have ChannelsMin channels, and up to ChannelsMax with its share of the node's ChannelBudget.
	ChannelsMin, ChannelsMax = 32, 1024
	// InFlightMessagesMax and InFlightBytesMax limit the unanswered messages of a producer's stream.
	InFlightMessagesMax, InFlightBytesMax = 1024, 16 << 20
	// ExchangeInFlightMax replaces InFlightMessagesMax for a stream to an exchange, whose queues answer independently.
	ExchangeInFlightMax = 4096
	// PeekMax limits the messages in one response to a peek.
	PeekMax = 1000
	// PeekBodiesMax limits the large bodies among them. A peek has no credit, so the client has to buffer them all.
	PeekBodiesMax = 8
	// settlesMax limits the unanswered settles of one consumer.
	settlesMax = 2 * queue.UnsettledMax
	// OutboxMax is how many bytes of responses may wait for a client before the node stops reading its stream.
	OutboxMax = 32 << 10
	// HopsMax is how many redirects a forwarding node follows for one stream.
	HopsMax = 2
	// ThrottleShare gives each key 1/ThrottleShare of a CPU for work that brings nobody a message.
	ThrottleShare = 4
	// BodyPace is how many bytes of a large body must arrive within each BodyStall.
	BodyPace, BodyStall = 30 << 10, 30 * time.Second
	// StreamPiece is the size in bytes of the buffer that copies one large body.
	StreamPiece = 64 << 10
	// ConnectionMediumMax limits the bytes of the medium bodies that one connection is receiving or delivering from
	// memory. Further ones get a file, or are delivered piece by piece.
	ConnectionMediumMax = 32 << 20

	// OpenTimeout is how long a new stream may take to send its first frame.
	OpenTimeout = 10 * time.Second
	// LeaderTimeout is how long a request waits for a leader to be known.
	LeaderTimeout = 5 * time.Second
	// StopTimeout is how long a stopping node waits for responses to be sent and read.
	StopTimeout = 5 * time.Second
	// revokeGrace is how long a stream that lost its permission has to answer what it has read.
	revokeGrace = 2 * time.Second
	// stopLinger is how long a stopping node waits for a client to disconnect once everything is answered.
	stopLinger = time.Second
	// queuedWait is how long a stopping node takes connections from a listener that is still open, to refuse them.
	queuedWait = 100 * time.Millisecond
	// lastAnswersWait is how long the stream of a producer without an id waits for answers after its leader has moved.
	lastAnswersWait = 500 * time.Millisecond
	// leavingCheck is how often a node that dials a leader for a client checks whether that leader is leaving.
	leavingCheck = 250 * time.Millisecond
	// ShortagePause is the time between two attempts at a call that found no free descriptor or memory.
	ShortagePause = 10 * time.Millisecond
	// repairRetry is the time between two attempts to deliver a message whose body is being repaired.
	repairRetry = 250 * time.Millisecond
	// repairPoll is the same while later messages wait for it.
	repairPoll = 20 * time.Millisecond
)
