// Package driver is for users who connect weida to another message broker. It defines what a connector needs from it.
//
// A driver translates one protocol. It keeps no state on disk, retries nothing and logs nothing. After any error the
// connector closes the Source or Sink, waits, and opens a new one. Package connector does the batching, the retries and
// the status for all drivers.
package driver

import (
	"context"
	"crypto/tls"

	"weida/broker/wire"
)

// Driver is one protocol.
type Driver interface {
	// Protocol returns the value of spec.protocol that selects the driver.
	Protocol() string
	// Parse checks a spec without any I/O. It returns a *SpecError for an invalid one.
	Parse(Spec) (Remote, error)
}

// Spec is the part of a connector's spec that a driver reads.
type Spec struct {
	Source  bool              // the direction; false for a sink
	Address string            // it contains no credentials
	Policy  map[string]string // without the keys that all drivers share
}

// Remote is a queue, topic or stream of another broker. The context of a call bounds only that call.
type Remote interface {
	// Bounds returns the best that any server can guarantee for this spec. The connector refuses a spec that claims
	// more before it connects.
	Bounds() Guarantee
	OpenSource(context.Context, Options) (Source, error)
	OpenSink(context.Context, Options) (Sink, error)
}

// Options are the settings of one connection.
type Options struct {
	// Name identifies the connector among those of all clusters, and never changes. It has only letters, digits and
	// hyphens.
	Name        string
	Credentials Credentials
	// Window is the largest number of messages that the connector has in flight.
	Window int
	// Evidence is the spec's evidence. A source's messages are acknowledged once weida has given it.
	Evidence wire.Evidence
	// Losses are the values of the spec's loss. A source may go on after a loss that they name.
	Losses []string
	// Stored tells how far weida's queue has a partition. A source whose broker keeps no position calls it in OpenSource.
	// It is nil for a sink.
	Stored func(ctx context.Context, partition string) (Progress, error)
	// Recall tells whether the connector has read a topic or stream before, on any node. The name is one that users know,
	// such as "topic orders". The id differs after the topic was created again, and is empty if the broker has none.
	// known means that it has read this one, and replaced that it has read only others of the name. Before replaced is
	// returned, one attempt fails with the error that reports it.
	//
	// A source calls Recall in OpenSource. If OpenSource succeeds, the queue remembers the topic. It is nil for a sink.
	Recall func(ctx context.Context, name, id string) (known, replaced bool, err error)
}

// Progress is how far weida's queue has a partition. Both positions are 0 if it has nothing.
type Progress struct {
	// Complete is a position up to which the queue has every message. A source continues after it.
	Complete uint64
	// Highest is the highest stored position. A message between the two may be missing.
	Highest uint64
	// Partial says that the message at Highest may be missing too: some queues behind an exchange may lack it.
	Partial bool
}

// Credentials are read from the node's files before each connection. Unset fields are zero.
type Credentials struct {
	User     string
	Password string
	Token    string
	// TLS has the CA and the client certificate, if the spec names them. It is never nil. The address says whether TLS
	// is used.
	TLS *tls.Config
}

// Guarantee is what the other broker's acknowledgement certifies.
type Guarantee struct {
	// Evidence is what a sink's confirmation corresponds to. A source leaves it zero.
	Evidence wire.Evidence
	// Losses are the values that spec.loss must contain because of the other broker.
	Losses []string
	// Basis says in one sentence what the driver found out or assumed. It changes only when those facts do.
	Basis string
}

// Message is a message in either direction. Its slices belong to the receiver of the value.
type Message struct {
	Body    []byte
	Headers wire.Headers
}

// Received is a message from a Source.
type Received struct {
	Message
	// Partition and Position identify the message for ever, if the protocol can. Positions start at 1 and rise within a
	// partition, possibly with gaps. The connector then stores the message once. Partition is empty otherwise. A topic
	// or stream that is created again has other partitions.
	//
	// Positions stay below 2^62. Only messages within 1024 positions are in flight together, so large gaps are slow.
	// Every delivery of a position has the same body and headers. A Source that gives no positions names LossDuplicates.
	Partition string
	Position  uint64
	// Unfit, if not nil, says why weida can never take the message.
	Unfit error
	// Tag is for the driver.
	Tag uint64
}

// Source reads from the other broker. Receive and Acknowledge are each called by one goroutine, at the same time.
type Source interface {
	Guarantee() Guarantee
	// Receive waits for messages and returns at least one. Messages of one partition are in order, from the first
	// unacknowledged one on: the connector takes a position below an earlier one for a repeat. Only another connection
	// of the same connector may take messages in between, and only of a partition for which it has called Stored.
	// An exchange does not fence that connection in time, so a source for exchanges must return an error instead.
	Receive(context.Context) ([]Received, error)
	// Acknowledge passes the responsibility for messages to weida. They come in the order of Receive, without bodies.
	Acknowledge(context.Context, []Received) error
	// Close ends the connection. The other broker delivers the unacknowledged messages again.
	Close() error
}

// Rejecter is a Source whose broker can dead-letter a message.
type Rejecter interface {
	// Reject takes the place of Acknowledge for a message that weida can never take.
	Reject(ctx context.Context, m Received, why error) error
}

// Locator is a Source that can name a message as the users of its broker know it.
type Locator interface {
	// Locate says where an unacknowledged message is, as in "offset 3 of stream orders". skip says how a user gets the
	// source past it, and may be empty. Locate does not block, and any goroutine may call it.
	Locate(Received) (where, skip string)
}

// Sent is a message for a Sink.
type Sent struct {
	Message
	// ID is the same for every delivery of a message, and differs between messages.
	ID string
}

// Sink writes to the other broker. One goroutine calls Send.
type Sink interface {
	Guarantee() Guarantee
	// Send starts to publish a message after the earlier ones. Unless it returns an error, it calls done once, on any
	// goroutine: with nil after the confirmation, with an *UnfitError if the broker can never take this message, or with
	// another error. done does not block.
	Send(ctx context.Context, m Sent, done func(error)) error
	// Close ends the connection. It need not call the outstanding done functions.
	Close() error
}

// Prober is a Source or Sink whose guarantee can change while it is open. The connector calls Probe periodically, at
// the same time as the other methods.
type Prober interface {
	// Probe asks the other broker again. An error also tells an idle connector that the broker is gone.
	Probe(context.Context) (Guarantee, error)
}
