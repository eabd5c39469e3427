package declare

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/httpapi"
	"weida/internal/admin/definitions"
	"weida/internal/lists"
	"weida/internal/protocol/routing"
	"weida/internal/rabbitspec"
)

// A virtual host has imported policies or stored ones, never both. This file finds the first kind, and refuses a change
// that would mix them.

// Imported is what an import has left of its policies in a virtual host.
type Imported struct {
	Policies []definitions.ImportedPolicy // without their definitions, each once
	Marks    []control.Definition
	Edited   []string // the marked QueueDefaults that somebody has changed
	Pending  string   // the name of the Definition that suspends the stored policies
}

// markOf returns the Definition that marks some QueueDefaults, or one without a name.
func markOf(state *control.State, defaults string) control.Definition {
	return lists.First(state.Definitions(), func(d control.Definition) bool {
		return d.Spec.Type == definitions.MarkType && d.Spec.Name == defaults
	})
}

func defaultsNamed(state *control.State, name string) control.QueueDefaults {
	return lists.First(state.QueueDefaults(), func(d control.QueueDefaults) bool { return d.Metadata.Name == name })
}

// Imported returns that for the host with a prefix. It leaves out the resources that can take no stored policy.
func (d *Declarer) Imported(prefix string) (in Imported) {
	d.Read(func(state *control.State) { in = d.policies.importedIn(state, prefix) })
	return in
}

func (c *PolicyCache) importedIn(state *control.State, prefix string) (in Imported) {
	add := func(list ...definitions.ImportedPolicy) {
		for _, p := range list {
			if !slices.ContainsFunc(in.Policies, (&definitions.Policy{Name: p.Name, Operator: p.Operator}).Replaces) {
				in.Policies = append(in.Policies, definitions.ImportedPolicy{Name: p.Name, Operator: p.Operator})
			}
		}
	}
	counts := func(r Resource) bool { return r.Prefix == prefix && !mayBeOfOtherHost(state, prefix, r.Name) }
	taken := make(map[string]bool)
	for _, q := range state.Queues() {
		if !IsDeleting(&q) && counts(queueResource(&q)) {
			add(definitions.AppliedTo(&q.Spec).Imported...)
			taken[cmp.Or(q.Status.Defaults, new(control.TakenDefaults)).From] = true
		}
	}
	for _, e := range state.Exchanges() {
		if name := definitions.ImportedIntoExchange(&e.Spec, prefix); name != "" && counts(exchangeResource(&e)) {
			add(definitions.ImportedPolicy{Name: name})
		}
	}
	for _, d := range state.Definitions() {
		switch own, err := rabbitspec.PrefixOf(d.Spec.VirtualHost); {
		case err != nil || own != prefix:
		case d.Spec.Type == definitions.PendingType:
			in.Pending = d.Metadata.Name
		case d.Spec.Type == definitions.MarkType:
			mark, defaults := definitions.MarkOf(&d.Spec), defaultsNamed(state, d.Spec.Name)
			isEdited := mark.IsEdited(defaults.Spec)
			if isEdited && len(c.in(state, prefix)) > 0 { // a refused import has left the mark
				continue
			}
			in.Marks = append(in.Marks, d)
			if defaults.Metadata.Name != "" || taken[d.Spec.Name] {
				add(mark.Policies...)
			}
			if isEdited {
				in.Edited = append(in.Edited, strconv.Quote(d.Spec.Name))
			}
		}
	}
	return in
}

// isMixed reports whether stored policies have begun to replace the imported ones of a host, and have not finished.
func (c *PolicyCache) isMixed(state *control.State, host string) bool {
	prefix, _ := rabbitspec.PrefixOf(host) // an invalid host has no policy that counts
	in := c.importedIn(state, prefix)
	return in.Pending != "" || (len(in.Policies) > 0 && len(c.in(state, prefix)) > 0)
}

// RefuseSingle returns the refusal of a change of one policy, or nil if the host has no imported ones.
func (in Imported) RefuseSingle(host string) error {
	if len(in.Policies) == 0 && in.Pending == "" {
		return nil
	}
	return httpapi.Bad("the virtual host %s has imported policies, which cannot be changed one at a time; first POST "+
		"RabbitMQ's definitions with all its policies to /api/definitions", httpapi.Quoted(host))
}

// Admit refuses a mutation that would give a virtual host both imported and stored policies. A mark passes, because
// only it tells the imported QueueDefaults that follow it.
func (c *PolicyCache) Admit(state *control.State, m *control.Mutation) error {
	var stored definitions.Policies
	var imported []definitions.ImportedPolicy
	switch d := m.Definition; {
	case m.Queue != nil:
		if old, _ := state.Queue(m.Name); old.Spec.Policies != m.Queue.Policies {
			imported = definitions.AppliedTo(m.Queue).Imported
		}
		if len(imported) > 0 {
			stored = c.of(state, routing.PrefixIn(m.Name, m.Queue.VirtualHost), m.Name)
		}
	case m.Exchange != nil && AddsImportedAlternate(state, m):
		prefix := routing.PrefixIn(m.Name, m.Exchange.VirtualHost)
		imported = []definitions.ImportedPolicy{{Name: definitions.ImportedIntoExchange(m.Exchange, prefix)}}
		stored = c.of(state, prefix, m.Name)
	case m.QueueDefaults != nil && *m.QueueDefaults != defaultsNamed(state, m.Name).Spec:
		record := markOf(state, m.Name).Spec
		prefix, err := rabbitspec.PrefixOf(record.VirtualHost)
		if mark := definitions.MarkOf(&record); err == nil && mark.IsFor(*m.QueueDefaults) {
			imported = mark.Policies
			stored = c.in(state, prefix)
		}
	case d != nil && (definitions.IsPolicy(d) || d.Type == definitions.PendingType):
		return c.admitDefinition(state, d)
	}
	if len(stored) == 0 {
		return nil
	}
	if m.Verb != control.Create {
		return httpapi.Bad(refusedImport)
	}
	// A restore creates. Its queues and exchanges take the stored policies, and the status reports its QueueDefaults.
	if lacking := stored.Lacking(imported); len(lacking) > 0 {
		return httpapi.Bad("%s; to restore it, first store %s", refusedImport, strings.Join(lacking, ", "))
	}
	return nil
}

const refusedImport = "it comes from an import with policies, and its virtual host has stored policies; POST " +
	"RabbitMQ's definitions to /api/definitions instead, or import a file without policies"

func (c *PolicyCache) admitDefinition(state *control.State, d *control.DefinitionSpec) error {
	prefix, err := rabbitspec.PrefixOf(d.VirtualHost)
	if err != nil { // an invalid host has no policy that counts
		return nil
	}
	hasStored := len(c.in(state, prefix)) > 0
	switch {
	case hasStored && d.Type == definitions.PendingType:
		return httpapi.Bad("it would suspend the stored policies of its virtual host")
	case hasStored || d.Type == definitions.PendingType:
		return nil
	}
	if in := c.importedIn(state, prefix); in.Pending == "" {
		return in.RefuseSingle(d.VirtualHost)
	}
	return nil
}

// AddsImportedAlternate reports whether the mutation of an exchange brings a new record of an imported policy.
func AddsImportedAlternate(state *control.State, m *control.Mutation) bool {
	old, _ := state.Exchange(m.Name)
	prefix := routing.PrefixIn(m.Name, m.Exchange.VirtualHost)
	name := definitions.ImportedIntoExchange(m.Exchange, prefix)
	return name != "" && name != definitions.ImportedIntoExchange(&old.Spec, prefix)
}
