// Package protocol tests the client protocol of real nodes: producers, bodies, compression, forwarding, and lost
// connections.
package protocol
