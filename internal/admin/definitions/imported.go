package definitions

import (
	"encoding/json"
	"errors"
	"slices"

	"weida/broker/control"
	"weida/internal/admin/specset"
	"weida/internal/rabbitspec"
)

// This file has what Options.Declared adds to an import. The policies become resources, as the management API stores
// them. Each queue and exchange records its declare, and which of its values come from a policy.

// placeholderKey has no effect, and is valid for every type of queue. A policy cannot be stored without a key.
const placeholderKey = "queue-leader-locator"

// storePolicies adds a Definition for each policy.
func (c *converter) storePolicies() {
	var list []specset.Resource[json.RawMessage]
	for _, compiled := range c.policies {
		h := c.hosts.byName[compiled.host]
		if h == nil {
			continue
		}
		p, err := c.storable(h, compiled.policy)
		if err != nil {
			c.note(compiled.subject(), "left out, because %v", err)
			continue
		}
		spec := p.Spec(h.name)
		h.policies = append(h.policies, p)
		list = append(list, specset.Resource[json.RawMessage]{Name: RecordName(spec), Spec: json.RawMessage(textOf(spec))})
	}
	c.Others = map[control.Kind][]specset.Resource[json.RawMessage]{control.KindDefinition: list}
}

// storable returns a policy without the keys that the management API would refuse.
func (c *converter) storable(h *host, p policy) (*Policy, error) {
	if !h.policies.lacks(p.name, p.operator) {
		return nil, errors.New("it has no name, or that of another policy")
	}
	all, kept := tableOf(p.definition), make(Table)
	keys := slices.Concat(carriedKeys, keysWithoutEffect)
	slices.Sort(keys) // the delays of retries come before their type, which needs them
	for _, key := range keys {
		kept.set(key, all[key])
		if kept[key] == nil {
			continue
		}
		p.definition = kept.document()
		valid, err := newPolicy(p)
		if err == nil && slices.ContainsFunc(valid.Targets(), func(name string) bool { return !c.hosts.owns(h, name) }) {
			err = errors.New("the name belongs to another virtual host")
		}
		if err != nil {
			c.note(p.subject(), "%s is left out of it: %v", key, err)
			delete(kept, key)
		}
	}
	if len(kept) == 0 {
		c.note(p.subject(), "it gets only %s, which has no effect, so that it still hides the policies below it",
			placeholderKey)
		kept = kept.with(placeholderKey, "balanced")
	}
	p.definition = kept.document()
	valid, err := newPolicy(p)
	if err != nil {
		return nil, err
	}
	spec := valid.Spec(h.name)
	m := control.Mutation{
		Verb: control.Create, Kind: control.KindDefinition, Name: RecordName(spec), Definition: &spec, At: 1,
	}
	if invalid := m.Validate(); invalid != nil {
		return nil, errors.New(invalid.Message)
	}
	return valid, nil
}

// record returns the DeclaredArguments of a queue or an exchange.
func (c *converter) record(subject string, d Declared) string {
	if control.ValidateExchange("any", control.ExchangeSpec{DeclaredArguments: d.String()}) != nil {
		c.note(subject, "its arguments are too long to be read back as they were declared")
		return ""
	}
	return d.String()
}

// recordPolicies makes the queue's spec again: first from its arguments, and then as a stored policy changes that.
func (b *queueBuilder) recordPolicies() {
	own := queueBuilder{converter: &converter{o: b.o, hosts: b.hosts, noted: make(map[string]bool)}}
	own.queue = b.queue
	own.in = b.in
	_ = own.build() // b has found the errors in the same arguments
	own.fitGroups()
	q := control.Queue{Metadata: control.Metadata{Name: b.in.prefix + b.name}, Spec: own.spec}
	rabbitspec.RecordHost(&q.Spec.VirtualHost, b.in.prefix, q.Metadata.Name)
	q.Spec.DeclaredArguments = b.record(b.subject, b.declared())
	q.Spec.AcceptedArguments = b.spec.AcceptedArguments
	if b.o.KeepArguments && !firstSet(b.policy, b.operator).IsNull() {
		q.Spec.Policies = textOf(Applied{KeepArguments: true})
	}
	spec, err := b.in.policies.Queue(&q, b.in.prefix)
	if err != nil || control.ValidateQueue(q.Metadata.Name, spec) != nil {
		b.remark("it cannot take all values of its policies, so it has the others as its own; `weida status` will name it")
		spec = b.spec
		spec.DeclaredArguments = q.Spec.DeclaredArguments
	}
	b.spec = spec
}

// recordExchange returns the spec of an exchange with its declare, and with the policy that gives it a value.
func (c *converter) recordExchange(h *host, e exchange, subject string, spec control.ExchangeSpec,
) control.ExchangeSpec {
	if e.arguments.Field(keyAlternate).IsNull() {
		spec.AlternateExchange = ""
	}
	if rabbitspec.StandardType(e.name) == "" {
		spec.DeclaredArguments = c.record(subject, e.declared())
	}
	return h.policies.Exchange(h.prefix+e.name, spec, h.prefix)
}
