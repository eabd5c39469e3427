package connector

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fsync"
)

// Connector is one connector that can be run.
//
// Run may be called again, also by another process, or on another node that has the directory. A lock file keeps out a
// second file connector with the same uid. Any goroutine may call Status. Run and Forget must not overlap with
// themselves or each other.
//
// A file connector's memory is bounded by the number of messages in flight, whatever their length. A connector to
// another broker holds whole bodies: windowBytes, and the message or batch that exceeds it.
//
// If a connector is deleted while its node is down, the queue's leader removes its producers or its subscription. It
// checks after each deletion, and once a minute. The files .weida-connector-UID.* then stay in the connector directory,
// and may be removed. The queues' leaders always do this for a source that publishes to an exchange.
type Connector interface {
	// Run moves messages until ctx ends or nothing is left to do, and then returns nil. It returns a *SpecError for an
	// invalid spec. Every other error is retried, and shown by Status.
	Run(ctx context.Context) error
	// Status returns the connector's phase and progress.
	Status() Status
	// Forget removes the connector's producer or subscription from the queue, and its state file. It is idempotent, and
	// succeeds if the queue is gone. Errors are those of client.Client, and *fsync.Error.
	Forget(ctx context.Context) error
}

// Options say what to run, and as whom. UID, Spec and Client are required, and Dir if the spec names a file.
type Options struct {
	UID    uint64 // of the resource
	Spec   control.ConnectorSpec
	Dir    string         // the only directory that it may use; holds its state file
	Client client.Options // the node to dial, and the identity to use
	Files  fsync.FS       // fsync.OS() if nil
	// Volatile, if not nil, returns why a file sink cannot flush in a directory, or "".
	Volatile func(dir string) string
	// Wake, if not nil, is called when the status changes its phase or reason. It must not block.
	Wake func()
	// Changed, if not nil, is called likewise, with the new status.
	Changed func(Status)
	// Rejected, if not nil, is called after each rejection, with the message's place and the cause. It must not block.
	Rejected func(where, why string)
	// Poll is how often a source checks for new lines at the end of its file; 200 ms if zero.
	Poll time.Duration
	// BackoffMax bounds the pause after an error, which starts at 100 ms and doubles; 10 s if zero.
	BackoffMax time.Duration
	// Jitter returns numbers in [0, 1) that spread the pauses; random if nil.
	Jitter func() float64
	// Drivers are the protocols besides file.
	Drivers []driver.Driver
	// Cluster identifies the cluster to other brokers. It is the same on every node, and never changes.
	Cluster string
	// Probe is how often the other broker is asked for its guarantee; 10 s if zero.
	Probe time.Duration
	// Queue, if not nil, returns what this node knows of the spec's queue. It does not wait for the control group.
	Queue func() QueueInfo
	// Producers, if not nil, lists the producer ids of the spec's queue. Without it, Forget removes only the producers
	// that this Connector has used, and a source knows only the topics that this Connector has read.
	Producers func(context.Context) ([]string, error)
	// Reach, if not nil, asks the queues behind the spec's exchange. Without it, a source takes them for empty.
	Reach func(context.Context) Reach
}

// QueueInfo is what a sink needs to know of its queue.
type QueueInfo struct {
	UID         uint64 // it tells the queue from an earlier one of the same name
	DeadLetters bool   // it has a dead-letter queue
}

// Status is a connector's phase and progress. The counts start at zero with New.
type Status struct {
	Phase   control.Phase // Pending, Ready or Degraded
	Reason  string        // why it is not Ready, in one word such as QueueNotFound; empty if it is
	Message string        // what happened, what it means for the data, what to do
	// Position is the number of a source's lines that are in the queue, or the flushed length of a sink's file. It is
	// zero for other protocols.
	Position uint64
	Messages uint64 // that the queue confirmed, as published or as accepted
	Below    uint64 // of them, stored with less evidence than the spec asks for
	Rejected uint64 // messages that the receiving side can never take, or that an exchange routed to no queue
	Attempts uint64 // the first attempt and the retries
	Done     bool   // a source that does not follow its file has reached the end

	Bytes uint64 // of the bodies of Messages; zero for a file
	// Duplicates counts the messages that another broker delivered again, and that the queue already had.
	Duplicates uint64
	// Evidence, Losses and Basis are what the connector last found out about the other broker. They are empty for a file,
	// and before the first connection.
	Evidence string // what a sink's confirmation certifies, or what a source asks of the queue
	Losses   string // the least that spec.loss must say
	Basis    string // what was found out or assumed
}

const (
	backoffFirst = 100 * time.Millisecond
	backoffMax   = 10 * time.Second
	pollDefault  = 200 * time.Millisecond
	// closeTimeout bounds the wait for answers when an attempt ends.
	closeTimeout = 10 * time.Second
)

// New returns a connector that does nothing until Run. Run refuses an invalid spec.
func New(o Options) Connector {
	if o.Files == nil {
		o.Files = fsync.OS()
	}
	if o.Jitter == nil {
		o.Jitter = rand.Float64
	}
	o.Poll = cmp.Or(max(o.Poll, 0), pollDefault)
	o.BackoffMax = cmp.Or(max(o.BackoffMax, 0), backoffMax)
	for _, d := range o.Drivers {
		if d.Protocol() == o.Spec.Protocol {
			return newRemote(o, d)
		}
	}
	c := &file{runner: newRunner(o)}
	c.plan, c.bad = parse(o.Spec, o.Drivers)
	return c
}
