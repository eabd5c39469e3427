package rabbitspec

import "slices"

// statedFields has the field of each argument that can state the value which the field has without it.
var statedFields = map[string]string{
	DeliveryLimit:        "delivery.maxAttempts",
	Overflow:             "delivery.rejectPublish",
	singleActiveConsumer: "delivery.singleActiveConsumer",
	deadLetterStrategy:   "delivery.keepUnroutable",
	groupSize:            "replicas",
	RetryType:            "delivery.backoff",

	// These are for streams. An age beyond the longest limit is none in the spec.
	"x-initial-cluster-size": "replicas",
	maxAge:                   "history.age",
}

// StatedFields returns the paths of the fields that the declare does not leave open, although its spec may look so.
func (q Queue) StatedFields() (paths []string) {
	for i, a := range q.Arguments {
		if _, twice := q.Arguments[:i].Get(a.Name); statedFields[a.Name] != "" && !twice {
			paths = append(paths, statedFields[a.Name])
		}
	}
	return paths
}

// StatedArguments returns the arguments behind some paths of StatedFields, as far as they win over a policy.
func StatedArguments(paths []string) (list Arguments) {
	for _, a := range []Argument{
		{Name: Overflow, Kind: String, Text: dropHead}, {Name: deadLetterStrategy, Kind: String, Text: "at-most-once"},
	} {
		if slices.Contains(paths, statedFields[a.Name]) {
			list = append(list, a)
		}
	}
	return list
}
