package control

import (
	"encoding/json"
	"slices"

	"weida/broker/wire/routing"
)

// KindDefinition is the kind of a Definition. It needs cluster version 11.
const KindDefinition Kind = "Definition"

const (
	definitionsMax     = 10_000
	definitionValueMax = 16 << 10 // bytes
)

// Definition is a virtual host or a policy of RabbitMQ, as its management API or an import has written it.
type Definition struct {
	Kind     Kind           `json:"kind"`
	Metadata Metadata       `json:"metadata"`
	Spec     DefinitionSpec `json:"spec"`
	Status   Status         `json:"status"`
}

// DefinitionSpec is one of RabbitMQ's objects. No two have the same Type, VirtualHost and Name.
type DefinitionSpec struct {
	// Type is "vhost", "policy" or "operator-policy". Two more are from release 0.7.0; see markType.
	Type        string `json:"type"`
	VirtualHost string `json:"virtualHost"`
	// Name is that of a policy.
	Name string `json:"name,omitempty"`
	// Value is the text of a JSON object with the other fields.
	Value string `json:"value"`
}

var namedDefinitionTypes = []string{"policy", "operator-policy", markType, pendingType}

func (s *DefinitionSpec) validate(refuse refuseField) *Error {
	isHost := s.Type == routing.HostDefinition
	if !isHost && !slices.Contains(namedDefinitionTypes, s.Type) {
		return refuse("spec.type", "spec.type %.40q is not known: use vhost, policy or operator-policy", s.Type)
	}
	if why := flaw(s.VirtualHost, 1, NameMax); why != "" {
		return refuse("spec.virtualHost", "spec.virtualHost %s", why)
	}
	if isHost && s.Name != "" {
		return refuse("spec.name", "spec.name is only for a policy")
	}
	if why := flaw(s.Name, 1, NameMax); why != "" && !isHost {
		return refuse("spec.name", "spec.name %s", why)
	}
	if why := objectFlaw(s.Value, definitionValueMax); why != "" {
		return refuse("spec.value", "spec.value %s", why)
	}
	return nil
}

// objectFlaw says why a text is no JSON object of at most some bytes on one line, or returns "".
func objectFlaw(text string, most int) string {
	if why := flaw(text, len("{}"), most); why != "" {
		return why
	}
	if text[0] != '{' || !json.Valid([]byte(text)) {
		return "is not the text of a JSON object"
	}
	return ""
}

// conflict returns why a spec cannot exist beside another, or nil.
func (s *DefinitionSpec) conflict(m *Mutation, other *Definition) *Error {
	switch o := &other.Spec; {
	case s.Type != o.Type || s.Name != o.Name:
	case s.VirtualHost == o.VirtualHost:
		return invalid(m.Kind, m.Name, "spec", "the definition %.80q is for the same %s; change that one",
			other.Metadata.Name, s.Type)
	case s.Type == routing.HostDefinition && routing.HostsOverlap(s.VirtualHost, o.VirtualHost):
		return invalid(m.Kind, m.Name, "spec.virtualHost", "the virtual host %.80q would share names with the virtual "+
			"host %.80q", s.VirtualHost, o.VirtualHost)
	}
	return nil
}

// definitionTable holds the definitions.
type definitionTable struct {
	byName map[string]*Definition
	sorted []Definition // by name; it is replaced, never changed
}

// Definitions returns all definitions in order of name. The list is shared and must not be changed.
func (s *State) Definitions() []Definition { return slices.Clip(s.definitions.sorted) }

// mutate applies a valid mutation that the cluster version allows.
func (t *definitionTable) mutate(m *Mutation, h *history) Result {
	res := mutateSpec(t.byName, definitionsMax, m, h, func(old *Definition) (bool, *Error) {
		for i := range t.sorted {
			if other := &t.sorted[i]; other.Metadata.Name != m.Name && m.Definition.conflict(m, other) != nil {
				return false, m.Definition.conflict(m, other)
			}
		}
		return old != nil && old.Spec == *m.Definition, nil
	}, func(meta Metadata) *Definition { return t.put(meta, *m.Definition) })
	if res.Changed {
		t.sorted = inOrder(t.byName)
	}
	return res
}

func (d Definition) result() (Result, *Metadata) { return Result{Definition: &d}, &d.Metadata }

func (t *definitionTable) put(meta Metadata, spec DefinitionSpec) *Definition {
	d := &Definition{KindDefinition, meta, spec, Status{ObservedGeneration: meta.Generation, Phase: Ready}}
	insert(&t.byName, meta.Name, d)
	return d
}

func (s *DefinitionSpec) append(b []byte) []byte {
	return appendText(appendText(appendText(appendText(b, s.Type), s.VirtualHost), s.Name), s.Value)
}

func (d *decoder) definitionSpec() DefinitionSpec {
	return DefinitionSpec{d.text(), d.text(), d.text(), d.text()}
}

func (m *Mutation) writeDefinition(add func([]byte)) {
	if m.Definition != nil {
		add(m.Definition.append(nil))
	}
}

func (m *Mutation) readDefinition(d *decoder) { m.Definition = new(d.definitionSpec()) }

// writeDefinitions adds the metadata and the spec of each, in order of name.
func (s *State) writeDefinitions(add func([]byte)) {
	for _, d := range s.definitions.sorted {
		add(d.Spec.append(appendMetadata(nil, &d.Metadata)))
	}
}

func (s *State) readDefinition(d *decoder) {
	meta, spec := d.metadata(), d.definitionSpec()
	t, last := &s.definitions, ""
	if n := len(t.sorted); n > 0 {
		last = t.sorted[n-1].Metadata.Name
	}
	d.check(s, KindDefinition, &meta, &Status{Phase: Ready}, last, "")
	if d.Err == nil {
		t.sorted = append(t.sorted, *t.put(meta, spec))
	}
}
