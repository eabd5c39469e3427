package control

import (
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// This file has what a client needs to stand for a user of RabbitMQ's management API.

// clientDefinitionMax limits ClientSpec.Definition, in bytes.
const clientDefinitionMax = 32 << 10

var (
	clientDefinitionField = valueField(142, "spec.definition", feature.Definitions, appendText, (*decoder).text,
		func(s *ClientSpec) *string { return &s.Definition })
	seesStatusField = flagField(143, "spec.seesStatus", feature.Definitions,
		func(s *ClientSpec) *bool { return &s.SeesStatus })
)

// IsRabbitMQUser reports whether the client stands for a user of RabbitMQ. Its permission publish on exchanges is then
// that user's write, which also lets it make the queues and exchanges of those names the targets of bindings.
func (s *ClientSpec) IsRabbitMQUser() bool { return s.Definition != "" }

// replacedPasswordsField has a text for each of a spec's passwords, which precede it.
var replacedPasswordsField = specField[ClientSpec]{
	tag: 141,
	needs: needsIf("a password that replaces another", feature.Definitions, func(s *ClientSpec) bool {
		return slices.ContainsFunc(s.Passwords, func(p Password) bool { return p.Replaces != "" })
	}),
	append: func(b []byte, s *ClientSpec) []byte {
		for _, p := range s.Passwords {
			b = appendText(b, p.Replaces)
		}
		return b
	},
	read: func(d *decoder, s *ClientSpec) {
		for i := range s.Passwords {
			s.Passwords[i].Replaces = d.text()
		}
	},
}

func beginsWithSign(name string) bool { return strings.IndexAny(name, "-_") == 0 }

// addClientNames adds the cluster version that some names of clients need.
func (r *requirement) addClientNames(names ...string) {
	r.add(slices.ContainsFunc(names, beginsWithSign), "a client's name that begins with - or _ needs",
		feature.Definitions)
}

// isDefaultHostPrefix reports whether a permission is a prefix followed by "*@/".
func isDefaultHostPrefix(pattern string) bool {
	return pattern != routing.DefaultHostPattern && strings.HasSuffix(pattern, routing.DefaultHostPattern)
}
