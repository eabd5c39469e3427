package control

import (
	"encoding/json"
	"slices"
	"strings"

	"weida/broker/control/feature"
)

// With the default exchange as a dead-letter exchange, a publisher chooses the target, and only the permissions of the
// route's setters limit it. An admin has all permissions. A route that an admin inherits from a restricted client is
// therefore marked, and the admin's permissions count only within the queue's virtual host. The mark is the first
// member of DeclaredArguments, so that exports and backups keep it.

const inheritedMark = `{"inherited":true`

func (s *QueueSpec) isInherited() bool { return strings.HasPrefix(s.DeclaredArguments, inheritedMark) }

// markInherited drops a record that has no room for the mark.
func (s *QueueSpec) markInherited() {
	if s.isInherited() {
		return
	}
	members, _ := strings.CutPrefix(strings.TrimSpace(s.DeclaredArguments), "{")
	s.DeclaredArguments = inheritedMark + "," + members
	if len(s.DeclaredArguments) > declaredArgumentsMax || !json.Valid([]byte(s.DeclaredArguments)) {
		s.DeclaredArguments = inheritedMark + "}"
	}
}

// isRestricted reports whether a setter is neither a client with the role admin nor a key of the trust list.
func (s *State) isRestricted(setter string) bool {
	c := s.clients.byName[setter]
	return setter != "" && (c == nil || c.Spec.Role != AdminRole)
}

// keepsOwnRoute reports whether a queue still has its dead-letter route after a mutation, or may get it back when a
// policy ends.
func (m *Mutation) keepsOwnRoute(q *Queue) bool {
	return sameDeadLetterRoute(&q.Spec.Delivery, &m.Queue.Delivery) ||
		strings.Contains(q.Spec.Policies+m.Queue.Policies, keyExchange)
}

// inherits reports whether a mutation can pass the route of a restricted client to an admin. q may be nil.
func (s *State) inherits(m *Mutation, q *Queue) bool {
	if q == nil || s.ClusterVersion() < feature.DeclaredArguments || s.isRestricted(m.By) || !m.keepsOwnRoute(q) {
		return false
	}
	var applied struct{ SetBy string }                    // of the route that a policy has replaced
	_ = json.Unmarshal([]byte(q.Spec.Policies), &applied) // without policies there is none
	return (s.deadLettersByKey(q) && s.isRestricted(q.Status.SetBy)) || s.isRestricted(applied.SetBy)
}

// keepInherited returns a mutation whose queue keeps its mark as long as it keeps its route. It follows keepDeclared,
// and stated is the mutation before that.
func (s *State) keepInherited(m, stated *Mutation) *Mutation {
	q := s.queues[m.Name]
	if m.Queue == nil || q == nil || !q.Spec.isInherited() || stated.Queue.isInherited() {
		return m
	}
	kept := *m
	kept.Queue = new(*m.Queue)
	if m.Defaults != nil || m.keepsOwnRoute(q) {
		kept.Queue.markInherited()
	} else if members, marked := strings.CutPrefix(kept.Queue.DeclaredArguments, inheritedMark); marked {
		kept.Queue.DeclaredArguments = "{" + strings.TrimPrefix(members, ",")
	}
	return &kept
}

// leavesInheritedRoute returns why a dead letter's key may not lead to the queue with a name, or "". That also holds
// for an admin's own route in a virtual host, if publishers choose the key. A restricted setter that may publish there
// still lets it pass.
func (s *State) leavesInheritedRoute(source *Queue, name string, mayPublish func(setter string) bool) string {
	allows := func(setter string) bool { return s.isRestricted(setter) && mayPublish(setter) }
	_, hasFixedKey := source.Spec.Delivery.DeadLetterKey()
	staysInside := source.Spec.isInherited() || (source.Spec.VirtualHost != "" && !hasFixedKey)
	if !staysInside || allows(source.Status.SetBy) ||
		slices.ContainsFunc(s.otherSetters[source.Metadata.UID], allows) {
		return ""
	}
	return s.outsideHost(source, KindQueue, name)
}
