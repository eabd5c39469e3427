package control

import (
	"fmt"

	"weida/broker/control/feature"
	"weida/internal/varint"
)

// clientLimitMax is the highest value of a client's limit. JavaScript can still hold it as a number.
const clientLimitMax = 1 << 50

// ClientLimits bound what a client uses on each node, over all protocols together. 0 is no limit. They need cluster
// version 10.
type ClientLimits struct {
	Connections       uint64 `json:"connections,omitzero"`
	Consumers         uint64 `json:"consumers,omitzero"`
	MessagesPerSecond uint64 `json:"messagesPerSecond,omitzero"` // published; each routed copy counts
	BytesPerSecond    uint64 `json:"bytesPerSecond,omitzero"`    // of those messages
}

// clientLimitsField is set in a command that removes the limits, too.
var clientLimitsField = specField[ClientSpec]{
	tag:   115,
	needs: needsIf("spec.limits", feature.ClientLimits, func(s *ClientSpec) bool { return s.Limits != nil }),
	append: func(b []byte, s *ClientSpec) []byte {
		l := s.Limits.OrNone()
		return varint.Append(b, l.Connections, l.Consumers, l.MessagesPerSecond, l.BytesPerSecond)
	},
	read: func(d *decoder, s *ClientSpec) { s.Limits = &ClientLimits{d.Uint(), d.Uint(), d.Uint(), d.Uint()} },
}

// OrNone returns the limits, or the zero value if l is nil.
func (l *ClientLimits) OrNone() ClientLimits {
	if l == nil {
		return ClientLimits{}
	}
	return *l
}

func (l *ClientLimits) clone() *ClientLimits {
	if l == nil {
		return nil
	}
	return new(*l)
}

// flaw returns the first invalid field, or "".
func (l *ClientLimits) flaw() (field, why string) {
	limits := l.OrNone()
	for _, limit := range []struct {
		field string
		value uint64
	}{
		{"connections", limits.Connections},
		{"consumers", limits.Consumers},
		{"messagesPerSecond", limits.MessagesPerSecond},
		{"bytesPerSecond", limits.BytesPerSecond},
	} {
		if limit.value > clientLimitMax {
			return "spec.limits." + limit.field, fmt.Sprintf("is above %d; 0 is no limit", uint64(clientLimitMax))
		}
	}
	return "", ""
}
