package gateway

import (
	"time"

	"weida/broker/client"
)

// The functions of this file are for the tests in broker/tests/http.

// SweepAll closes what is unused now, and returns how many connections and idle producers are left.
func SweepAll(g *Gateway) (connections, producers int) {
	g.sweep(time.Now().Add(time.Hour))
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.byCaller) + g.count, len(g.producers) + len(g.shares) + g.idle.Len() + g.idleBytes
}

// IdleProducers returns how many producers are kept.
func IdleProducers(g *Gateway) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.idle.Len()
}

// NewestProducer returns the idle producer that was used last.
func NewestProducer(g *Gateway) *client.Producer {
	g.mu.Lock()
	defer g.mu.Unlock()
	return producerOf(g.idle.Back()).Producer
}

// Sharing returns how many requests have joined a share that is not retired.
func Sharing(g *Gateway) (requests int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.shares {
		requests += s.users
	}
	return requests
}
