package engine

import (
	"fmt"
	"strings"
	"sync/atomic"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// IsEphemeral reports whether a subscription ends with its consumer. Clients cannot choose the id of such a one.
func IsEphemeral(subscription string) bool {
	return strings.HasPrefix(subscription, queue.EphemeralPrefix)
}

func ephemeralID(session uint64) string { return fmt.Sprintf("%s%x", queue.EphemeralPrefix, session) }

// ConsumerStream receives what the queue has for a consumer. Its methods must not block. Those that return nothing, and
// Event, are called on the shard unless they say otherwise. Any goroutine may call the others.
type ConsumerStream interface {
	// Event passes on a delivery, its timeout, a repeated settle or a change of the subscription. It returns how many
	// events wait to be written.
	Event(e queue.Effect) (backlog int)
	// Settled answers a settle once its entry is as durable as the queue is.
	Settled(f wire.Settled)
	// Extended answers an extension, in order with the settles. The delivery stays open.
	Extended(f wire.Settled)
	// HoldEvents keeps the events from the client until it is called with false. Consumer.Attach calls it too.
	HoldEvents(hold bool)
	// PolicyChanged is called by Queue.SetSpec when Queue.Delivery has changed.
	PolicyChanged()
	// Dropped reports that the group dropped commands of the consumer. They get no answer, so the stream must end.
	Dropped(err error)
	// Overdue reports that commands of the consumer wait for free space on other replicas. That may take hours, so
	// the stream must end.
	Overdue(why *wire.Error)
	// PendingSettles returns how many settles have been proposed and not answered.
	PendingSettles() int
	// Revoked reports whether the client has lost its permission.
	Revoked() bool
	// From returns the address of the client.
	From() string
}

// Consumer is the session of one stream on a subscription, during one LeaderTerm. Attach and Propose return the errors
// of raftstore.Group.Propose.
type Consumer struct {
	q             *Queue
	term          *LeaderTerm
	stream        ConsumerStream
	session       uint64
	subscription  string
	identity      [32]byte
	token         uint64
	delaysAccepts bool
	diskBusy      *func() bool // see DelayAcceptsLonger; the pointer keeps the type comparable
	exclusive     bool
	handsOver     bool
	priority      int32
	owner         string
	returning     returningConsumers // as in Producer
	proposed      bool               // the group took the attach command
	dropped       atomic.Bool        // the group then dropped it
}

// NewConsumer returns a consumer that is not attached yet. An empty subscription and wire.PullSubscription ask for
// an ephemeral one.
func (q *Queue) NewConsumer(t *LeaderTerm, subscription string, stream ConsumerStream) (*Consumer, *wire.Error) {
	if IsEphemeral(subscription) && subscription != wire.PullSubscription {
		detail := "A subscription id must not start with " + queue.EphemeralPrefix
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: detail}
	}
	if err := q.CheckOwner(); err != nil && subscription == wire.PullSubscription {
		return nil, err
	}
	c := &Consumer{q: q, term: t, stream: stream, session: t.NewSession(), subscription: subscription}
	c.returning = t.returning
	switch subscription {
	case "":
		c.subscription = ephemeralID(c.session)
	case wire.PullSubscription:
		c.subscription = fmt.Sprintf("%s-%x", subscription, c.session)
	}
	return c, nil
}

// Subscription returns the id of the consumer's subscription.
func (c *Consumer) Subscription() string { return c.subscription }

// SetIdentity names the consumer's client. It is called before Attach.
func (c *Consumer) SetIdentity(identity [32]byte) { c.identity = identity }

// SetExclusive asks to be the queue's only consumer. It is called before Attach.
func (c *Consumer) SetExclusive() { c.exclusive = true }

// SetPriority makes the queue prefer the consumer to those of a lower priority. It is called before Attach.
func (c *Consumer) SetPriority(priority int32) { c.priority = priority }

// SetOwner gives the subscription a queue.Command.Owner. It is called before Attach.
func (c *Consumer) SetOwner(owner string) { c.owner = owner }

// SetHandsOver gives the consumer's cancel queue.Command.HandsOver. It is called before Attach.
func (c *Consumer) SetHandsOver(handsOver bool) { c.handsOver = handsOver }

// Attach proposes the subscription with its first credit. The caller closes the consumer, also after an error.
func (c *Consumer) Attach(credit uint64) error {
	attach := queue.Command{Kind: queue.Attach, Subscription: c.subscription, Session: c.session, Limit: credit}
	attach.Identity, attach.Token = c.identity, c.token
	attach.RaisesLimits = true
	attach.Exclusive = c.exclusive
	attach.ConsumerPriority, attach.Owner = c.priority, c.owner
	// OmitDeliveryCount marks the queues that behave as RabbitMQ's classic ones.
	spec := c.q.spec.Load()
	attach.KeepsActive = spec.OmitDeliveryCount && spec.Delivery.SingleActiveConsumer
	c.q.streams.addConsumer(c.session, c.stream)
	p := &proposal{overdue: c.overdue, dropped: func(err error) {
		c.dropped.Store(true)
		c.stream.Dropped(err)
	}}
	c.holdUntilDurable(p)
	err := c.propose(p, attach)
	c.proposed = err == nil
	return err
}

// Propose proposes queue.Grant, queue.WithdrawCredit and queue.Settle commands. It fills in their subscription and
// session. It refuses them all with a *wire.Error if a delay or an extension is too long.
func (c *Consumer) Propose(commands ...queue.Command) error {
	for i := range commands {
		commands[i].Subscription, commands[i].Session = c.subscription, c.session
		commands[i].HandsOver = commands[i].Cancels && c.handsOver
		if err := checkDuration("delay or extension", commands[i].Delay); err != nil {
			return err
		}
	}
	if c.mayHold(commands) && !wait.Closed(c.term.done) && c.q.proposer.hold(c, commands) {
		return nil
	}
	return c.propose(&proposal{overdue: c.overdue, dropped: c.stream.Dropped}, commands...)
}

// propose refuses commands after the consumer's term. If the node leads again, nothing would end a late attach.
func (c *Consumer) propose(p *proposal, commands ...queue.Command) error {
	if wait.Closed(c.term.done) {
		return c.term.ended(c.q)
	}
	return c.q.proposer.proposeCommands(p, commands...)
}

func (c *Consumer) overdue(why error) { c.stream.Overdue(indeterminate(why)) }

// Close returns the consumer's unsettled deliveries to the queue. Its command follows the attach command in the log,
// even if that one is overdue.
func (c *Consumer) Close() { c.CloseUnseen(nil) }

// CloseUnseen is Close for a consumer that never got the deliveries of some Assigned effects. They use no attempt.
// Unless the credit was withdrawn, they are assigned to the consumer again before it ends.
func (c *Consumer) CloseUnseen(unseen []queue.Effect) {
	c.q.streams.removeConsumer(c.session)
	if !c.attached() {
		return
	}
	if c.leavesSpared() {
		c.q.proposer.proposeCleanup(closeCommand(c.subscription, c.session))
		return
	}
	commands := make([]queue.Command, len(unseen), len(unseen)+1)
	for i := range unseen {
		commands[i] = withdrawal(queue.Settle, &unseen[i])
		commands[i].Subscription, commands[i].Session = c.subscription, c.session
	}
	c.q.proposer.proposeCleanup(append(commands, c.detach())...)
}

// attached reports whether the attach command may be in the log.
func (c *Consumer) attached() bool { return c.proposed && !c.dropped.Load() }

// detach returns the command that ends the consumer's session.
func (c *Consumer) detach() queue.Command {
	if IsEphemeral(c.subscription) && c.token == 0 {
		return queue.Command{Kind: queue.Unsubscribe, Subscription: c.subscription}
	}
	return queue.Command{Kind: queue.Detach, Subscription: c.subscription, Session: c.session}
}
