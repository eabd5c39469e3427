package access

import (
	"crypto/sha256"

	"weida/broker/endpoint"
)

// The identities of the nodes' own principals. They belong to no key, so only a node can act as them. They are the same
// in every cluster, so their producer ids survive a recovery.
var (
	// LoopbackKey sends and receives the messages of requests on the loopback admin port.
	LoopbackKey endpoint.Fingerprint = sha256.Sum256([]byte("weida loopback\n"))
	// MoverKey moves dead letters. It alone may use the producer ids of queue.MoverID.
	MoverKey endpoint.Fingerprint = sha256.Sum256([]byte("weida mover\n"))
	// ExchangeKey publishes the copies of routed messages. It alone may use the producer ids of copies.ProducerID.
	ExchangeKey endpoint.Fingerprint = sha256.Sum256([]byte("weida exchange\n"))
)
