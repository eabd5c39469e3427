package amqp

import (
	"time"

	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/amqp/frame"
)

// Limits of the listener. Package frame has those of frames and tables.
const (
	ConnectionsMax       = 10_000             // of a node
	ClientConnectionsMax = 8_000              // of one client on a node
	ChannelsMax          = 2047               // of a connection
	ClientChannelsMax    = 100_000            // of one client on a node
	VirtualHostMax       = rabbitspec.HostMax // bytes

	// BodyMax limits a published body, in bytes.
	BodyMax = 16 << 20
	// PartialBytesMax limits the messages that a connection has begun on its channels and not finished.
	PartialBytesMax = 4 * BodyMax

	// PendingLoginsMax limits the connections that have not logged in yet.
	PendingLoginsMax = 1024
	// LoginFrameMax limits their frames, in bytes.
	LoginFrameMax = 20 << 10
	// LoginTimeout limits the time from accepting a connection to connection.open.
	LoginTimeout = 10 * time.Second

	// Heartbeat is the interval that the server proposes. The client's choice counts.
	Heartbeat = 60 * time.Second
	// StallTimeout ends a connection whose replies have piled up, if it reads nothing for this long.
	StallTimeout = 60 * time.Second
	// StopWaitMax is the default and the limit of Options.StopWait. The packaged stop timeouts allow for it.
	StopWaitMax = 30 * time.Second

	// confirmTimeout is how long a stopping node then waits for the outcomes of publishes and settles.
	confirmTimeout = 5 * time.Second
	// confirmPause is the least time between a confirm and the connection.close of a stopping node. If pika reads both
	// at once, it reports only the close, and the application sends the stored message again.
	confirmPause = 100 * time.Millisecond
	// closeTimeout is how long a client has to read and answer connection.close.
	closeTimeout = 2 * time.Second
)

var errStopping = frame.ConnectionError(frame.ConnectionForced, "the node is stopping; connect again")

func limitError(format string, args ...any) error {
	return frame.ConnectionError(frame.NotAllowed, format, args...)
}
