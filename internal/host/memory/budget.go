package memory

const (
	// Default is the budget of a node that is given none, in bytes. A larger one raises no limit further.
	Default = 8 << 30
	// Min is the smallest budget that may be set, in bytes.
	Min = 128 << 20
)

// The parts of a budget, as its divisors. What they leave is for the queues' indexes, the connections themselves
// and the garbage that is not collected yet.
const (
	PoolDivisor           = 6   // each of the two pools
	OpenReplicasDivisor   = 4   // the open replicas, beyond which idle ones close at once
	StreamWindowsDivisor  = 8   // the windows of QUIC streams beyond their minimum
	KeptBodiesDivisor     = 16  // the forwarded bodies that a node keeps for its own replicas
	KeptCopiesDivisor     = 32  // the confirmed copies for exclusive queues whose nodes are down
	ChannelWindowsDivisor = 128 // the windows of channels beyond their minimum
	IdleProducersDivisor  = 128 // the buffers of the producers that wait for the next HTTP request
)

// runtimePercent is the share of the budget that Go's runtime may use. The rest is for the executable, and for what the
// kernel charges to a container: socket buffers, and pages that are not written yet.
const runtimePercent = 80

// RuntimeLimit returns the soft memory limit of Go's runtime for a budget.
func RuntimeLimit(budget int64) int64 { return budget / 100 * runtimePercent }

// Budget is the memory of one node. The zero value has the default parts, and pools without a limit.
type Budget struct {
	Bytes    int64
	Incoming *Pool // messages on their way to a queue
	Outgoing *Pool // messages on their way to a consumer
}

// NewBudget divides a number of bytes.
func NewBudget(bytes int64) Budget {
	b := Budget{Bytes: bytes}
	b.Incoming, b.Outgoing = NewPool(b.Part(PoolDivisor)), NewPool(b.Part(PoolDivisor))
	return b
}

// Part returns the bytes of the part with a divisor.
func (b Budget) Part(divisor int64) int64 {
	if b.Bytes == 0 {
		return Default / divisor
	}
	return min(b.Bytes, Default) / divisor
}
