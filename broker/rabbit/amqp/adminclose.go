package amqp

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// This file lets an operator recognize a consumer, stop it, and close a connection.

// Consumer has the names by which an operator knows an AMQP consumer. They follow the connection in the owner of its
// subscription, so the queue's leader has them even while the consumer is away.
type Consumer struct{ Tag, Connection string }

// ownerNameMax limits each of these names in an owner, in bytes.
const ownerNameMax = 72

func ownerName(name string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(name[:min(len(name), ownerNameMax)], "\n", " "), "")
}

// ownerText returns the owner of a subscription without names. ParseOwner ignores what follows the space.
func (con *consuming) ownerText() string {
	return fmt.Sprintf("%s %d", con.conn.ownerText(), con.serial)
}

// consumerOwner returns the owner of a consumer's subscription.
func (con *consuming) consumerOwner(tag string) string {
	owner := con.ownerText() + "\n" + ownerName(tag) + "\n" + ownerName(con.conn.peer.name)
	return owner[:min(len(owner), wire.HostMax)]
}

// ConsumerOf returns the names in the owner of a subscription. They are empty for any other consumer.
func ConsumerOf(owner string) (k Consumer) {
	_, names, _ := strings.Cut(owner, "\n")
	k.Tag, k.Connection, _ = strings.Cut(names, "\n")
	return k
}

// IsNamed reports whether a text, which is not empty, is the consumer's tag or the name of its connection.
func (k Consumer) IsNamed(text string) bool {
	name := ownerName(text)
	return name != "" && (k.Tag == name || k.Connection == name)
}

// ConnectionUse is what a connection has in queues.
type ConnectionUse struct {
	Unacked   uint64            `json:"unacked"`
	Consumers map[string]uint64 `json:"consumers"` // by the name of their queue
	Exclusive []string          `json:"exclusive"` // the names of its exclusive queues
	// Bounded has the names, by uid, of the queues whose maximum length could drop what the end of the connection
	// returns. After a close, it has only those that have not taken their messages back.
	Bounded map[uint64]string `json:"bounded"`
}

// Subscriber identifies a connection, or one of its channels, among the subscriptions of a queue.
type Subscriber struct {
	Owner control.Exclusive `json:"owner"`
	From  string            `json:"from"` // the client's address
	// Channel is the serial number of a channel, or 0 for all.
	Channel uint64 `json:"channel,omitempty"`
}

// Has reports whether a subscription with an owner and an address is the connection's. A stored subscription may
// have no owner.
func (s Subscriber) Has(owner, from string) bool {
	if connection, valid := ParseOwner(owner); valid {
		first, _, _ := strings.Cut(owner, "\n")
		return connection == s.Owner && (s.Channel == 0 || strings.HasSuffix(first, fmt.Sprintf(" %d", s.Channel)))
	}
	return from == s.From && s.Channel == 0
}

// turnWait is how long the close of a connection waits for the method that is being served.
const turnWait = time.Second

// CloseConnection closes the connection with an id and an address, unless dry is set. Its unacked messages return as
// when the node stops, so they use no attempt. It returns what the connection had. s may be nil.
func (s *Server) CloseConnection(id uint64, from, reason string, dry bool) (use ConnectionUse, found bool) {
	if s == nil {
		return use, false
	}
	list := s.openConnections()
	i := slices.IndexFunc(list, func(c *connection) bool { return c.id == id && c.remoteAddr() == from })
	if i < 0 {
		return use, false
	}
	c := list[i]
	if use = c.use(); dry {
		return use, true
	}
	if reason != "" {
		reason = ": " + reason
	}
	handled := make(chan struct{})
	c.input.afterReadInput(func() { close(handled) })
	<-handled
	use.Bounded = c.forceClose(frame.ConnectionError(frame.ConnectionForced, "an operator has closed the connection%s",
		reason))
	return use, true
}

// forceClose closes the connection, and waits until its deliveries are on their way back. It returns the result of
// takeBack.
func (c *connection) forceClose(cause error) (unreached map[uint64]string) {
	failed := make(chan struct{})
	fail := func() {
		unreached = c.takenBack()
		c.fail(cause)
		close(failed)
	}
	// While turn is held, the client gets no basic.cancel and cannot ask for the messages again. The timer ends a method
	// that holds turn.
	late := time.AfterFunc(turnWait, fail)
	c.turn.Lock()
	defer c.turn.Unlock()
	if late.Stop() {
		fail()
	}
	<-failed
	c.end() // a client that hangs does not answer
	return unreached
}

func (c *connection) use() ConnectionUse {
	use := ConnectionUse{Consumers: make(map[string]uint64), Bounded: make(map[uint64]string)}
	for uid, list := range c.boundedSubscriptions() {
		use.Bounded[uid] = list[0].queue
	}
	for _, ch := range c.openChannels() {
		ch.consuming.addUse(&use)
	}
	owner := c.owner()
	c.server.declarer.Read(func(state *control.State) {
		for _, q := range state.ExclusiveQueues(func(q *control.Queue) bool { return q.Spec.Lifetime.Exclusive == owner }) {
			use.Exclusive = append(use.Exclusive, q.Metadata.Name)
		}
	})
	return use
}

func (con *consuming) addUse(use *ConnectionUse) {
	con.mu.Lock()
	defer con.mu.Unlock()
	for s := range con.subscriptions {
		if use.Unacked += s.open; s.listed {
			use.Consumers[s.queue]++
		}
	}
}

// dismissedOf returns a consumer that an operator has ended, if one of the deliveries is its own.
func (con *consuming) dismissedOf(list unackedList) *subscription {
	con.mu.Lock()
	defer con.mu.Unlock()
	for i := range list {
		if s := list[i].from; s != nil && s.dismissed {
			return s
		}
	}
	return nil
}

// stopDismissed closes the channel after a late settle of such a consumer, if the client has more of its deliveries.
// Some clients ignore basic.cancel until they have worked through all that they have fetched. s may be nil.
func (con *consuming) stopDismissed(s *subscription) error {
	if s == nil {
		return nil
	}
	con.mu.Lock()
	defer con.mu.Unlock()
	if s.open == 0 {
		return nil
	}
	return frame.ChannelError(frame.PreconditionFailed,
		"an operator has closed the consumer '%s', and its messages have returned to queue '%s'", s.tag,
		con.conn.localName(s.queue)).Blaming(frame.BlameServer)
}
