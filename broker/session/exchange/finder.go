package exchange

import (
	"fmt"

	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
)

// ErrStopped refuses a message that only stopped bindings would lead to a queue. It is shared, and must not be changed.
var ErrStopped = &wire.Error{Code: wire.Unroutable, Detail: "The bindings that match the routing key are stopped, " +
	"because no client that made them has the permissions; `weida status` names them"}

// ErrOutdated refuses a message of a Sender that reaches no queue while the node's bindings may be old. It is shared,
// and must not be changed.
var ErrOutdated = &wire.Error{Code: wire.Unroutable, Detail: "The message reaches no queue by this node's bindings, " +
	"and no leader of the control group confirms that those are current"}

// errOutdatedRetry is ErrOutdated for other publishers.
var errOutdatedRetry = &wire.Error{Code: wire.NoQuorum, Detail: ErrOutdated.Detail}

// Keys are the routing keys of a message. Each has at most routing.KeyMax bytes.
type Keys struct {
	First   string
	Further []string
}

// finder finds the queues of messages. It keeps what it has read from one version of the registry. The zero value is
// ready.
type finder struct {
	version uint64
	byWay   map[routing.Target]*destination
	byName  map[string][]*destination // each list has one queue
	routed  []routing.Target          // reused by each message
}

// update forgets the queues of an earlier version of the registry.
func (f *finder) update(s *control.State) {
	if f.byWay == nil {
		f.byWay, f.byName = make(map[routing.Target]*destination), make(map[string][]*destination)
	}
	if f.version != s.Version() {
		f.version = s.Version()
		clear(f.byWay)
		clear(f.byName)
	}
}

// route calls find with the registry. If find has deferred the routing, route does that without the registry's lock,
// and calls find again.
func (m *Message) route(find func(*control.State)) {
	for m.router.o.Read(find); m.deferral.Pending(); m.router.o.Read(find) {
		m.deferral.Run(m.readable())
	}
	m.deferral = routing.Deferral{}
}

// readable returns what exchanges read of the message.
func (m *Message) readable() routing.Message {
	table := &properties.Table{Headers: m.message.Headers}
	read := routing.Message{
		Key: m.keys.First, FurtherKeys: m.keys.Further, Header: table.Lookup, HeaderType: table.Type,
		HeaderBytes: table.Bytes(), Deferral: &m.deferral, Absent: m.avoids,
	}
	if !m.asIfDue {
		read.AsksDelay = m.asksDelay
	}
	return read
}

// route returns the queues that a message reaches from its exchange. It is for the argument of Message.route.
func (f *finder) route(s *control.State, routed *Message) ([]*destination, *wire.Error) {
	f.update(s)
	routes, name := control.RoutesOf(s), routed.exchange
	exchange, _ := routes.Exchange(name)
	if routes.IsInternal(exchange) && !routed.asIfDue {
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: fmt.Sprintf(
			"The exchange %.80q is internal, so only other exchanges and dead letters reach it", name)}
	}
	m := routed.readable()
	var err error
	switch f.routed, err = routes.RouteMessage(f.routed[:0], exchange, &m); {
	case err != nil:
		return nil, unknownExchange(name)
	case len(f.routed) == 0 && routes.WouldRoute(exchange, &m):
		return nil, ErrStopped
	case len(f.routed) == 0:
		return nil, routed.unroutable()
	}
	list := make([]*destination, len(f.routed))
	for i, t := range f.routed {
		if list[i] = f.destination(s, t); list[i] == nil {
			routed.awaitsQueue = true
			return nil, &wire.Error{Code: wire.NotReady, Detail: "Not stored: " + control.NoDelayQueue(t.Name)}
		}
	}
	return list, nil
}

// destination returns nil for a delayed exchange that has no queue yet.
func (f *finder) destination(s *control.State, t routing.Target) *destination {
	if d := f.byWay[t]; d != nil {
		return d
	}
	q, found := s.QueueOf(t.UID) // a binding ends with its queue
	if t.Holds {
		q, found = s.DelayQueue(t.Name)
	}
	if !found {
		return nil
	}
	d := newDestination(s, &q)
	d.holds = t.Holds
	d.marksRoutes = t.Holds && s.ClusterVersion() >= feature.RoutedDelays
	d.hashed = t.Hashed
	f.byWay[t] = d
	return d
}

// queue returns a list with the queue of a name, or nil if that is missing or being deleted. The list is shared.
func (f *finder) queue(s *control.State, name string) []*destination {
	f.update(s)
	if list := f.byName[name]; list != nil {
		return list
	}
	q, ok := s.Queue(name)
	if !ok || q.Metadata.DeletionTimestamp != 0 || q.Spec.Delays {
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
	lasting     bool   // it is not exclusive or auto-delete, and does not expire
	holds       bool   // it is the queue of a delayed exchange
	marksRoutes bool   // it holds, and all nodes can read schedule.MarkTemporary
	hashed      bool   // the messages that have this destination have passed a hash
	ownerless   bool   // it gets its copies, and does not count as a route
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
	d.lasting = spec.Lifetime == control.Lifetime{}
	d.ownerless = control.RoutesOf(s).IsOwnerless(q.Metadata.UID)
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
