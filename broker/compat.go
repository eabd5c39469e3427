package broker

import "weida/broker/internal/session"

// Router locates other nodes and their queues, from this node's copy of the registry.
type Router = session.Router

// NodeAddress is how clients reach a node.
type NodeAddress = session.NodeAddress
