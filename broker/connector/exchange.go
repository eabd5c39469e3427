package connector

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/copies"
)

// lossUnroutable means that a source drops a message that its exchange routes to no queue. Without it, the source
// waits at that message.
const lossUnroutable = "unroutable"

// Reach is what the queues know that a source's exchange can reach with any routing key.
type Reach struct {
	// Queues are those that have answered, oldest first.
	Queues []string
	// Failure says why another one has not answered, or is nil.
	Failure error
	// Producers are the producer ids of the queues that have answered.
	Producers []string
	// Progress returns how far any of them has the messages that were published to the exchange with a producer id.
	Progress func(id string) driver.Progress
}

// route is where a source publishes, if that is an exchange. It is zero for a queue.
type route struct {
	exchange string
	key      string // if empty, each message has its own
	drops    bool   // the spec allows lossUnroutable
}

func parseRoute(s control.ConnectorSpec) (route, error) {
	r := route{s.Exchange, s.RoutingKey, slices.Contains(splitLosses(s.Loss), lossUnroutable)}
	switch {
	case s.Exchange == "" && s.Queue == "":
		return r, &SpecError{"spec.queue", "is empty"}
	case s.Exchange == "" && r.drops:
		return r, &SpecError{"spec.loss", fmt.Sprintf("has %q, which is only for a source with spec.exchange",
			lossUnroutable)}
	case s.Exchange != "" && (s.Queue != "" || s.Direction != "source"):
		return r, &SpecError{"spec.exchange", "is only for a source without spec.queue"}
	}
	return r, nil
}

// routed reports whether the connector publishes to an exchange.
func (r route) routed() bool { return r.exchange != "" }

// producerID returns the id with which a source publishes to the exchange, in place of its id in a queue. A queue
// compares the headers of a repeated sequence, so each routing key of the spec needs its own.
func (r route) producerID(uid uint64, id string) string {
	return copies.ConnectorID(uid, id+"\x00"+r.key)
}

// keyOf returns the routing key of a message with these headers.
func (r route) keyOf(h wire.Headers) string { return cmp.Or(r.key, h.Get(driver.HeaderKey)) }

// unfitness returns why the exchange can never take a message with these headers, or nil.
func (r route) unfitness(h wire.Headers) error {
	key := r.keyOf(h)
	if len(key) > wire.RoutingKeyMax {
		return fmt.Errorf("its key has %d bytes, and the limit of a routing key is %d", len(key), wire.RoutingKeyMax)
	}
	return h.Lower().With(wire.HeaderRoutingKey, key).With(wire.HeaderExchange, r.exchange).Validate()
}

// reach asks the queues behind the exchange.
func (c *runner) reach(ctx context.Context) *Reach {
	if c.o.Reach == nil {
		return &Reach{Progress: func(string) driver.Progress { return driver.Progress{} }}
	}
	return new(c.o.Reach(ctx))
}

// progress returns the position of a producer id. A position that is too low only repeats messages, which the queues
// recognize. But a source without any takes its start for the first, so that answer needs all queues.
func (r *Reach) progress(id string) (driver.Progress, error) {
	p := r.Progress(id)
	if p.Partial = true; p.Highest == 0 {
		return p, r.Failure
	}
	return p, nil
}

// isDropped reports whether a message matched no queue, and was allowed to.
func isDropped(r client.Result) bool { return r.Outcome == client.OK && r.Evidence.IsZero() }

// droppedError is why a message with a routing key was dropped.
func droppedError(key string) error { return fmt.Errorf("its routing key %q reaches no queue", key) }

// asOneQueue returns the result that one queue would give in place of a message's copies, where there is one:
//   - wire.SequenceRetired, if each queue has either confirmed its copy or retired the sequence;
//   - wire.SequenceConflict, if any queue has another message under the sequence.
//
// It returns any other result unchanged.
func asOneQueue(r client.Result) client.Result {
	if r.Outcome == client.OK {
		return r
	}
	failed := slices.DeleteFunc(r.Copies(), func(c client.Copy) bool { return c.Outcome == client.OK })
	conflict := slices.IndexFunc(failed, func(c client.Copy) bool { return c.Err.Code == wire.SequenceConflict })
	other := slices.IndexFunc(failed, func(c client.Copy) bool { return c.Err.Code != wire.SequenceRetired })
	switch {
	case conflict >= 0:
		r.Outcome, r.Err = client.Refused, failed[conflict].Err
	case len(failed) > 0 && other < 0:
		r.Outcome, r.Err = client.Refused, failed[0].Err
	case other >= 0 && r.Err.Code == wire.SequenceRetired: // the error is that of the first copy
		r.Err = &wire.Error{Code: failed[other].Err.Code, Detail: r.Err.Detail}
	}
	return r
}
