package definitions

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"weida/broker/control"
	"weida/internal/admin/specset"
)

// The types of the Definitions that are neither a virtual host nor a policy.
const (
	// MarkType marks the QueueDefaults of its name as made by an import. Its value is a Mark.
	MarkType = "imported-defaults"
	// PendingType suspends the stored policies of its host, so that several take effect together.
	PendingType = "pending-policies"
)

// IsPolicy reports whether a Definition is a policy or an operator policy.
func IsPolicy(spec *control.DefinitionSpec) bool {
	return spec.Type == PolicyType(false) || spec.Type == PolicyType(true)
}

// Mark says of which policies an import has made some QueueDefaults.
type Mark struct {
	Policies []ImportedPolicy `json:"policies"` // without their definitions
	Digest   string           `json:"digest"`   // of the spec
}

// MarkOf returns the value of a Definition of MarkType.
func MarkOf(spec *control.DefinitionSpec) Mark { return parseText[Mark](spec.Value) }

// IsEdited reports whether defaults have values, and are not as the import has made them.
func (m Mark) IsEdited(spec control.QueueDefaultsSpec) bool {
	return spec != control.QueueDefaultsSpec{Match: spec.Match} && !m.IsFor(spec)
}

// IsFor reports whether defaults are as the import has made them.
func (m Mark) IsFor(spec control.QueueDefaultsSpec) bool { return digestOf(textOf(spec)) == m.Digest }

func digestOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// markDefaults adds a Definition for each of the QueueDefaults.
func (c *converter) markDefaults() {
	var list []specset.Resource[json.RawMessage]
	for _, d := range c.QueueDefaults {
		spec, mark := control.DefinitionSpec{Type: MarkType, Name: d.Name}, Mark{Digest: digestOf(textOf(d.Spec))}
		for i := range c.policies {
			if p := &c.policies[i]; slices.Contains(p.defaults, d.Name) {
				spec.VirtualHost = c.hosts.byName[p.host].name
				mark.Policies = append(mark.Policies, ImportedPolicy{Name: p.name, Operator: p.operator})
			}
		}
		spec.Value = textOf(mark)
		name := MarkType + ":" + d.Name
		if len(name) > control.NameMax {
			name = MarkType + ":" + digestOf(d.Name)
		}
		list = append(list, specset.Resource[json.RawMessage]{Name: name, Spec: json.RawMessage(textOf(spec))})
	}
	c.Others = map[control.Kind][]specset.Resource[json.RawMessage]{control.KindDefinition: list}
}
