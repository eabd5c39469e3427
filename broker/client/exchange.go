package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weida/broker/wire"
	"weida/broker/wire/copies"
)

// ExchangeProducer opens a producer on an exchange. Each message goes to the queues that its RoutingKey matches, and
// Result.Copies has the result of each.
//
// A zero Want asks each queue for its own durability. An exchange stores no sequences, so with an ID every message
// needs its Seq, and the producer is always Shared. A message that is sent again with one of the id's latest 1,024
// sequences adds only its missing copies. Without an ID, Window limits the number of unanswered messages instead of
// their span, and its default is 4096. UID and StopAtLoss have no effect.
func (c *Client) ExchangeProducer(ctx context.Context, exchange string, o ProducerOptions) (*Producer, error) {
	return c.openProducer(ctx, destination{exchange, true}, o, openTimeout(o.Patience))
}

// PublishToExchange is PublishMessage for an exchange. If the error is nil, every queue that the message's RoutingKey
// matches has it. After the outcome Partial or Indeterminate, the same message with the same IdempotencyKey adds only
// the missing copies.
func (c *Client) PublishToExchange(ctx context.Context, exchange string, m Message) (Result, error) {
	return c.publishMessage(ctx, destination{exchange, true}, m)
}

// destination is the queue or the exchange of a producer.
type destination struct {
	name     string
	exchange bool
}

// Copy is the result of a message to an exchange in one queue. Its fields are those of Result.
type Copy struct {
	Queue     string
	Outcome   Outcome // never Partial
	Evidence  wire.Evidence
	Committed bool
	Offset    uint64
	Term      uint64
	Repeat    bool
	Err       *wire.Error
}

// Copies returns the result in each queue that an exchange has routed the message to. It is empty for a message to a
// queue, and if the exchange refused the message as a whole or did not answer.
func (r Result) Copies() []Copy {
	if r.copies == nil {
		return nil
	}
	list := make([]Copy, len(*r.copies))
	for i, c := range *r.copies {
		outcome, _ := copies.Combine((*r.copies)[i : i+1])
		list[i] = Copy{
			Queue: c.Queue, Outcome: Outcome(outcome), Evidence: c.Evidence, Committed: c.Evidence.Replicas > 0,
			Offset: c.Offset, Term: c.Term, Repeat: c.Repeat,
		}
		if outcome != copies.OK {
			list[i].Err = &wire.Error{Code: c.Code, Detail: c.Detail}
		}
	}
	return list
}

// copiesMax is more than the queues of any cluster.
const copiesMax = 1 << 18

// routed collects the copies of a message, and answers it after its last ROUTED frame.
func (p *Producer) routed(s *producerStream, f *wire.Routed) error {
	list := f.Copies
	if s.routed != nil {
		list = append(s.routed, list...)
	}
	if !p.exchange || len(list) > copiesMax {
		return protocolError("unexpected ROUTED for sequence %d", f.Seq)
	}
	if s.routed = nil; f.More {
		s.routed = list
		return nil
	}
	short := false
	err := p.finish(s, f.Seq, 1, func(_ uint64, u *slot) Result {
		for i := range list {
			if c := &list[i]; c.Answer == wire.TypeEvidence && !c.Evidence.Covers(u.want) {
				short = true
				*c = wire.Copy{
					Queue: c.Queue, Answer: wire.TypeIndeterminate, Code: wire.Malformed,
					Detail: "the broker confirmed " + c.Evidence.String() + " where " + u.want.String() + " was requested",
				}
			}
		}
		return resultOf(list, u.doubt)
	})
	if err == nil && short {
		err = protocolError("the evidence is weaker than requested")
	}
	return err
}

// resultOf returns the result of a message with these copies. doubt is why an earlier attempt may have stored copies,
// or wire.OK. Such an attempt makes the refused copies indeterminate.
func resultOf(list []wire.Copy, doubt wire.Code) Result {
	repeat := true
	for i := range list {
		c := &list[i]
		if doubt != wire.OK && c.Answer == wire.TypeRefused && c.Code != wire.KeyConflict {
			c.Detail = refusedAgain(c.Code, c.Detail)
			c.Answer, c.Code = wire.TypeIndeterminate, doubt
		}
		repeat = repeat && c.Repeat
	}
	outcome, evidence := copies.Combine(list)
	r := Result{Outcome: Outcome(outcome), Evidence: evidence, Repeat: repeat, copies: &list}
	switch r.Outcome {
	case OK:
	case BelowRequest:
		r.Err = failureOf(list, wire.TypeBelow)
	case Indeterminate:
		r.Err = failureOf(list, wire.TypeIndeterminate)
	case Refused:
		r.Err = failureOf(list, wire.TypeRefused)
	case Partial:
		r.Err = failureOf(list, wire.TypeRefused)
		r.Err.Code = wire.PartlyStored
	}
	return r
}

// namedMax is how many queues an error names.
const namedMax = 5

// failureOf returns the error of the first copy with an answer, and names the queues of all such copies.
func failureOf(list []wire.Copy, answer wire.Type) *wire.Error {
	failed := slices.DeleteFunc(slices.Clone(list), func(c wire.Copy) bool { return c.Answer != answer })
	var names []string
	for _, c := range failed[:min(len(failed), namedMax)] {
		names = append(names, strconv.Quote(c.Queue)+" ("+c.Code.String()+")")
	}
	if len(failed) > namedMax {
		names = append(names, "and others")
	}
	detail := fmt.Sprintf("%d of %d queues: %s", len(failed), len(list), strings.Join(names, ", "))
	if failed[0].Detail != "" {
		detail += ". " + failed[0].Detail
	}
	return &wire.Error{Code: failed[0].Code, Detail: detail}
}

// Priority returns the message's priority.
func (d *Delivery) Priority() uint8 { return d.Headers.Priority() }

// Group returns the name of the message's group, or "".
func (d *Delivery) Group() string { return d.Headers.Get(wire.HeaderGroup) }

// Exchange returns the exchange that the message was published to, or "".
func (d *Delivery) Exchange() string { return d.Headers.Get(wire.HeaderExchange) }

// RoutingKey returns the key with which the message was published to an exchange.
func (d *Delivery) RoutingKey() string { return d.Headers.Get(wire.HeaderRoutingKey) }

// Priority returns the message's priority.
func (j Job) Priority() uint8 { return j.Headers.Priority() }

// Group returns the name of the message's group, or "".
func (j Job) Group() string { return j.Headers.Get(wire.HeaderGroup) }

// Exchange returns the exchange that the message was published to, or "".
func (j Job) Exchange() string { return j.Headers.Get(wire.HeaderExchange) }

// RoutingKey returns the key with which the message was published to an exchange.
func (j Job) RoutingKey() string { return j.Headers.Get(wire.HeaderRoutingKey) }
