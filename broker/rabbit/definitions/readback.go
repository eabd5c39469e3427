package definitions

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
)

// ReadBack is DeclaredQueue with all that a spec tells of a declare without a record. Those are the arguments that have
// no effect, and the values that the queue accepts in place of its own.
func ReadBack(q *control.Queue, prefix string) Declared {
	d, recorded := DeclaredQueue(q, prefix)
	if recorded {
		return d
	}
	for name, value := range listedArguments(q.Spec.IgnoredArguments, ", ") {
		if d.Arguments[name] == nil && !strings.HasPrefix(name, "x-delayed-retry-") { // DeclaredQueue has the valid ones
			d.Arguments[name] = value
		}
	}
	taken := q.Status.Defaults
	statesLimit := taken != nil && slices.Contains(taken.Kept, "delivery.maxAttempts")
	if statesLimit && d.Arguments[rabbitspec.DeliveryLimit] == nil {
		d.Arguments[rabbitspec.DeliveryLimit] = json.RawMessage("-1") // the declare has stated that there is no limit
	}
	accepted := acceptedArguments(&q.Spec)
	if accepted.text(rabbitspec.QueueType) == "none" {
		delete(accepted, rabbitspec.QueueType)
	}
	maps.Copy(d.Arguments, accepted)
	return d
}

func acceptedArguments(s *control.QueueSpec) Table {
	return listedArguments(strings.ReplaceAll(s.AcceptedArguments, rabbitspec.DeclaredMark, ""), ",")
}

// listedArguments returns the first value of each name in a list of name=value. The list has no types, so a value that
// is valid JSON counts as that, except in the arguments that are names.
func listedArguments(list, separator string) Table {
	t := make(Table)
	for entry := range strings.SplitSeq(list, separator) {
		name, text, found := strings.Cut(strings.TrimSpace(entry), "=")
		switch {
		case !found || t[name] != nil:
		case json.Valid([]byte(text)) && !isRouteArgument(name):
			t[name] = json.RawMessage(text)
		default:
			t[name] = json.RawMessage(quoted(text))
		}
	}
	return t
}

func isRouteArgument(name string) bool {
	return name == rabbitspec.DeadLetterExchange || name == rabbitspec.DeadLetterKey
}

// RecordUnseen lists those arguments of a declare in the AcceptedArguments of its spec that would not be read back,
// such as x-delivery-limit=-1. Earlier releases know that field, so their commands can still export the queue.
func RecordUnseen(spec *control.QueueSpec, declared rabbitspec.Arguments, prefix string) {
	seen, stated := ReadBack(&control.Queue{Spec: *spec}, prefix).Arguments, TableOf(declared)
	known := rabbitspec.QueueArguments()
	if spec.Stream {
		known = rabbitspec.StreamArguments()
	}
	byName := func(a, b rabbitspec.Argument) int { return strings.Compare(a.Name, b.Name) }
	for _, a := range slices.SortedFunc(slices.Values(declared), byName) { // clients send them in any order
		if slices.Contains(known, a.Name) && !isRouteArgument(a.Name) && !bytes.Equal(seen[a.Name], stated[a.Name]) {
			a.Name = rabbitspec.DeclaredMark + a.Name
			rabbitspec.Accept(spec, a)
		}
	}
}
