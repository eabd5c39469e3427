package accounts

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/api/harm"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// HostMetadata is what describes a virtual host.
type HostMetadata struct {
	Description      string `json:"description"`
	Tags             Tags   `json:"tags"`
	DefaultQueueType string `json:"default_queue_type,omitempty"`
	// Protected refuses the host's deletion. A write that leaves it out keeps it.
	Protected *bool `json:"protected_from_deletion,omitzero"`
}

// Host is a virtual host. Metadata repeats the fields beside it, and a definitions file may have only one of the two.
type Host struct {
	Name string `json:"name"`
	HostMetadata
	Metadata HostMetadata `json:"metadata"`
	Tracing  bool         `json:"tracing"`
}

// hostRecord is the value of a virtual host's Definition.
type hostRecord struct {
	HostMetadata
	Unlimited Limits `json:"limits,omitempty"` // the negative ones
}

// CheckHost refuses a name that stands for another host's queues, as "/shop" does if "shop" was created.
func (s *Store) CheckHost(name string) error {
	if other := s.overlapping(name); other != "" {
		return notFound("virtual host %s; it would share names with %s", httpapi.Quoted(name), httpapi.Quoted(other))
	}
	return nil
}

// overlapping returns another host that shares names with the host of a name, or "".
func (s *Store) overlapping(name string) string {
	if name != "/" && routing.HostsOverlap(name, "/") {
		return "/"
	}
	for _, h := range s.createdHosts() {
		if other := h.Spec.VirtualHost; other != name && routing.HostsOverlap(name, other) {
			return other
		}
	}
	return ""
}

// findHost returns the prefix of a host that exists.
func (s *Store) findHost(name string) (string, error) {
	prefix, err := rabbitspec.PrefixOf(name)
	if err != nil || name == "" || (s.createdHosts()[prefix] == nil && !s.prefixesInUse()[prefix]) {
		return "", notFound("virtual host %s", httpapi.Quoted(name))
	}
	return prefix, s.CheckHost(name)
}

// Exists reports whether the host with a prefix was created or has anything.
func (s *Store) Exists(prefix string) bool { return s.prefixesInUse()[prefix] }

// Visible returns the prefixes of the hosts in which who has a permission, or of all if it sees the status.
func (s *Store) Visible(who access.Principal) []string {
	visible := maps.Clone(s.prefixesInUse())
	if !who.SeesStatus() {
		u := s.account(who.Name)
		maps.DeleteFunc(visible, func(prefix string, _ bool) bool {
			return prefix != "" && u.grants[prefix] == nil && u.patternInto(prefix) == ""
		})
	}
	return slices.Sorted(maps.Keys(visible))
}

// Describe returns the host with a prefix.
func (s *Store) Describe(prefix string) Host {
	metadata := s.hostRecord(prefix).HostMetadata
	metadata.DefaultQueueType = cmp.Or(metadata.DefaultQueueType, "classic")
	return Host{Name: s.NameOf(prefix), HostMetadata: metadata, Metadata: metadata}
}

func (s *Store) hostRecord(prefix string) hostRecord {
	if h := s.createdHosts()[prefix]; h != nil {
		return decodeRecord[hostRecord](h.Spec.Value)
	}
	return hostRecord{}
}

// PutHost creates or changes a virtual host.
func (s *Store) PutHost(h Host) (created bool, _ error) {
	queueType := cmp.Or(h.DefaultQueueType, h.Metadata.DefaultQueueType)
	if queueType == "undefined" {
		queueType = ""
	}
	if !slices.Contains([]string{"", "classic", "quorum", rabbitspec.Stream}, queueType) {
		return false, httpapi.Bad("default_queue_type %s is not known: use classic, quorum or stream",
			httpapi.Quoted(queueType))
	}
	if h.Tracing {
		return false, httpapi.Bad("weida does not trace the messages of a virtual host; set tracing to false")
	}
	if h.Tags == nil {
		h.Tags = h.Metadata.Tags
	}
	err := s.retry(func() error {
		_, missing := s.findHost(h.Name)
		created = missing != nil
		return s.writeHost(h.Name, func(r *hostRecord) {
			protected := cmp.Or(h.Protected, h.Metadata.Protected, r.Protected)
			r.HostMetadata = HostMetadata{cmp.Or(h.Description, h.Metadata.Description), h.Tags, queueType, protected}
		})
	})
	return created, err
}

// writeHost changes the Definition of a host, or creates it.
func (s *Store) writeHost(name string, change func(*hostRecord)) error {
	prefix, err := rabbitspec.PrefixOf(name)
	if err != nil {
		return httpapi.Bad("%v", err)
	}
	record := s.hostRecord(prefix)
	change(&record)
	spec := control.DefinitionSpec{Type: routing.HostDefinition, VirtualHost: name, Value: encodeRecord(record)}
	seen := control.Metadata{Name: spec.RecordName()}
	h := s.createdHosts()[prefix]
	if h != nil && h.Spec == spec {
		return nil
	}
	if h != nil && h.Spec.VirtualHost == name {
		seen = h.Metadata
	} else if err := s.admitHost(name, prefix); err != nil {
		return err
	}
	return apply(s, control.KindDefinition, seen, spec)
}

// admitHost refuses a new host that would share names with another. The registry repeats the check of the created
// hosts, so that it also holds for two requests at once.
func (s *Store) admitHost(name, prefix string) error {
	const shares = "the virtual host %s would share names with %s, because a host is a prefix of names in weida"
	if other := s.overlapping(name); other != "" {
		return httpapi.Bad(shares, httpapi.Quoted(name), httpapi.Quoted(other))
	}
	if prefix == "" {
		return nil
	}
	for m := range s.members {
		if m.prefix != prefix && strings.HasPrefix(m.name, prefix) {
			return httpapi.Bad(shares, httpapi.Quoted(name), httpapi.Quoted(s.NameOf(m.prefix)))
		}
	}
	if s.prefixesInUse()[prefix] { // nothing becomes reachable
		return nil
	}
	for _, c := range s.reg.Clients {
		for _, pattern := range patternsOf(&c.Spec) {
			// An operator may have meant such a pattern. A user of RabbitMQ has rights only in the hosts that they name.
			if reachesInto(pattern, prefix) && (c.Spec.Definition != "" || definitions.IsImported(c)) {
				return httpapi.Bad("the permission %s of the user %s would cover the virtual host %s; first set that user's "+
					"permission in %s again", httpapi.Quoted(pattern), c.Metadata.Name, httpapi.Quoted(name),
					httpapi.Quoted(s.NameOf(s.prefixOfPattern(pattern))))
			}
		}
	}
	return nil
}

// DeleteHost deletes a virtual host with all that it has. Access ends first and the Definition goes last, so a repeat
// finishes a deletion that was interrupted. disconnect closes the host's connections.
func (s *Store) DeleteHost(name string, disconnect func() error) error {
	prefix, err := s.findHost(name)
	if err != nil {
		return err
	}
	if h := s.createdHosts()[prefix]; h != nil && harm.IsProtected(&h.Spec) {
		return httpapi.Refuse(http.StatusPreconditionFailed, wire.BadRequest, "the virtual host %s is protected from "+
			"deletion; set its protected_from_deletion to false first", httpapi.Quoted(name))
	}
	if err := s.revokeAll(prefix); err != nil {
		return err
	}
	if err := disconnect(); err != nil {
		return err
	}
	if err := cmp.Or(s.deleteRules(prefix), s.deleteMembers(prefix)); err != nil {
		return err
	}
	if err := s.revokeAll(prefix); err != nil { // a permission may have been set meanwhile
		return err
	}
	if h := s.createdHosts()[prefix]; h != nil {
		return s.remove(control.KindDefinition, h.Metadata.Name, adminclient.DeleteOptions{})
	}
	return nil
}

// servesOthers reports whether a pattern also covers a host other than its own.
func (s *Store) servesOthers(pattern string) bool {
	for prefix := range s.prefixesInUse() {
		if reachesInto(pattern, prefix) {
			return true
		}
	}
	return false
}

// revokeAll takes the permissions in a host from all users. A pattern that serves another host too is kept.
func (s *Store) revokeAll(prefix string) error {
	for _, client := range s.reg.Clients {
		if s.account(client.Metadata.Name).grants[prefix] == nil {
			continue
		}
		err := s.changeUser(client.Metadata.Name, func(u *account) error {
			g := u.grants[prefix]
			if g == nil {
				return errUnchanged
			}
			g.written = nil
			for _, list := range listsOf(&g.lists) {
				*list = slices.DeleteFunc(slices.Clone(*list), func(pattern string) bool { return !s.servesOthers(pattern) })
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteRules deletes the policies of a host, their defaults and its quota.
func (s *Store) deleteRules(prefix string) error {
	var rules []member
	for _, d := range s.reg.Definitions {
		own, err := rabbitspec.PrefixOf(d.Spec.VirtualHost)
		if err == nil && own == prefix && d.Spec.Type != routing.HostDefinition {
			rules = append(rules, member{kind: control.KindDefinition, name: d.Metadata.Name})
		}
	}
	for _, d := range s.reg.QueueDefaults {
		if s.prefixOfPattern(d.Spec.Match) == prefix && !s.servesOthers(d.Spec.Match) {
			rules = append(rules, member{kind: control.KindQueueDefaults, name: d.Metadata.Name})
		}
	}
	if q := s.quotaOf(prefix); q.Metadata.UID != 0 {
		rules = append(rules, member{kind: control.KindQuota, name: q.Metadata.Name})
	}
	for _, rule := range rules {
		if err := s.remove(rule.kind, rule.name, adminclient.DeleteOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// deleteMembers deletes the queues and exchanges of a host. One that another still needs is tried again after it.
func (s *Store) deleteMembers(prefix string) error {
	for range attemptsMax {
		if err := s.refresh(); err != nil {
			return err
		}
		var refused error
		deleted := false
		for _, m := range slices.AppendSeq(s.leftDelayQueues(prefix), s.members) {
			if m.prefix != prefix {
				continue
			}
			var o adminclient.DeleteOptions
			if m.kind == control.KindQueue {
				o.Drain = new(time.Duration)
			}
			err := s.remove(m.kind, m.name, o)
			refused = cmp.Or(refused, err)
			deleted = deleted || err == nil
		}
		if !deleted {
			return refused
		}
	}
	return httpapi.Bad("the virtual host is not empty, because a client goes on declaring in it")
}

// leftDelayQueues returns the queues of a host's delayed exchanges that have ended. Their messages wait for the next
// exchange of that name, so they would reach the next host of that name.
func (s *Store) leftDelayQueues(prefix string) (list []member) {
	for i := range s.reg.Queues {
		q := &s.reg.Queues[i]
		exchange := q.Spec.Delivery.DeadLetterExchange
		if q.Spec.Delays && q.Metadata.DeletionTimestamp == 0 &&
			s.prefixOf(exchange, strings.TrimSuffix(prefix, "/")) == prefix &&
			!slices.ContainsFunc(s.reg.Exchanges, func(e control.Exchange) bool { return e.Metadata.Name == exchange }) {
			list = append(list, member{control.KindQueue, q.Metadata.Name, prefix})
		}
	}
	return list
}
