package definitions

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/rabbitspec"
)

// An import stores no policy. It writes the values of policies into the queues and exchanges of its file. With
// Options.Declared, each of those records its declare, and which values it has from which policy.

// ImportedPolicy is a policy of an imported file, as a queue records it.
type ImportedPolicy struct {
	Name       string `json:"name"`
	Operator   bool   `json:"operator,omitzero"`
	Definition Table  `json:"definition,omitempty"`
}

// record returns the DeclaredArguments of a queue or an exchange.
func (c *converter) record(subject string, d Declared) string {
	if control.ValidateExchange("any", control.ExchangeSpec{DeclaredArguments: d.String()}) != nil {
		c.note(subject, "its arguments are too long to be read back as they were declared")
		return ""
	}
	return d.String()
}

// exchangeRecord returns the DeclaredArguments of an exchange, with the policy that has given it a value.
func (c *converter) exchangeRecord(subject string, e exchange, p *compiledPolicy, spec *control.ExchangeSpec) string {
	var d Declared
	if rabbitspec.StandardType(e.name) == "" {
		d = e.declared()
	}
	if spec.AlternateExchange != "" && e.arguments.Field(keyAlternate).IsNull() {
		d.Imported = p.name
		d.Alternate = p.definition.Field(keyAlternate).Text()
	}
	return strings.TrimPrefix(c.record(subject, d), "{}")
}

// recordQueues gives the queues their records.
func (c *converter) recordQueues() {
	for i, b := range c.builders {
		spec := &c.Queues[i].Spec
		spec.DeclaredArguments = c.record(b.subject, b.declared())
		var list []ImportedPolicy
		for _, operator := range []bool{false, true} {
			if p := c.policyFor(b.in, b.queueType, b.name, operator); p.name != "" {
				list = append(list, p.imported())
			}
		}
		if len(list) > 0 {
			spec.Policies = b.policiesRecord(*spec, list)
		}
	}
}

// imported returns the record of a policy, with the keys that a queue can take.
func (p *compiledPolicy) imported() ImportedPolicy {
	record := ImportedPolicy{Name: p.name, Operator: p.operator, Definition: make(Table)}
	all := tableOf(p.definition)
	for _, key := range carriedKeys {
		if key != keyAlternate {
			record.Definition.set(key, all[key])
		}
	}
	return record
}

// policiesRecord returns the field Policies for the spec of an imported queue.
func (b *queueBuilder) policiesRecord(spec control.QueueSpec, list []ImportedPolicy) string {
	a := Applied{Imported: list, KeepArguments: b.o.KeepArguments, Own: make(Table)}
	a.Definition = merge(a.importedDefinition(false), a.importedDefinition(true))
	arguments := tableOf(b.arguments)
	for _, name := range decidedBy(a.Definition) {
		a.Own[name] = arguments[name]
	}
	spec.Policies = textOf(a)
	q := control.Queue{Metadata: control.Metadata{Name: b.in.prefix + b.name}, Spec: spec}
	spec.Policies = newQueueUpdate(&q, b.in.prefix).withoutReplaced()
	if control.ValidateQueue(q.Metadata.Name, spec) != nil {
		b.remark("its policies are too long to be recorded, so their values become its own")
		return ""
	}
	return spec.Policies
}

// importedDefinition returns the definition of the imported policy or operator policy, or nil.
func (a Applied) importedDefinition(operator bool) Table {
	for _, p := range a.Imported {
		if p.Operator == operator {
			return p.Definition
		}
	}
	return nil
}

// withoutReplaced returns the field Policies of a queue that has imported policies. It lacks the keys whose values
// the spec does not have, because the import has left them out or a manifest has changed them. Those never return.
func (u *queueUpdate) withoutReplaced() string {
	a := AppliedTo(&u.queue.Spec)
	o := Options{KeepArguments: a.KeepArguments}
	b, err := declareUnder(u.kind, u.prefix, o, u.own, a.importedDefinition(false), a.importedDefinition(true))
	if err != nil {
		return ""
	}
	imported, now := effectiveArguments(&b.spec, u.prefix), effectiveArguments(&u.queue.Spec, u.prefix)
	differs := func(name string) bool { return !bytes.Equal(imported[name], now[name]) }
	for _, key := range slices.Collect(maps.Keys(a.Definition)) {
		names := decidedBy(Table{key: a.Definition[key]})
		if !slices.ContainsFunc(names, differs) {
			continue
		}
		delete(a.Definition, key)
		for _, p := range a.Imported {
			delete(p.Definition, key)
		}
		for _, name := range names {
			delete(a.Own, name)
			delete(a.Before, name)
		}
	}
	return textOf(a)
}

// QueueWithoutImport returns the spec of a queue under the policies, once the defaults with a mark have ended.
func (list Policies) QueueWithoutImport(q *control.Queue, prefix string, mark Mark) (control.QueueSpec, error) {
	own := *q
	own.Spec = q.OwnSpec()
	own.Status.Defaults = &control.TakenDefaults{Kept: q.Status.Defaults.Kept}
	kind, name := newQueueUpdate(&own, prefix).kind, strings.TrimPrefix(q.Metadata.Name, prefix)
	if err := list.checkTies(mark.Policies, kind, name); err != nil {
		return q.Spec, err
	}
	return list.Queue(&own, prefix)
}

// CheckExchangeTies is checkTies for an exchange with a full name.
func (list Policies) CheckExchangeTies(name string, spec *control.ExchangeSpec, prefix string) error {
	imported := []ImportedPolicy{{Name: ImportedIntoExchange(spec, prefix)}}
	return list.checkTies(imported, exchangeKind, strings.TrimPrefix(name, prefix))
}

// checkTies refuses a list in which a resource loses an imported policy to one of the same priority. The import has
// taken the first of the file, and among stored policies the first name wins.
func (list Policies) checkTies(imported []ImportedPolicy, kind, name string) error {
	for _, p := range list {
		if !slices.ContainsFunc(imported, p.Replaces) || (Policies{p}).winner(kind, name, p.Operator) != p {
			continue
		}
		if best := list.winner(kind, name, p.Operator); best != p && best.Value.Priority == p.Value.Priority {
			return fmt.Errorf("the policy %s would replace %s, which has the same priority; give one a higher priority",
				shown(best.Name), shown(p.Name))
		}
	}
	return nil
}

// Has reports whether the queue has values of a policy with the name of p, which need not be stored.
func (a Applied) Has(p *Policy) bool {
	names := []string{a.Policy, a.Absent.Policy}
	if p.Operator {
		names = []string{a.OperatorPolicy, a.Absent.OperatorPolicy}
	}
	return slices.Contains(names, p.Name) || slices.ContainsFunc(a.Imported, p.Replaces)
}

// Replaces reports whether an imported policy has the name of p.
func (p *Policy) Replaces(imported ImportedPolicy) bool {
	return imported.Name == p.Name && imported.Operator == p.Operator
}

// Lacking names the imported policies that the list does not replace.
func (list Policies) Lacking(imported []ImportedPolicy) (names []string) {
	for _, p := range imported {
		if list.lacks(p.Name, p.Operator) {
			names = append(names, fmt.Sprintf("the %s %q", PolicyType(p.Operator), shorten(p.Name)))
		}
	}
	return names
}

// ImportedIntoExchange returns the name of the imported policy whose alternate exchange a spec has, or "".
func ImportedIntoExchange(s *control.ExchangeSpec, prefix string) string {
	d := parseText[Declared](s.DeclaredArguments)
	if s.AlternateExchange != prefix+d.Alternate {
		return ""
	}
	return d.Imported
}
