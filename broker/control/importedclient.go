package control

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control/password"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// The import of release 0.7.0 has written a prefix of the default virtual host as "shop*", which also covers a host
// shop-eu. From feature.ComputedPolicies on, the registry stores that as "shop*@/". Replay depends on this file.
//
// An export may show no sign of the import, so the registry repeats this for each later spec of such a client.

// ClientOrigin is the part of a client's Definition that tells who has created the client.
type ClientOrigin struct {
	// Imported is true if an import had made the client before RabbitMQ's management API changed it.
	Imported bool `json:"imported,omitzero"`
	// SoleHost says that the import was asked for prefixes that also cover names with a slash.
	SoleHost bool `json:"soleHost,omitzero"`
	// Names are those permissions that have a slash, and are meant for a resource of the default virtual host.
	Names []string `json:"names,omitempty"`
}

// ImportFingerprint returns a fingerprint for an imported client that has no key yet. It is the hash of a text that is
// no public key, so no key has it.
func ImportFingerprint(name string) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("no key; imported from RabbitMQ: "+name)))
}

// IsRabbitMQs reports whether the password is of a kind that only RabbitMQ's users get.
func (p Password) IsRabbitMQs() bool {
	kind, _, _ := strings.Cut(p.Hash, "$")
	return kind != "" && password.Kind(kind) != password.Chosen // a viewer gets no hashes
}

// IsImported reports whether an import has made the client with a name. The management API records that for the
// clients that it writes. Any other client shows it by its fingerprint or its password.
func (s *ClientSpec) IsImported(name string) bool {
	switch {
	case s.Fingerprint == ImportFingerprint(name):
		return true
	case s.Definition != "":
		return parseJSON[ClientOrigin](s.Definition).Imported
	}
	return slices.ContainsFunc(s.Passwords, Password.IsRabbitMQs)
}

func (s *ClientSpec) lists() []*[]string {
	x := &s.Exchanges
	return []*[]string{&s.Publish, &s.Consume, &s.Admin, &x.Publish, &x.Consume, &x.Admin}
}

// isWidePrefix reports whether a permission is a prefix that names no virtual host.
func isWidePrefix(pattern string) bool {
	return strings.HasSuffix(pattern, "*") && !strings.Contains(pattern, "/")
}

// hasWideImport reports whether an import has given a client a wide prefix without being asked to. Only an import that
// was asked to has written "*".
func (s *ClientSpec) hasWideImport(name string) bool {
	var all []string
	for _, list := range s.lists() {
		all = append(all, *list...)
	}
	return slices.ContainsFunc(all, isWidePrefix) && !slices.Contains(all, "*") && s.IsImported(name) &&
		!parseJSON[ClientOrigin](s.Definition).SoleHost
}

// slashNames are the names of the default virtual host that have a slash, in order.
type slashNames struct{ queues, exchanges []string }

func (s *State) slashNames() (names slashNames) {
	for _, name := range slices.Sorted(maps.Keys(s.queues)) {
		if strings.Contains(name, "/") && s.queues[name].prefix() == "" && !routing.IsOwnQueue(name) {
			names.queues = append(names.queues, name)
		}
	}
	for _, e := range s.Exchanges() {
		if name := e.Metadata.Name; strings.Contains(name, "/") && routing.PrefixIn(name, e.Spec.VirtualHost) == "" {
			names.exchanges = append(names.exchanges, name)
		}
	}
	return names
}

// narrow returns a spec whose wide prefixes end at the default virtual host. The client keeps those of the names that
// it has had. If its lists cannot hold them, it gets their first parts as prefixes.
func (n slashNames) narrow(name string, spec ClientSpec) ClientSpec {
	whole := func(full string) string { return full }
	firstPart := func(full string) string { return full[:strings.Index(full, "/")+1] + "*" }
	for _, entryOf := range []func(string) string{whole, firstPart} {
		narrowed := spec.WithDefaults()
		var added []string
		for i, list := range narrowed.lists() {
			names, before := n.queues, *list
			if i >= 3 {
				names = n.exchanges
			}
			*list = narrowList(before, names, entryOf)
			isAdded := func(name string) bool { return slices.Contains(*list, name) && !slices.Contains(before, name) }
			added = lists.AppendNew(added, lists.Filter(names, isAdded)...)
		}
		if added != nil {
			narrowed.recordNames(added)
		}
		if ValidateClient(name, narrowed) == nil {
			return narrowed
		}
	}
	return spec
}

// recordNames sets ClientOrigin.Names in the Definition of an imported client.
func (s *ClientSpec) recordNames(names []string) {
	record := parseJSON[map[string]json.RawMessage](cmp.Or(s.Definition, `{"imported":true,"tags":["management"]}`))
	insert(&record, "names", json.RawMessage(jsonText(names)))
	s.Definition = jsonText(record)
}

// withoutForeignNames returns a spec without those of its ClientOrigin.Names that another virtual host now has.
func (s *State) withoutForeignNames(spec *ClientSpec) *ClientSpec {
	names := parseJSON[ClientOrigin](spec.Definition).Names
	isForeign := func(name string) bool {
		q, e := s.queues[name], s.exchanges.byName[name]
		return slices.Contains(names, name) &&
			((q != nil && q.prefix() != "") || (e != nil && routing.PrefixIn(name, e.Spec.VirtualHost) != ""))
	}
	if !slices.ContainsFunc(names, isForeign) {
		return spec
	}
	spec = new(spec.WithDefaults())
	for _, list := range spec.lists() {
		*list = slices.DeleteFunc(*list, isForeign)
	}
	spec.recordNames(slices.DeleteFunc(slices.Clone(names), isForeign))
	return spec
}

// endRightsOn takes the name of a new queue or exchange from the imported clients that had it in the default host.
func (s *State) endRightsOn(name string) {
	if !strings.Contains(name, "/") || s.isTrial {
		return
	}
	var holders []string
	quoted := jsonText(name)
	for holder, c := range s.clients.byName {
		if strings.Contains(c.Spec.Definition, quoted) {
			holders = append(holders, holder)
		}
	}
	for _, holder := range slices.Sorted(slices.Values(holders)) {
		s.mutateClient(&Mutation{Verb: Apply, Kind: KindClient, Name: holder, Client: &s.clients.byName[holder].Spec})
	}
}

func narrowList(list, names []string, entryOf func(string) string) []string {
	if !slices.ContainsFunc(list, isWidePrefix) {
		return list
	}
	var narrowed []string
	for _, pattern := range list {
		if isWidePrefix(pattern) {
			pattern = strings.TrimSuffix(pattern, "*") + routing.DefaultHostPattern
		}
		narrowed = append(narrowed, pattern)
	}
	for _, name := range names {
		if len(narrowed) <= PermissionsMax && Covers(list, name) && !Covers(narrowed, name) {
			narrowed = append(narrowed, entryOf(name))
		}
	}
	slices.Sort(narrowed)
	return slices.Compact(narrowed)
}

// withNarrowedClient returns the mutation of a client as it takes effect.
func (s *State) withNarrowedClient(m Mutation) Mutation {
	if m.Client == nil || !s.computesPolicies() {
		return m
	}
	after := m.Client.WithDefaults()
	if old := s.clients.byName[m.Name]; old != nil {
		after.Fingerprint = cmp.Or(after.Fingerprint, old.Spec.Fingerprint)
		if after.Passwords == nil {
			after.Passwords = old.Spec.Passwords
		}
	}
	if after.hasWideImport(m.Name) {
		m.Client = new(s.slashNames().narrow(m.Name, *m.Client))
	}
	m.Client = s.withoutForeignNames(m.Client)
	return m
}

// narrowClients follows the rise to feature.ComputedPolicies.
func (s *State) narrowClients() {
	names := s.slashNames()
	for _, c := range s.clients.List() {
		if name := c.Metadata.Name; c.Spec.hasWideImport(name) {
			m := Mutation{Verb: Apply, Kind: KindClient, Name: name, Client: new(names.narrow(name, c.Spec))}
			s.clients.mutate(&m, s.ClusterVersion(), &s.nodes, &s.history)
			s.exchanges.reviewBindings(name, &c, s.clients.byName[name], &s.clients, &s.history)
		}
	}
	s.reviewSetters()
	s.exchanges.reviewAlternates(&s.clients, &s.history)
}
