package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// A dead-letter queue and a connector move messages on behalf of the client that set them. Status.SetBy names that
// client, and they work only while it has the permissions that it needed to set them.

// Covers reports whether a list of permissions includes a queue. An entry is a name, a prefix followed by "*", or
// "*@/" for the default virtual host.
func Covers(patterns []string, queue string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if prefix, ok := strings.CutSuffix(pattern, routing.DefaultHostPattern); ok {
			return strings.HasPrefix(queue, prefix) && !strings.Contains(queue, "/") &&
				!strings.HasPrefix(queue, routing.ReplyQueuePrefix)
		}
		if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
			return strings.HasPrefix(queue, prefix)
		}
		return pattern == queue
	})
}

// DeadLettersDenied returns why the dead messages of the queue with a uid may not go to its dead-letter queue, or "".
func (s *State) DeadLettersDenied(uid uint64) string {
	if o := s.findUID(KindQueue, uid); o.queue != nil {
		return s.denial(o)
	}
	return ""
}

// setterDenial returns why the client of a name may not set a connector or a queue's dead-letter route, or "". The
// empty name stands for a key of the trust list.
func (s *State) setterDenial(t *ClientTable, name string, o object) string {
	switch c := t.byName[name]; {
	case name == "":
	case c == nil:
		return "does not exist"
	case c.Spec.Role == AdminRole:
	case o.connector != nil:
		return "no longer has the role admin"
	case !s.deadLettersByKey(o.queue) && !c.Spec.mayPublishDeadLetters(&o.queue.Spec.Delivery):
		return "may no longer publish there"
	case !Covers(c.Spec.Consume, o.meta.Name):
		return "may no longer consume from this queue"
	}
	return ""
}

// denial returns what the client that set a connector or a dead-letter queue has lost, or "".
func (s *State) denial(o object) string {
	name := o.status.SetBy
	lost := s.setterDenial(&s.clients, name, o)
	if lost == "" {
		return ""
	}
	if o.connector != nil {
		return fmt.Sprintf("it was set by client %s, which %s; apply the connector again as an admin", name, lost)
	}
	return fmt.Sprintf("the %s was set by client %s, which %s; apply this queue again with a key that has the "+
		"permissions", o.queue.Spec.Delivery.deadLetterTarget(), name, lost)
}

func (s *ClientSpec) mayPublishDeadLetters(p *DeliveryPolicy) bool {
	if p.DeadLetterExchange != "" {
		return Covers(s.Exchanges.Publish, p.DeadLetterExchange)
	}
	return Covers(s.Publish, p.DeadLetterQueue)
}

// deadLetterTarget names the dead-letter queue or exchange.
func (p *DeliveryPolicy) deadLetterTarget() string {
	if p.DeadLetterExchange != "" {
		return fmt.Sprintf("dead-letter exchange %q", p.DeadLetterExchange)
	}
	return fmt.Sprintf("dead-letter queue %q", p.DeadLetterQueue)
}

// sameDeadLetterRoute reports whether two policies send dead letters to the same place.
func sameDeadLetterRoute(a, b *DeliveryPolicy) bool {
	return a.DeadLetterQueue == b.DeadLetterQueue && string(a.appendExchange(nil)) == string(b.appendExchange(nil))
}

// setterAfter returns the Status.SetBy that a queue or connector has after an apply or a create. o is the resource
// before, if there is one. The sender takes over if it changes where messages go, or if the former client is denied.
func (s *State) setterAfter(m *Mutation, o object) string {
	switch {
	case s.ClusterVersion() < MaintenanceVersion || m.Queue != nil && !m.Queue.Delivery.KeepsDeadLetters():
		return ""
	case o.meta == nil || s.denial(o) != "" || m.reroutes(o):
		return m.By
	}
	return o.status.SetBy
}

// reroutes reports whether the mutation of a queue or a connector changes where that sends messages.
func (m *Mutation) reroutes(o object) bool {
	if o.queue != nil {
		host := o.queue.Spec.deadLetterHost()
		return !sameDeadLetterRoute(&o.queue.Spec.Delivery, &m.Queue.Delivery) ||
			(host != "" && host != m.Queue.deadLetterHost())
	}
	return !sameConnectorSpec(&o.connector.Spec, new(m.Connector.WithDefaults()))
}

func (m *Mutation) writeBy(add func([]byte)) {
	if m.By != "" {
		add(appendText(nil, m.By))
	}
}

func (m *Mutation) readBy(d *decoder) {
	if m.By = d.text(); m.By == "" {
		d.Fail("the name is empty")
	}
}

// writeSetters adds a uid and a client's name for each resource that has Status.SetBy, in order of uid.
func (s *State) writeSetters(add func([]byte)) {
	setters := make(map[uint64]string)
	for _, q := range s.ordered {
		if q.Status.SetBy != "" {
			setters[q.Metadata.UID] = q.Status.SetBy
		}
	}
	for _, c := range s.connectors {
		if c.Status.SetBy != "" {
			setters[c.Metadata.UID] = c.Status.SetBy
		}
	}
	for _, uid := range slices.Sorted(maps.Keys(setters)) {
		add(appendText(varint.Append(nil, uid), setters[uid]))
	}
}

func (s *State) readSetter(d *decoder) {
	o, name := s.objectOf(d.Uint()), d.text()
	switch {
	case o.status == nil || o.status.SetBy != "" || clientNameFlaw(name) != "":
		d.Fail("the resource is unknown or repeated, or the name is invalid")
	case o.queue != nil && !o.queue.Spec.Delivery.KeepsDeadLetters():
		d.Fail("the queue has no dead-letter queue")
	default:
		o.status.SetBy = name
	}
}
