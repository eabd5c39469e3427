package status

// Counters of a node. Durations are in seconds.
type Counters struct {
	Connections      int               `json:"connections"`
	ConnectionsTotal uint64            `json:"connectionsTotal"`
	Refusals         map[string]uint64 `json:"refusals"`  // by name of the code
	Published        map[string]uint64 `json:"published"` // by level of evidence: messages answered
	Indeterminate    uint64            `json:"indeterminate"`
	Delivered        uint64            `json:"delivered"`
	Settled          uint64            `json:"settled"`
	BodyBytes        uint64            `json:"bodyBytes"`            // in flight, of large bodies
	LogDropped       uint64            `json:"logDropped"`           // log lines that the log's reader did not take
	UDPDropped       uint64            `json:"udpDropped,omitempty"` // drops of received packets by the kernel

	// Routed counts the messages that this node has routed through exchanges, by outcome.
	Routed map[string]uint64 `json:"routed,omitempty"`
	// RoutedStopped counts the messages that only stopped bindings would have led to a queue.
	RoutedStopped uint64 `json:"routedStopped,omitempty"`
	// RoutedOutdated counts the messages that were refused because they reached no queue by bindings that may be old.
	RoutedOutdated uint64 `json:"routedOutdated,omitempty"`

	// Latency is the time from a message's proposal on the queue's leader to its evidence of storage, by level.
	Latency map[string]Histogram `json:"latency,omitempty"`

	FlushRounds  uint64    `json:"flushRounds"`
	DirectWrites uint64    `json:"directWrites,omitempty"`
	FlushFiles   uint64    `json:"flushFiles"` // files made durable in these rounds
	FlushErrors  uint64    `json:"flushErrors"`
	FlushSeconds Histogram `json:"flushSeconds"`

	Redo RedoCounters `json:"redo,omitzero"`

	Disk  Disk          `json:"disk"`
	Scrub ScrubCounters `json:"scrub"`

	Memory Memory `json:"memory,omitzero"`
	Slow   string `json:"slow,omitempty"` // as in Facts

	ClockOffsetMS int64 `json:"clockOffsetMs,omitempty"` // as in Facts

	Consensus ConsensusSettings `json:"consensus"`

	Kafka KafkaCounters `json:"kafka,omitzero"`
	AMQP  AMQPCounters  `json:"amqp,omitzero"`

	Certificate CertificateState `json:"certificate,omitzero"` // of the https port

	Damaged    map[string]uint64 `json:"damaged"`    // damaged replicas found on this node, by reason
	SetAside   uint64            `json:"setAside"`   // replicas whose files were set aside
	LyingAside int               `json:"lyingAside"` // directories of given-up replicas that are still kept

	Recovering   int   `json:"recovering,omitempty"`   // replicas on this node that are recovering
	LastDataLoss int64 `json:"lastDataLoss,omitempty"` // Unix time of the latest unacknowledged data-loss event

	Links []LinkCounters `json:"links,omitempty"` // with the other nodes, in the order of their numbers

	QuotaRefusals map[string]uint64 `json:"quotaRefusals,omitempty"` // messages, by the name of the quota
	QuotaHeld     int               `json:"quotaHeld,omitzero"`      // AMQP connections that wait for room in a quota

	// Issuers has an element without a name for the tokens that name no Issuer.
	Issuers []IssuerCounters `json:"issuers,omitempty"`
}

// ConsensusSettings are the Raft settings of all groups on a node.
type ConsensusSettings struct {
	Election  float64 `json:"election"`  // election timeout in seconds
	Heartbeat float64 `json:"heartbeat"` // longest heartbeat interval in seconds
	Streams   int     `json:"streams"`   // limit of exchanges in flight to one peer
}

// RedoCounters describe a node's redo file.
type RedoCounters struct {
	Rounds    uint64  `json:"rounds"`    // FlushRounds has them too
	Bytes     int64   `json:"bytes"`     // its size; 0 without a working one
	UsedBytes int64   `json:"usedBytes"` // from its oldest needed record to its newest
	Age       float64 `json:"age"`       // of that oldest record
}

// ScrubCounters count the node's search for damage on its disk.
type ScrubCounters struct {
	Bytes   uint64  `json:"bytes"`   // checked
	Passes  uint64  `json:"passes"`  // complete passes
	PassAge float64 `json:"passAge"` // seconds since the end of the last one; -1 if none ended
	Found   uint64  `json:"found"`   // bodies, entries and files
	Mended  uint64  `json:"mended"`
	Open    int     `json:"open"` // found and not repaired
}

// LinkCounters are the counters of the link to one peer.
type LinkCounters struct {
	Peer         uint64            `json:"peer"` // its number
	Up           bool              `json:"up"`
	RoundTrip    float64           `json:"roundTrip"` // seconds; 0 while it is down
	RaftBytes    uint64            `json:"raftBytes"` // sent and received
	PayloadBytes uint64            `json:"payloadBytes"`
	Sent         uint64            `json:"sent"` // exchanges
	Received     uint64            `json:"received"`
	UnderWay     int               `json:"underWay"`  // exchanges without an answer
	Saturated    uint64            `json:"saturated"` // sends that hit the limit of exchanges in flight
	Gaps         uint64            `json:"gaps"`      // frames that counted as lost
	Dropped      map[string]uint64 `json:"dropped"`   // frames, by reason
	Dials        uint64            `json:"dials"`     // attempts to make the connections
}

// KafkaCounters count the use of a node's Kafka listener.
type KafkaCounters struct {
	Connections      int    `json:"connections"`
	ConnectionsTotal uint64 `json:"connectionsTotal"`
	Answered         uint64 `json:"answered"` // requests
	Refused          uint64 `json:"refused"`  // requests whose connection ended without an answer
}

// Histogram holds ascending upper bounds and the cumulative count at each. Count is the total.
type Histogram struct {
	Bounds []float64 `json:"bounds"` // seconds
	Counts []uint64  `json:"counts"` // cumulative, as long as Bounds
	Count  uint64    `json:"count"`
	Sum    float64   `json:"sum"` // seconds
}

// LatencyList is the answer of GET /v1/latency.
type LatencyList struct {
	Nodes []NodeLatency `json:"nodes"`
}

// NodeLatency is how long publishes to the queues that one node leads have taken since it started.
type NodeLatency struct {
	Node   string               `json:"node"`
	Why    string               `json:"why"`    // why there are no histograms, or ""
	Levels map[string]Histogram `json:"levels"` // by level of evidence
}
