// Package headernames keeps the capitals of the header names that a user has typed. Stored keys are in lower case, and
// AMQP consumers and sinks get the names that foreign.HeaderNames records for them.
package headernames

import (
	"slices"
	"strings"

	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/compression"
	"weida/broker/wire/foreign"
)

// properties are the headers that set a property of a message, which they do only in lower case.
var properties = []string{
	foreign.HeaderContentType, foreign.HeaderContentEncoding, foreign.HeaderMessageID, foreign.HeaderCorrelationID,
	header.ReplyTo,
}

// ownPrefixes begin the keys of the other properties, and of weida's own headers.
var ownPrefixes = []string{"amqp-", "amqp.", "weida-", "x-weida-"}

// Lower returns the headers with their keys in lower case, and with a record of the names that this changes. Headers
// that leave no room for the record get none.
func Lower(typed wire.Headers) wire.Headers {
	lower := typed.Lower()
	var entries []string
	for i, h := range lower {
		if name := typed[i].Key; name != h.Key && !isReserved(h.Key) {
			entries = append(entries, h.Key+"="+name) // a valid name needs no escapes
		}
	}
	if len(entries) == 0 || lower.Validate() != nil {
		return lower
	}
	slices.Sort(entries) // so that a repeat stores the same bytes
	if earlier := lower.Get(foreign.HeaderNames); earlier != "" {
		entries = slices.Insert(entries, 0, earlier)
	}
	recorded := lower.With(foreign.HeaderNames, strings.Join(entries, "&"))
	if recorded.Validate() != nil {
		return lower
	}
	return recorded
}

// isReserved includes the trace headers, because a repeat may have others and must get the same record.
func isReserved(key string) bool {
	begins := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
	return slices.Contains(properties, key) || slices.ContainsFunc(ownPrefixes, begins) ||
		compression.IsTraceHeader([]byte(key))
}
