package definitions

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/internal/text/pattern"
)

// Policy is a valid policy or operator policy as somebody writes it.
type Policy struct {
	Name     string
	Operator bool
	Value    control.PolicyValue
}

// Spec returns the policy as a virtual host stores it.
func (p *Policy) Spec(host string) control.DefinitionSpec {
	return control.DefinitionSpec{
		Type: control.PolicyType(p.Operator), VirtualHost: host, Name: p.Name, Value: p.Value.String(),
	}
}

// Targets returns the names of the exchanges and the queue to which the policy sends messages.
func (p *Policy) Targets() []string {
	d := p.Value.Definition
	return []string{d.Text(keyAlternate), cmp.Or(d.Text(keyDeadLetterExchange), d.Text(keyDeadLetterKey))}
}

func (p *policy) subject() string {
	if p.operator {
		return inHost("operator policy", p.name, p.host)
	}
	return inHost("policy", p.name, p.host)
}

func (p *policy) unchecked() *Policy {
	return &Policy{p.name, p.operator, control.PolicyValue{
		Pattern: p.pattern, ApplyTo: p.applyTo, Definition: control.PolicyKeys(tableOf(p.definition)),
		Priority: int64(p.priority),
	}}
}

func (p *Policy) check() error {
	_, err := control.ParsePolicy(new(p.Spec("/")))
	return err
}

// checked returns the policy if the management API takes it.
func (p *policy) checked() (*Policy, error) {
	if len(p.definition.Keys()) == 0 {
		return nil, p.definition.Errorf("the definition is empty")
	}
	written := p.unchecked()
	return written, written.check()
}

// inWritingOrder returns policies so that no queue gets one for a moment that a later one then replaces.
func inWritingOrder(list []policy) []policy {
	return slices.SortedStableFunc(slices.Values(list), func(a, b policy) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.name, b.name))
	})
}

// importedPolicy is a policy that is carried over.
type importedPolicy struct {
	*Policy
	host    *host
	pattern pattern.RabbitMQ
}

// convertPolicies adds a Definition for each policy. It leaves out the keys that weida does not have.
func (c *converter) convertPolicies() error {
	for _, p := range inWritingOrder(c.file.policies) {
		h := c.hosts.byName[p.host]
		compiled, valid := pattern.CompileRabbitMQ(p.pattern)
		if h == nil {
			continue
		}
		if !valid { // without it, its queues would lose their routes, or take the limits of another policy
			return p.definition.Errorf("%s: its pattern %s cannot be evaluated; write it in the syntax of RE2",
				p.subject(), shown(p.pattern))
		}
		written := p.unchecked()
		written.Value.Imported = true
		if err := c.fitKeys(&p, h, written.Value.Definition); err != nil {
			return err
		}
		if err := written.check(); err != nil {
			return p.definition.Errorf("%s: %v", p.subject(), err)
		}
		if c.addDefinition(p.subject(), written.Spec(h.name)) {
			c.policies = append(c.policies, importedPolicy{written, h, compiled})
		}
	}
	return nil
}

// fitKeys removes the keys of a policy that cannot be carried over, and names those without effect.
func (c *converter) fitKeys(p *policy, h *host, keys control.PolicyKeys) error {
	var lost []string
	for _, key := range p.definition.Keys() {
		v, err := p.definition.Field(key), keys.CheckKey(key, p.operator)
		_, notWhole := strconv.ParseUint(string(keys[key]), 10, 64)
		switch {
		case !slices.Contains(control.EffectiveKeys, key) || v.IsNull():
			lost = append(lost, shown(key))
		case err != nil && notWhole == nil:
			c.note(p.subject(), "a key is left out, because %v", err)
		case err != nil:
			return v.Errorf("%v", err)
		case key == keyAlternate && !c.hosts.owns(h, v.Text()):
			c.note(p.subject(), "%s is left out, because the name %s belongs to another virtual host", key, shown(v.Text()))
			delete(keys, key)
		}
		if err != nil {
			delete(keys, key)
		}
	}
	if len(lost) > 0 {
		c.note(p.subject(), "left out of it: %s%s", wording.Join(lost, "and"), c.replicasHint(lost))
	}
	return nil
}

func (c *converter) replicasHint(keys []string) string {
	if slices.Contains(keys, "ha-mode") || slices.Contains(keys, "target-group-size") ||
		slices.Contains(keys, "initial-cluster-size") {
		return c.flagHint("--replicas sets the replicas")
	}
	return ""
}

// addDefinition reports whether the registry can hold a definition.
func (c *converter) addDefinition(subject string, spec control.DefinitionSpec) bool {
	name := spec.RecordName()
	m := control.Mutation{Verb: control.Apply, Kind: control.KindDefinition, Name: name, Definition: &spec, At: 1}
	list := c.Others[control.KindDefinition]
	if invalid := m.Validate(); invalid != nil {
		c.note(subject, "left out, because %s", invalid.Message)
		return false
	}
	if slices.ContainsFunc(list, func(r specset.Resource[json.RawMessage]) bool { return r.Name == name }) {
		c.note(subject, "the file defines it again; the first definition counts")
		return false
	}
	list = append(list, specset.Resource[json.RawMessage]{Name: name, Spec: json.RawMessage(textOf(spec))})
	c.Others = map[control.Kind][]specset.Resource[json.RawMessage]{control.KindDefinition: list}
	return true
}

// policyWith reports whether a policy that has a key may apply to a name.
func (c *converter) policyWith(key string, h *host, name string) bool {
	return slices.ContainsFunc(c.policies, func(p importedPolicy) bool {
		return p.host == h && (key == "" || p.Value.Definition[key] != nil) && p.pattern.Matches(name)
	})
}
