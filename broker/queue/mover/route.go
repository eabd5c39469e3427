package mover

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/deaths"
	"weida/broker/wire/routing"
)

// This file finds the queues that get a dead message.

// deadLetterRouter routes dead messages during one step of a Mover, and remembers the route of each key.
type deadLetterRouter struct {
	m      *Mover
	view   *queue.View
	policy control.DeliveryPolicy
	stamp  queue.MoveStamp
	// defaultKey is the routing key of the messages that have none of their own, or with fixed of all.
	defaultKey string
	fixed      bool
	replies    bool // a key may be an address of direct reply-to; see reply.go
	routes     map[routedBy]*deadLetterRoute
	// routesVersion is that of the registry's routes when the step began.
	routesVersion uint64
	// The last argument and result of recorded.
	lastOwedTo []uint64
	lastOwed   *deadLetterRoute
}

// deadLetterRoute has the targets of a routing key, the optional ones last, or says why there is none.
type deadLetterRoute struct {
	targets []deadLetterTarget
	why     *moveFailure
	// unmatched says that the dead-letter exchange exists, and that none of its bindings matches.
	unmatched bool
	// owed says that the queue has recorded the targets, and that the message is safe in another queue.
	owed bool
	// ended has the uids of those recorded targets that are deleted or unbound.
	ended []uint64
	// byHeaders says that the keys reach an exchange that reads headers, so that each message has a route of its own.
	byHeaders bool
	// requesters are the consumers of direct reply-to whose reply queues are among the targets, by the queue's name.
	requesters map[string][]uint64
	// requesterGone says that all keys are addresses, and that the registry lacks their reply queues.
	requesterGone bool
}

// deadLetterTarget is a queue that gets dead letters.
type deadLetterTarget struct {
	control.Queue
	// sufficient says that a copy in this queue is as safe as its original, which may therefore be removed.
	sufficient bool
	// optional says that the queue is exclusive, and weaker than the source. No original waits for it.
	optional bool
	// replies says that the queue is a node's queue for direct reply-to.
	replies bool
	// behindDelay says that the queue is that of a delayed exchange, or that the message reaches it only through one.
	behindDelay bool
	// hashed says that it reaches the queue through an exchange that hashes.
	hashed bool
}

func (m *Mover) newRouter() *deadLetterRouter {
	spec := m.q.Spec()
	r := &deadLetterRouter{m: m, view: m.q.View(), policy: spec.Delivery, routes: make(map[routedBy]*deadLetterRoute)}
	m.port.Registry(func(s *control.State) {
		r.routesVersion = control.RoutesOf(s).Version()
		m.wide.renew(wideBasis{s.Version(), spec.Delivery, spec.Replicas, spec.Durability})
	})
	if spec.Delays {
		r.stamp.Due = true
		return r
	}
	r.stamp.LargeHeaders = true
	r.stamp.DefaultExchangeIfAMQP = r.policy.DeadLetterExchange == ""
	if r.policy.DeadLetterExchange == "" {
		r.fixed = true
		r.stamp.DefaultExchange = spec.VirtualHost != ""
		r.allowReplies()
		return r
	}
	prefix, byKey := r.policy.DefaultExchangePrefix()
	m.port.Registry(func(s *control.State) {
		_, exists := s.Exchange(r.policy.DeadLetterExchange)
		byKey = byKey && !exists
	})
	switch r.defaultKey, r.fixed = r.policy.DeadLetterKey(); {
	case r.fixed:
	case byKey:
		r.defaultKey = strings.TrimPrefix(m.q.Name(), prefix)
	default:
		r.defaultKey = r.nameAsKey(spec.VirtualHost)
	}
	if r.stamp.DefaultExchange = byKey; byKey {
		r.allowReplies()
	} else {
		r.stamp.Exchange, r.stamp.RoutingKey, r.stamp.Fixed = r.policy.DeadLetterExchange, r.defaultKey, r.fixed
	}
	return r
}

// nameAsKey returns the queue's name as an AMQP client knows it, without the virtual host. If the spec names no host,
// the host may be a prefix that the exchange's name has too.
func (r *deadLetterRouter) nameAsKey(host string) string {
	switch name := r.m.q.Name(); {
	case host == "/":
		return name
	case host != "":
		return strings.TrimPrefix(name, host+"/")
	case r.routeKey(name).why == nil:
		return name
	default:
		return withoutSharedPath(name, r.policy.DeadLetterExchange)
	}
}

// withoutSharedPath removes from a name the longest prefix that ends with "/" and that the other name has too.
func withoutSharedPath(name, other string) string {
	for end := strings.LastIndexByte(name, '/'); end >= 0; end = strings.LastIndexByte(name[:end], '/') {
		if strings.HasPrefix(other, name[:end+1]) {
			return name[end+1:]
		}
	}
	return name
}

// routedBy is a message's own routing key.
type routedBy struct {
	key     string
	further string // the value of routing.HeaderFurtherKeys
	routed  bool   // it has a key, even if that is empty
}

func routingOf(h wire.Headers) routedBy {
	key := h.Get(wire.HeaderRoutingKey)
	return routedBy{key, h.Get(routing.HeaderFurtherKeys), key != "" || h.Get(wire.HeaderExchange) != ""}
}

// or returns the message's own key, or the other one if it has none.
func (own routedBy) or(other string) string {
	if own.routed {
		return own.key
	}
	return other
}

// route returns the targets of a message.
func (r *deadLetterRouter) route(msg *queue.Message) *deadLetterRoute {
	if owedTo := r.view.OwedTo(msg.Offset); owedTo != nil {
		return r.routeOwed(msg, owedTo)
	}
	return r.routeAnew(msg)
}

// routeAnew returns the targets of a message by the present bindings.
func (r *deadLetterRouter) routeAnew(msg *queue.Message) *deadLetterRoute {
	keys := routedBy{key: r.defaultKey}
	if !r.fixed {
		past, f := r.m.pastOf(msg)
		if f != nil {
			return &deadLetterRoute{why: f}
		}
		keys = routedBy{key: past.own.or(r.defaultKey), further: past.own.further}
	}
	if route := r.routeKeys(keys); !route.byHeaders {
		return route
	}
	return r.routeHeaders(msg, keys)
}

func (r *deadLetterRouter) routeKey(key string) *deadLetterRoute {
	return r.routeKeys(routedBy{key: key})
}

// routeKeys returns the route of all messages with some keys.
func (r *deadLetterRouter) routeKeys(keys routedBy) *deadLetterRoute {
	route := cmp.Or(r.routes[keys], r.m.wide.byKeys[keys])
	if route != nil {
		return route
	}
	byHeaders := false
	reads := func() bool {
		byHeaders = true
		return false
	}
	m := routing.Message{Header: func(string) (string, bool) { return "", reads() }}
	if !r.stamp.Due {
		m.AsksDelay = reads
	}
	route = r.lookUp(keys, m)
	if byHeaders {
		route = &deadLetterRoute{byHeaders: true}
	}
	route = r.m.wide.keep(keys, route)
	r.routes[keys] = route
	return route
}

// routeHeaders returns the route of one message through a headers exchange. It reads the headers of a message that
// reaches no queue only once for each version of the routes.
func (r *deadLetterRouter) routeHeaders(msg *queue.Message, keys routedBy) *deadLetterRoute {
	past, f := r.m.pastOf(msg)
	switch {
	case f != nil:
		return &deadLetterRoute{why: f}
	case past.unrouted != nil && past.routesVersion == r.routesVersion && past.exchange == r.policy.DeadLetterExchange:
		return past.unrouted
	}
	headers, err := r.m.source.headersOf(msg)
	if err != nil {
		return &deadLetterRoute{why: unreadable(msg.Offset, err)}
	}
	readable := r.readable(msg, headers, &past)
	route := r.lookUp(keys, readable)
	if past.asksForDelay && readable.AsksDelay != nil {
		route = cmp.Or(r.begunRoute(msg, keys, readable, route), route)
	}
	if route.why != nil && route.why.code == wire.UnknownQueue && !past.asksForDelay && !past.mayEnd() {
		past.unrouted, past.routesVersion, past.exchange = route, r.routesVersion, r.policy.DeadLetterExchange
		r.m.pasts.byOffset[msg.Offset] = past
	}
	return route
}

// readable returns what exchanges read of a message, apart from its keys.
func (r *deadLetterRouter) readable(msg *queue.Message, h wire.Headers, past *messagePast) routing.Message {
	if r.stamp.Due {
		return r.readableDue(h, past)
	}
	died := deaths.Add(deaths.Of(h), deaths.Death{
		Queue: r.m.q.Name(), Reason: msg.Dead.String(), Time: math.MaxInt64, Exchange: h.Get(wire.HeaderExchange),
	})
	m := properties.DeadLetter(h, died, r.m.q.Spec().VirtualHost+"/")
	m.AsksDelay = func() bool { return past.asksForDelay }
	return m
}

// lookUp asks the registry and not the adopted spec, because only the registry has a policy together with the client
// that set it. If the message has no target, the code of the failure is wire.UnknownQueue.
func (r *deadLetterRouter) lookUp(keys routedBy, m routing.Message) *deadLetterRoute {
	m.Key, m.FurtherKeys, m.Deferral = keys.key, routing.SplitKeys(keys.further), new(routing.Deferral)
	m.Absent = func(uid uint64) (optional bool) { // for the Deferral, which runs without the registry's lock
		r.m.port.Registry(func(s *control.State) { optional = r.m.isOptional(s, uid) })
		return optional
	}
	for {
		if route := r.readRoute(m); !m.Deferral.Run(m) {
			return route
		}
	}
}

// isOptional reports whether a dead letter would stay in its queue if it reached only the queue with a uid. A hash
// prefers the others, because it would later give the same message to one of them.
func (m *Mover) isOptional(s *control.State, uid uint64) bool {
	q, exists := s.QueueOf(uid)
	return exists && q.Spec.IsExclusive() && m.strength(s).rate(&q).optional
}

// readRoute is one attempt of lookUp.
func (r *deadLetterRouter) readRoute(m routing.Message) *deadLetterRoute {
	route := new(deadLetterRoute)
	r.m.port.Registry(func(s *control.State) {
		m.Absent = func(uid uint64) bool { return r.m.isOptional(s, uid) }
		route.why = r.checkPolicy(s)
		if route.why == nil {
			route.targets, route.why = r.allTargets(s, m)
			r.markWays(s, m, route)
			route.unmatched = route.why != nil && r.matchesNothing(s, m)
			awaitOwner(s, route)
			if r.replies {
				r.addRequester(s, &m, route)
			}
		}
	})
	return route
}

// awaitOwner makes a message wait whose targets are all ownerless. Within seconds, those have an owner or are deleted.
func awaitOwner(s *control.State, route *deadLetterRoute) {
	owned := func(t deadLetterTarget) bool { return !control.RoutesOf(s).IsOwnerless(t.Metadata.UID) }
	if route.why == nil && !slices.ContainsFunc(route.targets, owned) {
		*route = deadLetterRoute{why: failure(wire.NotReady, "the queue %q has lost its consumer",
			route.targets[0].Metadata.Name)}
	}
}

// checkPolicy returns why no dead message may be moved now, or nil.
func (r *deadLetterRouter) checkPolicy(s *control.State) *moveFailure {
	uid := uint64(r.m.q.ID())
	source, _ := s.QueueOf(uid)
	switch have := &source.Spec.Delivery; {
	case !r.policy.KeepsDeadLetters(): // the log has another policy than the spec, for a moment
		return failure(wire.NotReady, "this node has not learned the name of the dead-letter queue yet")
	case have.DeadLetterQueue != r.policy.DeadLetterQueue || have.DeadLetterExchange != r.policy.DeadLetterExchange:
		return failure(wire.NotReady, "the queue has yet to adopt its new dead-letter queue or exchange")
	case r.stamp.Due && (source.Spec.Restoring || s.Restoring()):
		return failure(wire.NotReady, "a restore has yet to make the bindings")
	case r.stamp.Due && source.Metadata.DeletionTimestamp != 0:
		return failure(wire.NotReady, "the exchange was deleted")
	case have.DeadLetterRoutingKey != r.policy.DeadLetterRoutingKey,
		have.DeadLetterEmptyKey != r.policy.DeadLetterEmptyKey:
		return failure(wire.NotReady, "the queue has yet to adopt its new dead-letter routing key")
	}
	if why := s.DeadLettersDenied(uid); why != "" {
		return failure(wire.NotAllowed, "%s", why)
	}
	return nil
}

func (r *deadLetterRouter) allTargets(s *control.State, m routing.Message) ([]deadLetterTarget, *moveFailure) {
	queues, whyNot := s.DeadLetterTargets(uint64(r.m.q.ID()), m)
	if whyNot != "" {
		return nil, failure(wire.UnknownQueue, "%s", whyNot)
	}
	var lasting, optional []deadLetterTarget
	source := r.m.strength(s)
	for i := range queues {
		switch t := source.rate(&queues[i]); {
		case t.replies: // only an address leads there
		case t.optional:
			optional = append(optional, t)
		default:
			lasting = append(lasting, t)
		}
	}
	if lasting == nil && optional == nil {
		return nil, failure(wire.UnknownQueue, "the queue %q takes only replies to an address of direct reply-to; let the "+
			"dead letters reach another queue", queues[0].Metadata.Name)
	}
	return append(lasting, optional...), nil
}

// stillLeadsTo reports whether the dead messages of the move under way may go to its target.
func (m *Mover) stillLeadsTo(move *queue.Move) bool {
	targets := m.newRouter().route(&move.Messages[0].Message).targets
	return slices.ContainsFunc(targets, func(t deadLetterTarget) bool { return t.Metadata.UID == move.Target })
}
