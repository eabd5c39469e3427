package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// From feature.RoutedDeadLetters on, a dead letter goes to every queue that a publish to its exchange would reach.

// DefaultExchange, as a dead-letter exchange, leads each message to the queue that its routing key names. The name may
// follow a prefix that ends with "/", which then precedes the key too. A real exchange of that name takes its place.
const DefaultExchange = "amq.default"

// DefaultExchangePrefix returns what precedes DefaultExchange in the name of the dead-letter exchange. ok is false if
// that has another name.
func (p DeliveryPolicy) DefaultExchangePrefix() (prefix string, ok bool) {
	prefix, ok = strings.CutSuffix(p.DeadLetterExchange, DefaultExchange)
	return prefix, ok && (prefix == "" || strings.HasSuffix(prefix, "/"))
}

func (s *State) routesDeadLetters() bool { return s.ClusterVersion() >= feature.RoutedDeadLetters }

// deadLettersByKey reports whether the routing keys of a queue's dead letters name their targets.
func (s *State) deadLettersByKey(q *Queue) bool {
	_, ok := q.Spec.Delivery.DefaultExchangePrefix()
	return ok && s.routesDeadLetters() && s.exchanges.byName[q.Spec.Delivery.DeadLetterExchange] == nil
}

// DeadLetterTargets returns the queues that get a dead letter of the queue with a uid, or why there is none. m has the
// message's own routing keys. The caller also asks DeadLettersDenied.
func (s *State) DeadLetterTargets(uid uint64, m routing.Message) (_ []Queue, whyNot string) {
	source := s.findUID(KindQueue, uid).queue
	if source == nil || !source.Spec.Delivery.KeepsDeadLetters() {
		return nil, "the queue has no dead-letter queue or exchange"
	}
	p := &source.Spec.Delivery
	if fixed, ok := p.DeadLetterKey(); ok {
		m.Key, m.FurtherKeys = fixed, nil
	}
	if s.deadLettersByKey(source) {
		return s.targetsByKeys(source, &m)
	}
	whyNot = cmp.Or(s.leavesHost(source, KindExchange, p.DeadLetterExchange),
		s.leavesHost(source, KindQueue, p.DeadLetterQueue))
	switch {
	case whyNot != "":
		return nil, whyNot
	case source.Spec.Delays && s.exchanges.byName[p.DeadLetterExchange] == nil:
		return nil, fmt.Sprintf("the delayed exchange %q has ended; its due messages wait for the next exchange of "+
			"that name, those of AMQP for a few minutes", p.DeadLetterExchange)
	case source.Spec.Delays:
		return s.boundTargets("delayed exchange", p.DeadLetterExchange, &m)
	case p.DeadLetterExchange != "":
		return s.boundTargets("dead-letter exchange", p.DeadLetterExchange, &m)
	case s.queues[p.DeadLetterQueue] == nil || s.queues[p.DeadLetterQueue].isPool():
		return nil, fmt.Sprintf("the dead-letter queue %q does not exist; %s", p.DeadLetterQueue, createFor(source))
	}
	return []Queue{s.located(s.queues[p.DeadLetterQueue])}, ""
}

// targetsByKeys returns the queues that the keys of a message name, or why its first key names none.
func (s *State) targetsByKeys(source *Queue, m *routing.Message) (list []Queue, whyNot string) {
	list, whyNot = s.targetByKey(source, m.Key)
	for _, key := range slices.Compact(slices.Sorted(slices.Values(m.FurtherKeys))) {
		if further, why := s.targetByKey(source, key); why == "" && key != m.Key {
			list, whyNot = append(list, further...), ""
		}
	}
	return list, whyNot
}

// targetByKey checks the permission before it tells whether the queue exists.
func (s *State) targetByKey(source *Queue, key string) (_ []Queue, whyNot string) {
	if key == "" {
		return nil, "the empty routing key names no queue in the default exchange; name a dead-letter queue instead"
	}
	prefix, _ := source.Spec.Delivery.DefaultExchangePrefix()
	name, setBy := prefix+key, source.Status.SetBy
	mayPublish := func(setter string) bool {
		c := s.clients.byName[setter]
		return setter == "" || c != nil && (c.Spec.Role == AdminRole ||
			Covers(c.Spec.Publish, name) && Covers(c.Spec.Consume, source.Metadata.Name))
	}
	if !mayPublish(setBy) && !slices.ContainsFunc(s.otherSetters[source.Metadata.UID], mayPublish) {
		return nil, fmt.Sprintf("the routing key %.255q names the queue %q, to which client %s may not publish; that "+
			"client set the dead-letter exchange, so give it the permission", key, name, setBy)
	}
	why := cmp.Or(s.leavesHost(source, KindQueue, name), s.leavesInheritedRoute(source, name, mayPublish))
	if why != "" {
		return nil, why
	}
	if q := s.queues[name]; q != nil && !q.Spec.Delays && !q.Spec.IsPool {
		return []Queue{s.located(q)}, ""
	}
	return nil, fmt.Sprintf("the routing key %.255q names the queue %q, which does not exist; %s", key, name,
		createFor(source))
}

// createFor advises to create a queue that can take the dead letters of source.
func createFor(source *Queue) string {
	if source.Spec.Replicas > 1 {
		return fmt.Sprintf("create it with --replicas %d", source.Spec.Replicas)
	}
	return "create it"
}

// boundTargets returns the queues to which an exchange leads a message. role is what whyNot calls the exchange.
func (s *State) boundTargets(role, exchange string, m *routing.Message) (list []Queue, whyNot string) {
	t := &s.exchanges
	e := t.byName[exchange]
	if e == nil {
		return nil, fmt.Sprintf("the dead-letter exchange %q does not exist; create it, and bind a queue to it", exchange)
	}
	targets, err := t.routes.RouteMessage(nil, e.Metadata.UID, m)
	for _, target := range targets {
		if !target.Holds {
			list = append(list, s.located(s.queues[target.Name]))
		} else if q, ok := s.DelayQueue(target.Name); ok {
			list = append(list, q)
		} else {
			return nil, NoDelayQueue(target.Name)
		}
	}
	where := fmt.Sprintf("the routing key %.255q in the %s %q", m.Key, role, exchange)
	switch {
	case err != nil:
		return nil, fmt.Sprintf("%s fails: %v; change the bindings, or set deadLetterRoutingKey", where, err)
	case len(list) == 0 && t.routes.WouldRoute(e.Metadata.UID, m):
		return nil, where + " has only stopped bindings; `weida get bindings` says why, and `weida bind` starts them again"
	case len(list) == 0 && e.Spec.Type.hashes():
		return nil, fmt.Sprintf("the %s %q leads a message to no queue; bind one with `weida bind`", role, exchange)
	case len(list) == 0 && e.Spec.Type == ExchangeHeaders:
		return nil, fmt.Sprintf("no binding of the %s %q matches a message's headers; add one with `weida bind`", role,
			exchange)
	case len(list) == 0:
		return nil, where + " reaches no queue; bind one with `weida bind`, and give that key as --key"
	}
	return list, ""
}

// DeadLettersReach reports whether dead letters of the queue with the uid from can get to the queue with the uid to, by
// any number of moves and with any routing key.
func (s *State) DeadLettersReach(from, to uint64) bool {
	seen, pending := map[uint64]bool{from: true}, []uint64{from}
	visit := func(uid uint64) {
		if !seen[uid] {
			seen[uid], pending = true, append(pending, uid)
		}
	}
	for ; len(pending) > 0 && !seen[to]; pending = pending[1:] {
		if q := s.findUID(KindQueue, pending[0]).queue; q != nil {
			s.visitDeadLetterTargets(q, visit)
			continue
		}
		for next := range s.exchanges.routes.Next(pending[0]) {
			visit(next.UID)
		}
	}
	return seen[to]
}

// visitDeadLetterTargets passes the uid of a queue's dead-letter exchange, or of each queue that can get its dead
// letters without one.
func (s *State) visitDeadLetterTargets(q *Queue, visit func(uid uint64)) {
	p := &q.Spec.Delivery
	if e := s.exchanges.byName[p.DeadLetterExchange]; e != nil {
		visit(e.Metadata.UID)
	} else if target := s.queues[p.DeadLetterQueue]; target != nil {
		visit(target.Metadata.UID)
	} else if prefix, ok := p.DefaultExchangePrefix(); ok {
		for name, target := range s.queues {
			if strings.HasPrefix(name, prefix) {
				visit(target.Metadata.UID)
			}
		}
	}
}
