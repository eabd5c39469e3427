package cluster

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"weida/broker/api/status"
	"weida/broker/connector"
	"weida/broker/control"
)

// Connectors returns the live state of the connectors that this node runs, in order of uid.
func (m *Manager) Connectors() (list []status.ConnectorActivity) {
	m.Registry.Read(func(s *control.State) {
		for uid, r := range m.connectors.running {
			// A connector that was deleted may still be stopping while another one has its name.
			if k, ok := s.Connector(r.name); ok && k.Metadata.UID == uid {
				a := activityOf(r.connector.Status())
				a.UID, a.Name, a.Node = uid, r.name, m.c.Name
				list = append(list, a)
			}
		}
	})
	slices.SortFunc(list, func(a, b status.ConnectorActivity) int { return cmp.Compare(a.UID, b.UID) })
	return list
}

func activityOf(s connector.Status) status.ConnectorActivity {
	a := status.ConnectorActivity{
		Phase: s.Phase, Evidence: s.Evidence, Losses: []string{}, Basis: oneLine(s.Basis),
		Messages: s.Messages, Bytes: s.Bytes, Rejected: s.Rejected, Duplicates: s.Duplicates, Attempts: s.Attempts,
	}
	if !starting(&s) {
		a.Reason, a.Message = s.Reason, messageOf(&s)
	}
	if s.Losses != "" && s.Losses != connector.LossNone {
		a.Losses = strings.Split(strings.ReplaceAll(s.Losses, " ", ""), ",")
	}
	return a
}

// messageOf returns a connector's error for users, who already know that it is a connector's.
func messageOf(s *connector.Status) string {
	return oneLine(strings.TrimPrefix(s.Message, "connector: "))
}

// textMax bounds a connector's text in an answer, in bytes.
const textMax = 4 << 10

// oneLine shortens a connector's text and escapes its control characters. The text may quote another broker.
func oneLine(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case b.Len() >= textMax:
			return b.String() + "..."
		case r == '\n':
			b.WriteString("; ")
		case unicode.IsControl(r):
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}
