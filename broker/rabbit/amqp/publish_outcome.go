package amqp

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weida/broker/queue/quota"
	"weida/broker/rabbit/declare"
	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// publication is a published message that waits for its outcome.
type publication struct {
	ch         *publishing
	method     *frame.BasicPublish
	properties []byte
	body       []byte
	tag        uint64       // the number of its confirm; 0 on a channel without confirms
	tx         *transaction // that is committing it, or nil
	onDebt     bool         // as in partialMessage
	unblock    func()       // ends the connection.blocked of a message that waits for a restore; or nil

	// Routing sets one of these two.
	routed  *exchange.Message
	refused *wire.Error

	copyBytes int64 // the memory for its further queues, once it is sent
	charges   []quota.Charge

	clock *declare.ClientClock // is stopped until the outcome, or nil

	earlier, later *publication // guarded by outstanding.mu
}

// publicationOverhead is about what a message takes in memory until its outcome, beyond its body and properties.
const publicationOverhead = 1 << 10

// cost returns the bytes that the message counts against the limits of unanswered messages.
func (p *publication) cost() int64 {
	return int64(len(p.body)+2*len(p.properties)+publicationOverhead) + p.copyBytes
}

// refuse is answer for a message that was sent to no queue.
func (p *publication) refuse(why *wire.Error) {
	if why.Code == wire.Unroutable && why != exchange.ErrStopped && why != exchange.ErrOutdated {
		p.answer(nil)
		return
	}
	p.answer([]wire.Copy{{Answer: wire.TypeRefused, Code: why.Code, Detail: why.Detail}})
}

// answer tells the client the outcome, given the result in each queue. It does not block.
func (p *publication) answer(copies []wire.Copy) {
	if p.method.Mandatory && (len(copies) == 0 || copies[0].Code == wire.Unroutable) {
		p.sendBack()
	} else if len(copies) == 0 {
		p.ch.conn.server.counters.unroutableDropped.Add(1)
	}
	p.releaseCharges()
	if p.unblock != nil {
		p.unblock()
	}
	worst := worstCopy(copies)
	if worst != nil {
		p.reportFailure(worst)
	}
	p.ch.finish(p, worst == nil)
	p.ch.conn.releaseUnanswered(p.cost())
}

// worstCopy returns the copy that decides how a message has failed, or nil if every queue has it as requested.
func worstCopy(copies []wire.Copy) *wire.Copy {
	severity := func(c wire.Copy) int {
		switch {
		case c.Answer == wire.TypeEvidence:
			return 0
		case c.Answer == wire.TypeIndeterminate:
			return 3
		case c.Code == wire.QueueFull:
			return 1
		}
		return 2
	}
	if !slices.ContainsFunc(copies, func(c wire.Copy) bool { return c.Answer != wire.TypeEvidence }) {
		return nil
	}
	return new(slices.MaxFunc(copies, func(a, b wire.Copy) int { return cmp.Compare(severity(a), severity(b)) }))
}

// reportFailure closes the connection if a nack cannot describe the failure, or the client would get none. A full queue
// and a missing route are the exceptions: a limit was asked for, and the status names stopped or outdated bindings.
func (p *publication) reportFailure(c *wire.Copy) {
	conn := p.ch.conn
	if p.tx != nil && c.Answer != wire.TypeIndeterminate {
		p.tx.failure.CompareAndSwap(nil, c)
		return
	}
	if p.tag == 0 {
		conn.server.counters.unconfirmedRefused.Add(1)
	}
	var e *frame.Error
	switch {
	case c.Answer == wire.TypeIndeterminate:
		e = frame.ConnectionError(frame.ConnectionForced, "a message may or may not be stored: %s", describeFailure(c))
	case p.tag == 0 && c.Code != wire.QueueFull && c.Code != wire.Unroutable:
		e = frame.ConnectionError(frame.ResourceError, "a message was not stored as requested: %s", describeFailure(c))
		e.Blame = blameFor(c)
	default:
		if conn.server.refusalLog.due() { // a nack has no text
			conn.server.o.Log.Warn("a message over AMQP was not stored as requested", "who", conn.caller().Who.String(),
				"from", conn.remoteAddr(), "why", describeFailure(c))
		}
		return
	}
	e.Method = p.method.ID()
	if p.tag == 0 && p.tx == nil {
		conn.failAfterInput(e)
	} else {
		conn.fail(e) // the close must precede any answer
	}
}

// blameFor blames the client for a message beyond the limits of its queue. The next attempt of its job may fail too,
// and only the delivery limit would end the repeats.
func blameFor(c *wire.Copy) frame.Blame {
	if c.Code == wire.TooLarge || c.Code == wire.QueueFull {
		return frame.BlameClient
	}
	return frame.BlameServer
}

// describeFailure returns a text that is short enough for a reply text, as far as its detail allows.
func describeFailure(c *wire.Copy) string {
	text := c.Code.String()
	if c.Queue != "" {
		text += fmt.Sprintf(" from the queue %q", c.Queue)
	}
	return strings.TrimSuffix(text+": "+c.Detail, ": ")
}

// refusalLogInterval is the least time between two lines of the log about refused messages.
const refusalLogInterval = 10 * time.Second

// logPace limits how often a line is logged. The zero value is ready.
type logPace struct{ last atomic.Pointer[time.Time] }

// due reports whether to log the line now.
func (l *logPace) due() bool {
	last := l.last.Load()
	return (last == nil || time.Since(*last) >= refusalLogInterval) && l.last.CompareAndSwap(last, new(time.Now()))
}

// sendBack returns an unroutable message to its publisher. It does not block.
func (p *publication) sendBack() {
	p.ch.sendReturn(content{
		method: &frame.BasicReturn{
			ReplyCode: frame.NoRoute, ReplyText: frame.NoRoute.String(), Exchange: p.method.Exchange,
			RoutingKey: p.method.RoutingKey,
		},
		properties: withoutBlindKeys(p.properties), body: p.body,
	})
}
