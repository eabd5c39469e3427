package status

// AMQPConsumer is a consumer on an AMQP connection.
type AMQPConsumer struct {
	Channel  uint16 `json:"channel"`
	Tag      string `json:"tag"`
	Queue    string `json:"queue"`    // with the prefix of the virtual host
	Prefetch int    `json:"prefetch"` // 0 is no limit
	Unacked  int    `json:"unacked"`
	NoAck    bool   `json:"noAck"`
}
