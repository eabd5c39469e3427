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

// ClientGauge is the use against one limit.
type ClientGauge struct {
	Field      string // of spec.limits
	Use, Limit uint64
	IsSize     bool
}

// Gauges returns the use against each limit, in the order of their fields.
func (u *ClientUse) Gauges() []ClientGauge {
	return []ClientGauge{
		{"connections", u.Connections, u.Limits.Connections, false},
		{"consumers", u.Consumers, u.Limits.Consumers, false},
		{"messagesPerSecond", u.MessagesPerSecond, u.Limits.MessagesPerSecond, false},
		{"bytesPerSecond", u.BytesPerSecond, u.Limits.BytesPerSecond, true},
	}
}

// ClientUseList is the response of GET /v1/client-limits.
type ClientUseList struct {
	// Items are in order of client and node. A client that has used no node has one item without a node.
	Items []ClientUse `json:"items"`
	// Silent names the nodes that did not answer.
	Silent []string `json:"silent"`
}
