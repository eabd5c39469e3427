package broker

import "weida/broker/engine"

// ReplicaOf returns a node's replica of a queue, or nil.
func ReplicaOf(n *Node, name string) *engine.Queue { return n.lookup(name) }
