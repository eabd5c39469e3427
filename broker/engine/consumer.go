package engine

import (
	"fmt"
	"strings"
	"sync/atomic"

	"weida/broker/queue"
	"weida/broker/wire"
)

// ephemeralPrefix starts the ids of subscriptions that end with their stream. Clients cannot choose such an id.
const ephemeralPrefix = "~"

// IsEphemeral reports whether a subscription ends with its stream.
func IsEphemeral(subscription string) bool { return strings.HasPrefix(subscription, ephemeralPrefix) }

// ConsumerStream receives what the queue has for a consumer. Its methods must not block. All but PendingSettles are
// called on the shard.
type ConsumerStream interface {
	// Event passes on a delivery or a change of the subscription. It returns how many events wait to be written.
	Event(e queue.Effect) (backlog int)
	// Settled answers a settle once its entry is as durable as the queue is.
	Settled(f wire.Settled)
	// Dropped reports that the group dropped commands of the consumer. They get no answer, so the stream must end.
	Dropped(err error)
	// Overdue reports that commands of the consumer wait for free space on other replicas. That may take hours, so
	// the stream must end.
	Overdue(why *wire.Error)
	// PendingSettles returns how many settles have been proposed and not answered.
	PendingSettles() int
}

// Consumer is the session of one stream on a subscription, during one LeaderTerm. Attach and Propose return the errors
// of raftstore.Group.Propose.
type Consumer struct {
	q            *Queue
	stream       ConsumerStream
	session      uint64
	subscription string
	proposed     bool        // the group took the attach command
	dropped      atomic.Bool // the group then dropped it
}

// NewConsumer returns a consumer that is not attached yet. An empty subscription asks for an ephemeral one.
func (q *Queue) NewConsumer(t *LeaderTerm, subscription string, stream ConsumerStream) (*Consumer, *wire.Error) {
	if IsEphemeral(subscription) {
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: "A subscription id must not start with " + ephemeralPrefix}
	}
	c := &Consumer{q: q, stream: stream, session: t.NewSession(), subscription: subscription}
	if subscription == "" {
		c.subscription = fmt.Sprintf("%s%x", ephemeralPrefix, c.session)
	}
	return c, nil
}

// Subscription returns the id of the consumer's subscription.
func (c *Consumer) Subscription() string { return c.subscription }

// Attach proposes the subscription with its first credit. The caller closes the consumer, also after an error.
func (c *Consumer) Attach(credit uint64) error {
	c.q.streams.addConsumer(c.session, c.stream)
	err := c.q.proposer.proposeCommands(&proposal{overdue: c.overdue, dropped: func(err error) {
		c.dropped.Store(true)
		c.stream.Dropped(err)
	}}, queue.Command{Kind: queue.Attach, Subscription: c.subscription, Session: c.session, Limit: credit})
	c.proposed = err == nil
	return err
}

// Propose proposes queue.Grant and queue.Settle commands. It fills in their subscription and session.
func (c *Consumer) Propose(commands ...queue.Command) error {
	for i := range commands {
		commands[i].Subscription, commands[i].Session = c.subscription, c.session
	}
	return c.q.proposer.proposeCommands(&proposal{overdue: c.overdue, dropped: c.stream.Dropped}, commands...)
}

func (c *Consumer) overdue(why error) { c.stream.Overdue(indeterminate(why)) }

// Close returns the consumer's unsettled deliveries to the queue. Its command follows the attach command in the log,
// even if that one is overdue.
func (c *Consumer) Close() {
	c.q.streams.removeConsumer(c.session)
	switch {
	case !c.proposed || c.dropped.Load():
	case IsEphemeral(c.subscription):
		c.q.proposer.proposeCleanup(queue.Command{Kind: queue.Unsubscribe, Subscription: c.subscription})
	default:
		c.q.proposer.proposeCleanup(queue.Command{Kind: queue.Detach, Subscription: c.subscription, Session: c.session})
	}
}
