package accounts

import (
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// This file decides to which virtual host a name or a pattern belongs. A host is identified by its prefix.

// createdHosts returns the Definitions of virtual hosts by their prefixes.
func (s *Store) createdHosts() map[string]*control.Definition {
	if s.created != nil {
		return s.created
	}
	s.created = make(map[string]*control.Definition)
	for i := range s.reg.Definitions {
		d := &s.reg.Definitions[i]
		if prefix, err := rabbitspec.PrefixOf(d.Spec.VirtualHost); err == nil && d.Spec.Type == routing.HostDefinition {
			s.created[prefix] = d
		}
	}
	return s.created
}

// NameOf returns the virtual host with a prefix, in the spelling of its creation.
func (s *Store) NameOf(prefix string) string {
	if h := s.createdHosts()[prefix]; h != nil {
		return h.Spec.VirtualHost
	}
	return rabbitspec.HostOf(prefix)
}

// prefixOf returns the host of a name. A created host has all names with its prefix, because its users reach them.
// declaredIn is the host that the name's resource records, or "".
func (s *Store) prefixOf(name, declaredIn string) string {
	for i := range len(name) {
		if name[i] == '/' && s.createdHosts()[name[:i+1]] != nil {
			return name[:i+1]
		}
	}
	if declaredIn == "/" || strings.HasPrefix(name, "/") {
		return ""
	}
	if declaredIn != "" && strings.HasPrefix(name, declaredIn+"/") {
		return declaredIn + "/"
	}
	return name[:strings.IndexByte(name, '/')+1]
}

// prefixOfPattern returns the host of a permission or a match. One such as "*" or "jobs*" counts for the default host.
func (s *Store) prefixOfPattern(pattern string) string {
	return s.prefixOf(strings.TrimSuffix(pattern, routing.DefaultHostPattern), "")
}

// reachesInto reports whether a pattern of another host covers the host with a prefix.
func reachesInto(pattern, prefix string) bool {
	start, isPrefix := strings.CutSuffix(pattern, "*")
	return isPrefix && len(start) < len(prefix) && strings.HasPrefix(prefix, start)
}

// member is a queue or an exchange.
type member struct {
	kind         control.Kind
	name, prefix string
}

// members yields the queues and then the exchanges of all hosts, without those that are being deleted.
func (s *Store) members(yield func(member) bool) {
	for i := range s.reg.Queues {
		q := &s.reg.Queues[i]
		name := q.Metadata.Name
		if q.Metadata.DeletionTimestamp == 0 && !q.Spec.IsPool && !routing.IsOwnQueue(name) &&
			!yield(member{control.KindQueue, name, s.prefixOf(name, q.Spec.VirtualHost)}) {
			return
		}
	}
	for i := range s.reg.Exchanges {
		e := &s.reg.Exchanges[i]
		if !yield(member{control.KindExchange, e.Metadata.Name, s.prefixOf(e.Metadata.Name, e.Spec.VirtualHost)}) {
			return
		}
	}
}

// listsOf returns pointers to the six lists of a client's permissions.
func listsOf(spec *control.ClientSpec) []*[]string {
	x := &spec.Exchanges
	return []*[]string{&spec.Publish, &spec.Consume, &spec.Admin, &x.Publish, &x.Consume, &x.Admin}
}

func patternsOf(spec *control.ClientSpec) []string {
	return slices.Concat(lists.Map(listsOf(spec), func(list *[]string) []string { return *list })...)
}

// prefixesInUse returns the hosts that exist. A host needs no creation, so each one exists that has anything.
func (s *Store) prefixesInUse() map[string]bool {
	if s.inUse != nil {
		return s.inUse
	}
	s.inUse = map[string]bool{"": true}
	for i := range s.reg.Definitions {
		if prefix, err := rabbitspec.PrefixOf(s.reg.Definitions[i].Spec.VirtualHost); err == nil {
			s.inUse[prefix] = true
		}
	}
	for m := range s.members {
		s.inUse[m.prefix] = true
	}
	for i := range s.reg.Clients {
		for _, pattern := range patternsOf(&s.reg.Clients[i].Spec) {
			s.inUse[s.prefixOfPattern(pattern)] = true
		}
	}
	return s.inUse
}
