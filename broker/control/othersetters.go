package control

import (
	"maps"
	"slices"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// A client that applies a queue or a connector without changing it becomes one of its other setters. When the client in
// Status.SetBy loses a permission, another setter that has the permissions takes its place. An application can
// therefore move to a new client before the old one is revoked.

// settersWith returns the other setters of a resource after a client has applied it unchanged.
func (s *State) settersWith(o object, client string) []string {
	others := s.otherSetters[o.meta.UID]
	if s.ClusterVersion() < feature.OtherSetters || o.status.SetBy == "" || o.status.SetBy == client {
		return others
	}
	denied := func(name string) bool { return s.setterDenial(&s.clients, name, o) != "" }
	return joinClients(others, []string{client}, denied)
}

func (s *State) addSetter(o object, client string) {
	if others := s.settersWith(o, client); len(others) > 0 {
		insert(&s.otherSetters, o.meta.UID, others)
	}
}

// allowedSetter returns the index of the first name that may set a resource, or -1.
func (s *State) allowedSetter(t *ClientTable, names []string, o object) int {
	return slices.IndexFunc(names, func(name string) bool { return s.setterDenial(t, name, o) == "" })
}

// reviewSetters replaces each Status.SetBy that lacks a permission, if another setter has them all.
func (s *State) reviewSetters() {
	for _, uid := range slices.Sorted(maps.Keys(s.otherSetters)) {
		o, others := s.objectOf(uid), s.otherSetters[uid]
		if s.setterDenial(&s.clients, o.status.SetBy, o) == "" {
			continue
		}
		i := s.allowedSetter(&s.clients, others, o)
		if i < 0 {
			continue
		}
		o.status.SetBy, others[i] = others[i], o.status.SetBy
		if slices.Sort(others); o.status.SetBy == "" {
			delete(s.otherSetters, uid)
		}
		s.history.bumpVersion(o)
	}
}

// AddsSetter reports whether a client may set the dead-letter route of the queue with a uid, and would be recorded if
// it applied the queue unchanged. The empty name stands for a key of the trust list.
func (s *State) AddsSetter(uid uint64, client string) bool {
	o := s.findUID(KindQueue, uid)
	if o.queue == nil || o.meta.DeletionTimestamp != 0 || s.setterDenial(&s.clients, client, o) != "" {
		return false
	}
	if c := s.clients.byName[client]; c != nil && c.Spec.Role != AdminRole && !Covers(c.Spec.Admin, o.meta.Name) {
		return false
	}
	return s.denial(o) != "" || !slices.Equal(s.settersWith(o, client), s.otherSetters[uid])
}

// AddsCreator reports whether a client may make a binding of RoutesOf, and would be recorded if it made it again. The
// empty name stands for a key of the trust list.
func (s *State) AddsCreator(b routing.Binding, client string) bool {
	if len(b.Creators) == 0 || client == "" {
		return len(b.Creators) > 0
	}
	return s.clients.bindingDenial(client, b) == "" &&
		!slices.Equal(s.clients.joinCreators(b, b.Creators, []string{client}), b.Creators)
}

// StoppedBy returns the bindings, the queues with dead letters and the connectors that move messages now, and would
// stop if a client had another spec. A nil spec revokes the client.
func (s *State) StoppedBy(client string, spec *ClientSpec) (bindings []routing.Binding, queues []Queue, _ []Connector) {
	old := s.clients.byName[client]
	if old == nil {
		return nil, nil, nil
	}
	after := s.clients.with(client, spec)
	if bindingRights(old) != bindingRights(after.byName[client]) {
		for _, e := range s.Exchanges() {
			for b := range s.exchanges.routes.From(e.Metadata.UID, routing.End{}, "") {
				if after.suspends(b) && s.WhyNotRouting(b) == "" {
					bindings = append(bindings, b)
				}
			}
		}
	}
	var connectors []Connector
	uids := slices.Collect(maps.Keys(s.index.setters.members[client]))
	for _, c := range s.connectors {
		uids = append(uids, c.Metadata.UID)
	}
	slices.Sort(uids)
	for _, uid := range uids {
		switch o := s.objectOf(uid); {
		case o.status.SetBy != client || o.meta.DeletionTimestamp != 0 || s.denial(o) != "":
		case s.setterDenial(&after, client, o) == "" || s.allowedSetter(&after, s.otherSetters[uid], o) >= 0:
		case o.queue != nil:
			queues = append(queues, o.queue.clone())
		default:
			connectors = append(connectors, o.connector.clone())
		}
	}
	return bindings, queues, connectors
}

// with returns the names of a table in which an existing client has another spec, or is revoked if that is nil.
func (t *ClientTable) with(client string, spec *ClientSpec) ClientTable {
	after := ClientTable{byName: maps.Clone(t.byName), bindsByPublish: t.bindsByPublish}
	if delete(after.byName, client); spec != nil {
		after.byName[client] = newClient(t.byName[client].Metadata, spec.WithDefaults())
	}
	return after
}

// writeOtherSetters adds a uid and a list of names for each resource that has other setters, in order of uid.
func (s *State) writeOtherSetters(add func([]byte)) {
	for _, uid := range slices.Sorted(maps.Keys(s.otherSetters)) {
		add(appendTexts(varint.Append(nil, uid), s.otherSetters[uid]))
	}
}

func (s *State) readOtherSetters(d *decoder) {
	uid, names := d.Uint(), d.texts()
	invalid := func(name string) bool { return name != "" && clientNameFlaw(name) != "" }
	switch o := s.objectOf(uid); {
	case o.status == nil || o.status.SetBy == "" || s.otherSetters[uid] != nil:
		d.Fail("the resource is unknown or repeated, or has no setter")
	case len(names) == 0 || len(names) > creatorsMax || slices.ContainsFunc(names, invalid):
		d.Fail("the list is empty or too long, or a name is invalid")
	default:
		insert(&s.otherSetters, uid, names)
	}
}
