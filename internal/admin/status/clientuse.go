package status

import "weida/broker/control"

// ClientUse is what a client with limits uses of one node. The totals count from the node's start.
type ClientUse struct {
	Client string               `json:"client"`
	Node   string               `json:"node"`
	Limits control.ClientLimits `json:"limits"`

	Connections uint64 `json:"connections"`
	Consumers   uint64 `json:"consumers"`
	// MessagesPerSecond and BytesPerSecond are the averages of the last five seconds.
	MessagesPerSecond uint64 `json:"messagesPerSecond"`
	BytesPerSecond    uint64 `json:"bytesPerSecond"`

	Messages           uint64  `json:"messages"`
	Bytes              uint64  `json:"bytes"`
	SlowedSeconds      float64 `json:"slowedSeconds"` // the time in which a publish was waiting
	RefusedConnections uint64  `json:"refusedConnections"`
	RefusedConsumers   uint64  `json:"refusedConsumers"`
	RefusedPublishes   uint64  `json:"refusedPublishes"` // HTTP requests that would have waited too long
}

// ClientUseList is the response of GET /v1/client-limits.
type ClientUseList struct {
	// Items are in order of client and node. A client has none for a node that it has not used.
	Items []ClientUse `json:"items"`
	// Silent names the nodes that did not answer.
	Silent []string `json:"silent"`
}
