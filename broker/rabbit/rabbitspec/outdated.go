package rabbitspec

import (
	"strings"

	"weida/broker/control"
)

// Outdated returns the arguments that a declare may state before a change of a queue's spec, and not after it.
func Outdated(before, after *control.QueueSpec) (list Arguments) {
	prefix, _ := PrefixOf(before.VirtualHost) // a queue without a host has no prefix
	q := Queue{Arguments: Arguments{}.AppendQueue(before, prefix)}
	for _, a := range q.Arguments {
		if show := q.rule(a.Name).show; show != nil && show(before) != show(after) && !accepts(after, a) {
			list = append(list, a)
		}
	}
	now := Arguments{}.AppendQueue(after, prefix)
	for entry := range strings.SplitSeq(before.AcceptedArguments, ",") {
		name, text, found := strings.Cut(strings.TrimSpace(entry), "=")
		isAccepted := found && !strings.HasPrefix(name, DeclaredMark)
		a := Argument{Name: name, Text: text}
		if own, _ := now.Get(name); isAccepted && own.Text != text && !accepts(after, a) {
			list = append(list, a)
		}
	}
	return list
}
