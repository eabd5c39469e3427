package rig

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
)

func (r *Cluster) Connect(name string, spec control.ConnectorSpec) {
	r.T.Helper()
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindConnector, Name: name, Connector: &spec})
}

// Becomes waits until a connector has a phase.
func (r *Cluster) Becomes(name string, phase control.Phase) {
	r.T.Helper()
	r.Until(fmt.Sprintf("connector %s is %s", name, phase), func() bool {
		return slices.ContainsFunc(r.Any().Registry().Connectors, func(k control.Connector) bool {
			return k.Metadata.Name == name && k.Status.Phase == phase
		})
	})
}

// First returns the lines of a text without repetitions, because a sink may write a message twice.
func First(text string) string {
	seen := make(map[string]bool)
	var b strings.Builder
	for line := range strings.Lines(text) {
		if !seen[line] {
			seen[line] = true
			b.WriteString(line)
		}
	}
	return b.String()
}
