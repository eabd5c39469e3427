package broker

import (
	"weida/broker/internal/cluster"
	"weida/broker/internal/session"
)

// Router locates other nodes and their queues, from this node's copy of the registry.
type Router = session.Router

// NodeAddress is how clients reach a node.
type NodeAddress = session.NodeAddress

// RemovedError says that the node was removed from its cluster. Its field Number is the node's number.
type RemovedError = cluster.RemovedError

// NoRoomError is the former name of NoSpaceError.
//
// Deprecated: use NoSpaceError.
type NoRoomError = NoSpaceError
