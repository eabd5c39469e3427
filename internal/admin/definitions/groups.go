package definitions

import (
	"encoding/json"
	"maps"
	"strconv"

	"weida/broker/control"
	"weida/internal/rabbitspec"
)

// A queue with message groups drops no messages. Its lengths are its limits, and it takes them only with the overflow
// reject-publish.

func hasGroups(s *control.QueueSpec) bool {
	return s.Delivery.GroupConcurrency != 0 && !s.Delivery.SingleActiveConsumer
}

// withLimits returns a copy of the arguments that states a queue's limits as lengths.
func withLimits(arguments Table, limits control.QueueLimits) Table {
	arguments = arguments.with(rabbitspec.Overflow, rejectPublish)
	for key, n := range map[string]uint64{keyMaxLength: limits.Messages, keyMaxLengthBytes: limits.Bytes} {
		if n != 0 {
			arguments["x-"+key] = json.RawMessage(strconv.FormatUint(n, 10))
		}
	}
	return arguments
}

// withinLimits returns a copy of the arguments whose lengths are limits, and at most those that a manifest has set.
func withinLimits(arguments, ofManifest Table) Table {
	arguments = arguments.with(rabbitspec.Overflow, rejectPublish)
	for _, name := range []string{"x-" + keyMaxLength, "x-" + keyMaxLengthBytes} {
		most, wanted := parseText[uint64](string(ofManifest[name])), parseText[uint64](string(arguments[name]))
		if most != 0 && most < wanted {
			arguments[name] = ofManifest[name]
		}
	}
	return arguments
}

func withoutLengths(definition Table) Table {
	definition = maps.Clone(definition)
	delete(definition, keyMaxLength)
	delete(definition, keyMaxLengthBytes)
	return definition
}

// addDeclaredLengths adds the lengths and the overflow that a declare without a record has stated.
func addDeclaredLengths(arguments Table, s *control.QueueSpec) {
	accepted := acceptedArguments(s)
	for _, key := range []string{keyOverflow, keyMaxLength, keyMaxLengthBytes} {
		if value := accepted["x-"+key]; value != nil {
			arguments["x-"+key] = value
		}
	}
}
