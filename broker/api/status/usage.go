package status

// UsageList is the response of GET /v1/usage.
type UsageList struct {
	Nodes []NodeUsage `json:"nodes"`
}

// NodeUsage has the usage of one node.
type NodeUsage struct {
	Node  string `json:"node"`
	Usage *Usage `json:"usage"` // nil if the node does not answer
}

// Usage counts how busy the parts of a node have been since its start. Times are in seconds.
type Usage struct {
	CPU CPUUsage `json:"cpu"`
	// ShardSeconds is the time that each shard has spent in rounds. A shard is a goroutine that runs some of the queues.
	ShardSeconds []float64 `json:"shardSeconds"`
	FlushRounds  uint64    `json:"flushRounds"`
	FlushSeconds float64   `json:"flushSeconds"`
	// Commits counts the messages that have got evidence of storage here. CommitSeconds adds up their waits for it.
	Commits       uint64  `json:"commits"`
	CommitSeconds float64 `json:"commitSeconds"`
	// RateLimitSeconds is the time in which publishes have waited for the rates of their clients.
	RateLimitSeconds float64 `json:"rateLimitSeconds"`

	// The other fields describe the present.
	PeerRoundTrip   float64 `json:"peerRoundTrip"`   // the shortest of the links to other nodes
	ClientRoundTrip float64 `json:"clientRoundTrip"` // of the client connection that has sent the most bytes
	Slow            string  `json:"slow,omitempty"`  // as in Facts
	DiskFreeBytes   int64   `json:"diskFreeBytes"`
}

// CPUUsage counts the processor time of a process, and of the cores on which it may run.
type CPUUsage struct {
	Seconds float64 `json:"seconds"` // the time of the reading, on a monotonic clock
	Machine string  `json:"machine"` // is the same for processes under one kernel
	Cores   int     `json:"cores"`

	ProcessSeconds float64 `json:"processSeconds"`
	IdleSeconds    float64 `json:"idleSeconds"` // of those cores together
	// Periods counts the periods of a CPU quota in which the process has run. In ThrottledPeriods it has used it up.
	Periods          int64 `json:"periods"`
	ThrottledPeriods int64 `json:"throttledPeriods"`
}
