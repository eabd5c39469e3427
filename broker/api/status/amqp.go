package status

import "fmt"

// AMQPPageMax limits a page of AMQP connections or consumers.
const AMQPPageMax = 1000

// AMQPConnection is a client's connection to a node's AMQP listener.
type AMQPConnection struct {
	Node        string `json:"node"`
	ID          uint64 `json:"id"`      // unique until the node restarts
	Client      string `json:"client"`  // or guest
	Token       string `json:"token"`   // its name
	From        string `json:"from"`    // the client's address
	Name        string `json:"name"`    // as the application calls the connection
	Product     string `json:"product"` // as the library calls itself
	VirtualHost string `json:"virtualHost"`
	TLS         bool   `json:"tls"`
	Heartbeat   int    `json:"heartbeat"` // seconds; 0 is none
	AgeSeconds  int64  `json:"ageSeconds"`
	Channels    int    `json:"channels"`
	Consumers   int    `json:"consumers"`
	Unacked     int    `json:"unacked"` // deliveries to its consumers
	// ChannelNumbers are in ascending order.
	ChannelNumbers []uint16 `json:"channelNumbers,omitempty"`
}

// Cursor returns a text that orders the connections of a cluster.
func (c AMQPConnection) Cursor() string { return fmt.Sprintf("%s\x00%020d", c.Node, c.ID) }

// Ref returns NODE/ID, which names one connection.
func (c AMQPConnection) Ref() string { return fmt.Sprintf("%s/%d", c.Node, c.ID) }

// IsNamed reports whether a text is the connection's Ref, its address or its name.
func (c AMQPConnection) IsNamed(text string) bool {
	return c.Ref() == text || c.From == text || c.Name == text
}

// AMQPConsumer is a consumer on an AMQP connection.
type AMQPConsumer struct {
	Node       string `json:"node"`
	Connection uint64 `json:"connection"`
	Client     string `json:"client"`
	Channel    uint16 `json:"channel"`
	Tag        string `json:"tag"`
	Queue      string `json:"queue"`    // with the prefix of the virtual host
	Prefetch   int    `json:"prefetch"` // 0 is no limit
	Unacked    int    `json:"unacked"`
	NoAck      bool   `json:"noAck"`
	Exclusive  bool   `json:"exclusive,omitempty"`
	From       string `json:"from,omitempty"` // its connection's address
}

// Cursor returns a text that orders the consumers of a cluster.
func (c AMQPConsumer) Cursor() string {
	return fmt.Sprintf("%s\x00%020d%05d%s", c.Node, c.Connection, c.Channel, c.Tag)
}

// AMQPNode is the AMQP listener of a node.
type AMQPNode struct {
	Node   string `json:"node"`
	Listen string `json:"listen"` // "" without a listener
	Why    string `json:"why"`    // why the node's items are missing, or ""
}

// AMQPConnectionList is the response of GET /v1/amqp/connections.
type AMQPConnectionList = AMQPList[AMQPConnection]

// AMQPConsumerList is the response of GET /v1/amqp/consumers.
type AMQPConsumerList = AMQPList[AMQPConsumer]

// AMQPList is a page of the connections or consumers of all nodes.
type AMQPList[T any] struct {
	Items []T        `json:"items"`
	Next  string     `json:"next,omitempty"`
	Nodes []AMQPNode `json:"nodes"`
}

// AMQPQuery asks a node for its first connections or consumers after a cursor.
type AMQPQuery struct {
	Node      string `json:"node"` // the name to give the items
	Consumers bool   `json:"consumers,omitempty"`
	Client    string `json:"client,omitempty"` // only those of this client
	Queue     string `json:"queue,omitempty"`  // only the consumers of this queue
	Named     string `json:"named,omitempty"`  // only the connections for which IsNamed holds
	After     []byte `json:"after,omitempty"`
	Limit     int    `json:"limit"`

	// Unless SeesAll is set, the node returns only what belongs to the client Caller, and the consumers of the queues
	// that match AdminOf.
	SeesAll bool     `json:"seesAll,omitempty"`
	Caller  string   `json:"caller,omitempty"`
	AdminOf []string `json:"adminOf,omitempty"`
}

// AMQPAnswer answers an AMQPQuery.
type AMQPAnswer struct {
	AMQPNode
	Connections []AMQPConnection `json:"connections,omitempty"`
	Consumers   []AMQPConsumer   `json:"consumers,omitempty"`
}

// AMQPCounters count the use of a node's AMQP listener.
type AMQPCounters struct {
	Connections int `json:"connections"`
	Channels    int `json:"channels"`
	Consumers   int `json:"consumers"`
	Unacked     int `json:"unacked"`

	Opened             uint64 `json:"opened"`             // connections
	Refused            uint64 `json:"refused"`            // connections that the node closed before they were open
	Failed             uint64 `json:"failed"`             // open connections that the node closed with an error
	ChannelErrors      uint64 `json:"channelErrors"`      // channels that the node closed
	UnconfirmedRefused uint64 `json:"unconfirmedRefused"` // publishes without confirms that failed
	UnroutableDropped  uint64 `json:"unroutableDropped"`  // publishes that reached no queue and were not mandatory
	// ExclusiveDiscarded counts the messages of exclusive queues that were deleted while the node was cut off.
	ExclusiveDiscarded uint64 `json:"exclusiveDiscarded"`
}
