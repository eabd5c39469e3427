package control

import (
	"slices"
	"strings"
)

// This file has what release 0.7.0 has stored of policies. policyupgrade.go converts it.

// legacyRecord is the part of a PolicyRecord that only that release has written.
type legacyRecord struct {
	// SetBy is the client that had set the dead-letter route in Before.
	SetBy string `json:"setBy,omitzero"`
	// Absent names the policies that the cluster lacked when the queue was restored.
	Absent absentPolicies `json:"absent,omitzero"`
	// Imported has the policies whose values an import has written into the spec.
	Imported []namedPolicy `json:"imported,omitempty"`
}

type absentPolicies struct {
	Policy         string     `json:"policy,omitzero"`
	OperatorPolicy string     `json:"operator_policy,omitzero"`
	Definition     PolicyKeys `json:"definition,omitempty"`
}

type namedPolicy struct {
	Name       string     `json:"name"`
	Operator   bool       `json:"operator,omitzero"`
	Definition PolicyKeys `json:"definition,omitempty"`
}

// The types of definitions that only release 0.7.0 writes. From feature.ComputedPolicies on, they have no effect.
const (
	markType    = "imported-defaults" // marks the QueueDefaults of its name as made by an import
	pendingType = "pending-policies"  // suspends the policies of its virtual host
)

// isDeclarableInside reports whether a client may declare below the first part of a name in a virtual host. Release
// 0.7.0 gives such a name no policy.
func (s *State) isDeclarableInside(prefix, name string) bool {
	first, _, hasSlash := strings.Cut(name[len(prefix):], "/")
	isInside := func(entry string) bool {
		return strings.HasPrefix(entry, prefix+first+"/") && strings.HasSuffix(entry, "*")
	}
	return hasSlash && slices.ContainsFunc(s.clients.List(), func(c Client) bool {
		return slices.ContainsFunc(c.Spec.Admin, isInside) || slices.ContainsFunc(c.Spec.Exchanges.Admin, isInside)
	})
}
