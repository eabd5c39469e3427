package control

import (
	"slices"
	"strings"

	"weida/broker/control/policyfield"
)

// setting is the fields of a QueueSpec that take their defaults together or not at all.
type setting struct {
	paths  []string // in the JSON of the spec
	fields []policyfield.Accessor[QueueSpec]
}

const (
	pathReplicas           = "replicas"
	pathDeadLetterQueue    = "delivery.deadLetterQueue"
	pathDeadLetterExchange = "delivery.deadLetterExchange"
	pathVirtualHost        = "virtualHost"
)

// settings lists what DefaultValues has, in the order in which a queue takes it. The route precedes all that removes
// messages. State.Apply depends on this order, so a new row goes to the end.
var settings = func() (list []setting) {
	rows := [][]string{
		{pathReplicas},
		{
			pathDeadLetterQueue, pathDeadLetterExchange, "delivery.deadLetterRoutingKey",
			"delivery.deadLetterEmptyKey", pathVirtualHost,
		},
		{"delivery.maxAttempts"},
		{"delivery.ackTimeout"},
		{"delivery.backoff", "delivery.failedRetryDelay", "delivery.returnedRetryDelay", "delivery.maxRetryDelay"},
		{"delivery.ttl", "delivery.ttlZero"},
		{"delivery.rejectPublish", "delivery.rejectPublishDlx"},
		{"delivery.maxLength", "delivery.maxLengthZero"},
		{"delivery.maxLengthBytes", "delivery.maxLengthBytesZero"},
		{"delivery.singleActiveConsumer"},
		{"limits.messages"},
		{"limits.bytes"},
		{"limits.messageBytes"},
		{"drainDeadline"},
		{"compression"},
		{"deduplication.keys"},
		{"deduplication.window"},
	}
	for _, f := range policyfield.All {
		if f.Path != "stream" && !slices.Contains(slices.Concat(rows...), f.Path) {
			rows = append(rows, []string{f.Path})
		}
	}
	for _, paths := range rows {
		list = append(list, settingAt(paths...))
	}
	return list
}()

func isSettingPath(path string) bool {
	isIn := func(s setting) bool { return slices.Contains(s.paths, path) }
	return path == pathPool || slices.ContainsFunc(settings, isIn)
}

func (s setting) isReplicas() bool { return s.paths[0] == pathReplicas }

func (s setting) isRoute() bool { return s.paths[0] == pathDeadLetterQueue }

func (s setting) isOverflow() bool { return s.paths[0] == "delivery.rejectPublish" }

func (s setting) isMaxLength() bool { return strings.HasPrefix(s.paths[0], "delivery.maxLength") }

// in reports whether a list has one of the paths.
func (s setting) in(paths []string) bool {
	return slices.ContainsFunc(s.paths, func(path string) bool { return slices.Contains(paths, path) })
}

// setIn returns the paths of the fields that are not zero in a spec.
func (s setting) setIn(spec *QueueSpec) (paths []string) {
	for i, f := range s.fields {
		if !f.Value(spec).IsZero() {
			paths = append(paths, s.paths[i])
		}
	}
	return paths
}

// isOpen reports whether a spec has no value of its own. A virtual host alone is no route.
func (s setting) isOpen(spec *QueueSpec) bool {
	if s.isRoute() {
		return !spec.Delivery.KeepsDeadLetters()
	}
	return len(s.setIn(spec)) == 0
}

// fill copies the fields that are not zero.
func (s setting) fill(to, from *QueueSpec) {
	for _, f := range s.fields {
		if !f.Value(from).IsZero() && (s.isReplicas() || f.Value(to).IsZero()) {
			f.Value(to).Set(f.Value(from))
		}
	}
}

func (s setting) same(a, b *QueueSpec) bool {
	return !slices.ContainsFunc(s.fields, func(f policyfield.Accessor[QueueSpec]) bool {
		return !f.Value(a).Equal(f.Value(b))
	})
}

// removesMessages reports whether the setting makes dead messages in a queue with the policy.
func (s setting) removesMessages(p *DeliveryPolicy) bool {
	switch path := s.paths[0]; {
	case s.isMaxLength():
		return !p.RejectPublish && !p.RejectPublishDLX
	default:
		return path == "delivery.maxAttempts" || path == "delivery.ttl"
	}
}
