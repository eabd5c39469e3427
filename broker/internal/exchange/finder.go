package exchange

import (
	"errors"
	"fmt"

	"weida/broker/control"
	"weida/broker/internal/amqp/properties"
	"weida/broker/wire"
	"weida/internal/protocol/routing"
)

// ErrStopped refuses a message that only stopped bindings would lead to a queue. It is shared, and must not be changed.
var ErrStopped = &wire.Error{Code: wire.Unroutable, Detail: "The bindings that match the routing key are stopped, " +
	"because no client that made them has the permissions; `weida status` names them"}

// Keys are the routing keys of a message. Each has at most routing.KeyMax bytes.
type Keys struct {
	First   string
	Further []string
}

// finder finds the queues of messages. It keeps what it has read from one version of the registry. The zero value is
// ready.
type finder struct {
	version uint64
	byUID   map[uint64]*destination
	delayed map[uint64]*destination   // like byUID, for the queues that a message reaches through a delayed exchange
	byName  map[string][]*destination // each list has one queue
	routed  []routing.Target          // reused by each message
}

// update forgets the queues of an earlier version of the registry.
func (f *finder) update(s *control.State) {
	if f.byUID == nil {
		f.byUID, f.byName = make(map[uint64]*destination), make(map[string][]*destination)
		f.delayed = make(map[uint64]*destination)
	}
	if f.version != s.Version() {
		f.version = s.Version()
		clear(f.byUID)
		clear(f.delayed)
		clear(f.byName)
	}
}

// route calls find with the registry. If find has deferred the routing, route does that without the registry's lock,
// and calls find again.
func (m *Message) route(keys Keys, find func(*control.State)) {
	for m.router.o.Read(find); m.deferral.Pending(); m.router.o.Read(find) {
		table := properties.Table{Headers: m.message.Headers}
		m.deferral.Run(routing.Message{
			FurtherKeys: keys.Further, Header: table.Lookup, HeaderType: table.Type, Absent: m.router.isAbsent,
		})
	}
	m.deferral = routing.Deferral{}
}

// isAbsent reports whether the queue with a uid is exclusive to a node that is down. It takes the registry's lock.
func (r *Router) isAbsent(uid uint64) (absent bool) {
	r.o.Read(func(s *control.State) {
		r.finder.update(s)
		_, exists := s.QueueOf(uid)
		absent = exists && r.finder.isAbsent(s, uid, r.o.Down)
	})
	return absent
}

// isAbsent is Router.isAbsent for a queue that exists. Behind a hash, its kept copy would be the message's only one.
func (f *finder) isAbsent(s *control.State, uid uint64, down func(fingerprint string) bool) bool {
	q := f.destination(s, routing.Target{UID: uid})
	return q.isExclusive() && down(q.exclusiveTo)
}

// route returns the queues that a message reaches from the exchange with a uid and a name. It is for the argument of
// Message.route.
func (f *finder) route(s *control.State, exchange uint64, name string, keys Keys, routed *Message) (
	[]*destination, *wire.Error,
) {
	f.update(s)
	routes, table, key := control.RoutesOf(s), properties.Table{Headers: routed.message.Headers}, keys.First
	if routes.IsInternal(exchange) {
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: fmt.Sprintf(
			"The exchange %.80q is internal, so only other exchanges and dead letters reach it", name)}
	}
	m := routing.Message{
		Key: key, FurtherKeys: keys.Further, Header: table.Lookup, HeaderType: table.Type, HeaderBytes: table.Bytes(),
		Deferral: &routed.deferral,
	}
	m.Absent = func(uid uint64) bool { return f.isAbsent(s, uid, routed.router.o.Down) }
	var err error
	switch f.routed, err = routes.RouteMessage(f.routed[:0], exchange, &m); {
	case errors.Is(err, routing.ErrTooManyTargets):
		return nil, &wire.Error{Code: wire.TooManyTargets, Detail: fmt.Sprintf("The routing key is %q", key)}
	case err != nil:
		return nil, unknownExchange(name)
	case len(f.routed) == 0 && routes.WouldRoute(exchange, &m):
		return nil, ErrStopped
	case len(f.routed) == 0:
		return nil, &wire.Error{Code: wire.Unroutable, Detail: fmt.Sprintf(
			"The routing key %q reaches no queue from the exchange %q", key, name)}
	}
	list := make([]*destination, len(f.routed))
	for i, t := range f.routed {
		list[i] = f.destination(s, t)
	}
	return list, nil
}

func (f *finder) destination(s *control.State, t routing.Target) *destination {
	known := f.byUID
	if t.Delayed {
		known = f.delayed
	}
	if known[t.UID] == nil {
		q, _ := s.QueueOf(t.UID) // a binding ends with its queue
		known[t.UID] = newDestination(s, &q)
		known[t.UID].delayed = t.Delayed
	}
	return known[t.UID]
}

// queue returns a list with the queue of a name, or nil if that is missing or being deleted. The list is shared.
func (f *finder) queue(s *control.State, name string) []*destination {
	f.update(s)
	if list := f.byName[name]; list != nil {
		return list
	}
	q, ok := s.Queue(name)
	if !ok || q.Metadata.DeletionTimestamp != 0 {
		return nil
	}
	list := []*destination{newDestination(s, &q)}
	f.byName[q.Metadata.Name] = list
	return list
}

// destination is a queue as the registry describes it. It never changes.
type destination struct {
	name        string
	uid         uint64
	offer       wire.Evidence
	messageMax  uint64 // 0 if only the nodes limit a body
	zeroLimit   bool   // its maximum length or its time to live is 0
	restoring   bool   // it takes no copies until a restore has loaded it
	stream      bool
	delayed     bool   // the messages that have this destination have passed a delayed exchange
	exclusiveTo string // the fingerprint of the node of an exclusive queue; otherwise ""
}

func newDestination(s *control.State, q *control.Queue) *destination {
	spec := &q.Spec
	offer := wire.Replicated(uint32(max(spec.Replicas, 1)), wire.Flushed)
	if spec.Durability == control.Written {
		offer.Persistence = wire.Written
	}
	d := &destination{name: q.Metadata.Name, uid: q.Metadata.UID, offer: offer, messageMax: spec.Limits.MessageBytes}
	d.zeroLimit = spec.Delivery.MaxLengthZero || spec.Delivery.MaxLengthBytesZero || spec.Delivery.TTLZero
	d.restoring = spec.Restoring
	d.stream = spec.Stream
	if spec.IsExclusive() {
		node, _ := s.Node(spec.Lifetime.Exclusive.Node) // the queue ends with its node
		d.exclusiveTo = node.Spec.Fingerprint
	}
	return d
}

// check refuses a want or a size that the queue would refuse.
func (q *destination) check(want wire.Want, size uint64) *wire.Error {
	switch {
	case !want.IsZero() && !q.offer.Covers(want):
		return &wire.Error{Code: wire.NotOffered, Detail: fmt.Sprintf(
			"Wanted %v, but the bound queue %q offers at most %v", want, q.name, q.offer)}
	case q.messageMax > 0 && size > q.messageMax:
		return &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf(
			"It has %d bytes; the limit of the bound queue %q is %d (its limits.messageBytes)", size, q.name, q.messageMax)}
	}
	return nil
}
