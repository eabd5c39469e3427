package amqp

import "sync/atomic"

// counters count events since the node started.
type counters struct {
	opened        atomic.Uint64 // connections that logged in
	refused       atomic.Uint64 // connections that the server closed before they were open
	failed        atomic.Uint64 // open connections that the server closed for an error or missed heartbeats
	channelErrors atomic.Uint64 // channels that the server closed
	// unconfirmedRefused counts the publishes without confirms that failed, so that their publisher got no nack.
	unconfirmedRefused atomic.Uint64
	// unroutableDropped counts the publishes that reached no queue, and were neither returned nor refused.
	unroutableDropped atomic.Uint64
	// exclusiveDiscarded counts the messages of exclusive queues that were deleted while this node was cut off.
	exclusiveDiscarded atomic.Uint64
}
