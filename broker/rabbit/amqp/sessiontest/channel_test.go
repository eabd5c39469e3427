//go:build full

package sessiontest

import (
	"fmt"
	"strings"

	"weida/broker/wire/amqp/frame"
)

type channel struct {
	name     string
	conn     *connection
	number   uint16
	confirms bool
	tx       *transaction // nil without tx.select
	prefetch prefetch
	hasRead  bool // it has had a reader, which excludes a global prefetch count

	request     frame.Method // the method that waits for its reply
	published   uint64
	unconfirmed map[uint64]*message
	lastTag     uint64
	unsettled   []*delivery // in the order of their tags; with those whose settle waits for a commit
	closing     bool        // the client may send nothing more
	ended       bool
	round       channelRound
}

type channelRound struct {
	// uncertain says that its publishes and settles may have no effect, and that its deliveries may have returned.
	uncertain  bool
	mayFail    bool // the node has a reason to close it with 406
	mayTimeOut bool // a fault may keep its commit from the queues
	forced     bool // the node may close its connection for a cause that is not the application's
	blamed     bool // the application has closed it, or has given the node a cause
	held       int  // the deliveries that counted against the global prefetch count when the round began
	received   int  // the further ones since
	global     span // of the global prefetch count
}

// openChannels replaces the connections and channels that have ended.
func (s *session) openChannels() {
	for len(s.connections) < 3 {
		s.openChannel(s.connectAnyone(s.random.IntN(nodes)))
	}
	for len(s.channels) < 5 {
		s.openChannel(s.anyConnection())
	}
}

func (s *session) openChannel(c *connection) *channel {
	ch := s.openPlainChannel(c)
	switch s.random.IntN(5) {
	case 0:
		ch.tx = &transaction{}
		s.call(ch, &frame.TxSelect{})
	case 1, 2, 3:
		s.selectConfirms(ch)
	}
	return ch
}

func (s *session) selectConfirms(ch *channel) {
	ch.confirms = true
	s.call(ch, &frame.ConfirmSelect{})
}

func (s *session) openPlainChannel(c *connection) *channel {
	ch := &channel{
		name: fmt.Sprint(c.name, ".", len(c.channels)), conn: c, number: uint16(len(c.channels)),
		prefetch: prefetch{next: unlimited, former: unlimited, global: unlimited}, unconfirmed: map[uint64]*message{},
	}
	ch.beginRound()
	c.channels = append(c.channels, ch)
	s.channels = append(s.channels, ch)
	s.call(ch, &frame.ChannelOpen{})
	return ch
}

func (ch *channel) beginRound() {
	ch.round = channelRound{held: ch.held(), global: span{ch.prefetch.global, ch.prefetch.global}}
}

func (ch *channel) uncertain() bool { return ch.round.uncertain }

// spared reports whether the channel's end costs its messages neither an attempt nor their place.
func (ch *channel) spared() bool { return ch.round.forced && !ch.round.blamed }

// held counts the unsettled deliveries of the channel's consumers.
func (ch *channel) held() int {
	return len(filter(ch.unsettled, func(d *delivery) bool { return d.consumer != nil }))
}

func (s *session) anyChannel() *channel {
	return pick(s, s.channels, func(*channel) bool { return true })
}

// describe returns a method with those fields that are set.
func describe(m frame.Method) string {
	fields := filter(strings.Fields(strings.Trim(fmt.Sprintf("%+v", m), "&{}")), func(field string) bool {
		_, value, named := strings.Cut(field, ":")
		return !named || (value != "" && value != "false" && value != "[]")
	})
	return fmt.Sprint(m.ID(), " ", strings.Join(fields, " "))
}

func (s *session) send(ch *channel, m frame.Method) {
	s.logf("%s > %s", ch.name, describe(m))
	ch.conn.write(frame.AppendMethod(nil, ch.number, m))
}

// call sends a method and waits for its reply. It returns false if the channel ends first.
func (s *session) call(ch *channel, m frame.Method) bool {
	if ch.ended {
		return false
	}
	ch.request = m
	s.send(ch, m)
	s.await(fmt.Sprint("the reply to ", m.ID(), " on ", ch.name), func() bool { return ch.request == nil || ch.ended })
	return ch.request == nil
}

func (s *session) handle(ch *channel, in *incoming) {
	switch in.method.(type) {
	case *frame.ConnectionStart, *frame.ConnectionTune:
		return
	}
	s.logf("%s < %s %s", ch.name, describe(in.method), nameIn(in.body))
	if ch.ended {
		s.failf("%s gets %s after its end", ch.name, in.method.ID())
	}
	switch m := in.method.(type) {
	case *frame.BasicDeliver:
		s.handleDeliver(ch, m, in)
	case *frame.BasicGetOk:
		s.handleGetOk(ch, m, in)
	case *frame.BasicAck:
		s.handleConfirm(ch, m.DeliveryTag, m.Multiple, confirmed)
	case *frame.BasicNack:
		s.handleConfirm(ch, m.DeliveryTag, m.Multiple, nacked)
	case *frame.BasicCancel:
		s.handleCancel(m.ConsumerTag)
	case *frame.ChannelClose:
		timedOut := ch.round.mayTimeOut && m.Cause == new(frame.TxCommit).ID()
		if !timedOut && (!ch.round.mayFail || m.ReplyCode != frame.PreconditionFailed) {
			s.failf("%s is closed without a cause: %s", ch.name, m.ReplyText)
		}
		s.send(ch, &frame.ChannelCloseOk{})
		if !ch.closing { // otherwise the client's own close still gets its reply
			s.endChannel(ch)
		}
	case *frame.ConnectionClose:
		s.send(ch, &frame.ConnectionCloseOk{})
		s.connectionLost(ch.conn, m.ReplyText)
	default:
		if ch.request == nil {
			s.failf("%s gets %s without a request", ch.name, m.ID())
		}
		ch.request = nil
	}
}

// flow sends the one channel.flow that weida accepts. It waits for the channel's publishes and settles.
func (s *session) flow() {
	ch := s.anyChannel()
	if ch != nil {
		s.call(ch, &frame.ChannelFlow{Active: true})
	}
}

func (s *session) closeChannel() {
	ch := s.anyChannel()
	if ch != nil {
		s.close(ch)
	}
}

func (s *session) close(ch *channel) {
	ch.round.blamed = true
	s.beginClose(ch)
	s.call(ch, &frame.ChannelClose{})
	s.endChannel(ch)
}

// beginClose notes that the channel's messages may go to others from now on.
func (s *session) beginClose(ch *channel) {
	ch.closing = true
	for _, d := range ch.unsettled {
		d.end(requeued)
	}
}

func (s *session) endChannel(ch *channel) {
	s.beginClose(ch)
	ch.ended = true
	s.channels = without(s.channels, ch)
}
