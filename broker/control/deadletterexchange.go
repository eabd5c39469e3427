package control

import (
	"fmt"

	"weida/internal/cluster/feature"
	"weida/internal/protocol/routing"
	"weida/internal/varint"
)

// A queue may name an exchange instead of a dead-letter queue. That needs MaintenanceVersion. Below
// feature.RoutedDeadLetters, each dead letter goes to the one queue that its routing key reaches, and waits while it
// reaches none or several. deadletterroute.go has the rules from that version on.

const fieldDeadLetterExchange = "spec.delivery.deadLetterExchange"

// KeepsDeadLetters reports whether dead messages go to another queue. Otherwise they are removed.
func (p DeliveryPolicy) KeepsDeadLetters() bool {
	return p.DeadLetterQueue != "" || p.DeadLetterExchange != ""
}

// DeadLetterKey returns the routing key of all dead letters. If fixed is false, each keeps its own.
func (p DeliveryPolicy) DeadLetterKey() (key string, fixed bool) {
	return p.DeadLetterRoutingKey, p.DeadLetterRoutingKey != "" || p.DeadLetterEmptyKey
}

func (p DeliveryPolicy) withoutExchange() DeliveryPolicy {
	p.DeadLetterExchange, p.DeadLetterRoutingKey, p.DeadLetterEmptyKey = "", "", false
	return p
}

// exchangeFlaw returns the first invalid one of the fields of this file.
func (p *DeliveryPolicy) exchangeFlaw() (field, why string) {
	const keyField, emptyField = "spec.delivery.deadLetterRoutingKey", "spec.delivery.deadLetterEmptyKey"
	switch {
	case p.DeadLetterExchange == "" && p.DeadLetterRoutingKey != "":
		return keyField, "needs " + fieldDeadLetterExchange
	case p.DeadLetterExchange == "" && p.DeadLetterEmptyKey:
		return emptyField, "needs " + fieldDeadLetterExchange
	case p.DeadLetterExchange != "" && p.DeadLetterQueue != "":
		return fieldDeadLetterExchange, "and " + fieldDeadLetterQueue + " are both set: dead letters go to one of them"
	case p.DeadLetterEmptyKey && p.DeadLetterRoutingKey != "":
		return emptyField, "and " + keyField + " are both set: use one of them"
	}
	if why := flaw(p.DeadLetterExchange, 0, NameMax); why != "" {
		return fieldDeadLetterExchange, why
	}
	return keyField, flaw(p.DeadLetterRoutingKey, 0, routing.KeyMax)
}

// RouteDeadLetter returns the queue to which the dead-letter exchange of the queue with a uid leads a message with its
// own routing key, or why the message must wait. It has the rules of cluster version 7; see DeadLetterTargets.
func (s *State) RouteDeadLetter(uid uint64, key string) (_ Queue, whyNot string) {
	source := s.findUID(KindQueue, uid).queue
	if source == nil || source.Spec.Delivery.DeadLetterExchange == "" {
		return Queue{}, "the queue has no dead-letter exchange"
	}
	target, _, why := s.nextQueue(source, key)
	if target == nil {
		return Queue{}, why
	}
	if s.expiresForEver(source, key) {
		return Queue{}, fmt.Sprintf("the dead-letter exchange %q leads to the queue %q and into a cycle in which every "+
			"queue has a ttl, so messages would move for ever; remove the ttl of one", source.Spec.Delivery.DeadLetterExchange,
			target.Metadata.Name)
	}
	return target.clone(), ""
}

// nextQueue returns the queue that gets a dead letter with a routing key, and its key there. Otherwise it says why a
// dead-letter exchange leads to no single queue.
func (s *State) nextQueue(q *Queue, key string) (_ *Queue, nextKey, whyNot string) {
	p := &q.Spec.Delivery
	if p.DeadLetterExchange == "" {
		return s.queues[p.DeadLetterQueue], key, ""
	}
	if fixed, ok := p.DeadLetterKey(); ok {
		key = fixed
	}
	e := s.exchanges.byName[p.DeadLetterExchange]
	if e == nil {
		return nil, key, fmt.Sprintf("the dead-letter exchange %q does not exist; create it", p.DeadLetterExchange)
	}
	var found string
	switch targets, err := s.exchanges.routes.Route(nil, e.Metadata.UID, key); {
	case err != nil:
		found = "fails: " + err.Error()
	case len(targets) == 0:
		found = "reaches no queue; bind one"
	case len(targets) > 1:
		found = fmt.Sprintf("reaches %d queues, which needs cluster version %d; upgrade all nodes, or unbind all but one",
			len(targets), feature.RoutedDeadLetters)
	default:
		return s.queues[targets[0].Name], key, ""
	}
	return nil, key, fmt.Sprintf("the routing key %.255q in the dead-letter exchange %q %s", key, e.Metadata.Name, found)
}

// expiresForEver reports whether a dead letter returns to its queue through queues that all have a ttl, and would do so
// again and again.
func (s *State) expiresForEver(source *Queue, key string) bool {
	type visit struct {
		queue *Queue
		key   string
	}
	steps := make(map[visit]int)
	lastAtSource := 0
	for q := source; q != nil && q.Spec.Delivery.TTL != 0; q, key, _ = s.nextQueue(q, key) {
		if first, again := steps[visit{q, key}]; again {
			return lastAtSource >= first
		}
		if q == source {
			lastAtSource = len(steps)
		}
		steps[visit{q, key}] = len(steps)
	}
	return false
}

func (p *DeliveryPolicy) appendExchange(b []byte) []byte {
	return varint.AppendBool(appendText(appendText(b, p.DeadLetterExchange), p.DeadLetterRoutingKey), p.DeadLetterEmptyKey)
}

func (d *decoder) deadLetterExchange(p *DeliveryPolicy) {
	p.DeadLetterExchange, p.DeadLetterRoutingKey, p.DeadLetterEmptyKey = d.text(), d.text(), d.Bool()
}
