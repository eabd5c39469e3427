package amqp

import (
	"strings"
	"unicode"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/amqp/properties"
	"weida/internal/cluster/feature"
)

// RabbitMQ accepts any argument that it does not know, and applications use that for their own purposes. The listener
// does the same. It records them in the spec, so that an operator sees what has no effect.

// ignoredValueMax limits the text that is kept of one value, in bytes.
const ignoredValueMax = 60

// describeIgnored returns the field IgnoredArguments of a spec. It is empty while the cluster cannot store that.
func (s *Server) describeIgnored(arguments frame.Table) string {
	if len(arguments) == 0 || !s.reached(feature.IgnoredArguments) {
		return ""
	}
	list := make([]string, len(arguments))
	for i, f := range arguments {
		value := properties.Text(f.Value)
		list[i] = f.Name + "=" + value[:min(len(value), ignoredValueMax)]
	}
	text := strings.Join(list, ", ")
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), control.IgnoredArgumentsMax)], "?"))
}

// reached reports whether the node's registry is at a cluster version. Unlike Options.AwaitVersion, it does not wait.
func (s *Server) reached(version uint32) (ok bool) {
	s.o.Read(func(state *control.State) { ok = state.ClusterVersion() >= version })
	return ok
}
