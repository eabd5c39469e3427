package status

// Activity is the response of GET /v1/activity: the recent load of a cluster or of one queue.
type Activity struct {
	Points []ActivityPoint `json:"points"` // the oldest first
	// Incomplete names the nodes that do not answer, or that started later than others. The times at which they led
	// a queue have no points.
	Incomplete []string `json:"incomplete"`
}

// ActivityPoint is the load at the end of an interval of some seconds, and the rates within it.
type ActivityPoint struct {
	At         int64   `json:"at"` // milliseconds since 1970
	AgeSeconds float64 `json:"ageSeconds"`
	Depth      uint64  `json:"depth"`
	Unsettled  uint64  `json:"unsettled"`
	Rates      Rates   `json:"rates"`
	// Latency has the publishes of the interval by their level of evidence. Only the whole cluster has it.
	Latency map[string]Histogram `json:"latency,omitempty"`
	// Counted is the number of queues that the nodes have sampled, and Serving the number that should have had a leader.
	Counted uint64 `json:"counted,omitempty"`
	Serving uint64 `json:"serving,omitempty"`
}

// ActivityQuery selects the queues whose loads an Activity adds up.
type ActivityQuery struct {
	All    bool     `json:"all,omitempty"`
	Queues []uint64 `json:"queues,omitempty"` // uids
}

// Process is what a node's process uses of its machine.
type Process struct {
	UptimeSeconds   float64 `json:"uptimeSeconds"`
	ResidentBytes   int     `json:"residentBytes"`
	Descriptors     int     `json:"descriptors"`
	DescriptorLimit int     `json:"descriptorLimit"`

	ID         int    `json:"id,omitempty"`
	Processors int    `json:"processors,omitempty"`
	Goroutines int    `json:"goroutines,omitempty"`
	Runnable   uint64 `json:"runnable,omitempty"` // goroutines that wait for a processor
	// Sockets counts the descriptors that are sockets, including those that listen. Only the facts about the control
	// group have it.
	Sockets int `json:"sockets,omitempty"`
}
