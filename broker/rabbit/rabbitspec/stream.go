package rabbitspec

import (
	"errors"
	"maps"
	"math"
	"slices"

	"weida/broker/control"
	"weida/broker/wire"
)

// Stream is the value of QueueType for a stream.
const Stream = "stream"

const maxAge = "x-max-age"

// NoQueueType stands in AcceptedArguments for the declare of a stream that states no type. RabbitMQ takes that in a
// virtual host whose default type is the stream.
var NoQueueType = Argument{Name: QueueType, Text: unset}

// streamRules are for the arguments of a stream. It refuses the others of queueRules.
var streamRules = map[string]rule{
	QueueType: {},
	maxAge: {
		check: checkAge,
		show:  milliseconds(1, func(s *control.QueueSpec) *control.Duration { return &s.History.Age }).show,
	},
	"x-max-length-bytes": count(1, math.MaxInt64, func(s *control.QueueSpec) *uint64 { return &s.History.Bytes }),
	"x-initial-cluster-size": {least: 1, most: math.MaxInt32, set: func(s *control.QueueSpec, n int64) {
		setGroupSize(s, min(n, control.ReplicasMax))
	}},

	"x-stream-max-segment-size-bytes": {most: 3_000_000_000, noEffect: true},
	"x-stream-filter-size-bytes":      {least: 16, most: math.MaxUint8, noEffect: true},
	"x-consumer-timeout":              {noEffect: true},
	"x-queue-leader-locator":          locator,
	"x-queue-master-locator":          locator,
}

// StreamArguments is QueueArguments for a stream.
func StreamArguments() []string { return slices.Sorted(maps.Keys(streamRules)) }

func checkAge(a Argument) error {
	if _, valid := control.ParseAge(a.Text); !valid {
		return errors.New("it must be " + control.AgeForm)
	}
	return nil
}

func (q Queue) isStream() bool {
	queueType, _ := q.Arguments.Get(QueueType)
	return queueType.Text == Stream
}

// For returns the declare as it applies to an existing queue; see NoQueueType.
func (q Queue) For(have *control.QueueSpec) Queue {
	if _, stated := q.Arguments.Get(QueueType); !stated && have.Stream && accepts(have, NoQueueType) {
		q.Arguments = append(slices.Clip(q.Arguments), Argument{Name: QueueType, Kind: String, Text: Stream})
	}
	return q.withoutInvalidRetries(have)
}

// completeStream finishes the spec of a stream whose arguments are valid. An age beyond the longest limit is none, so
// that no message is cut early.
func (q Queue) completeStream(spec control.QueueSpec) (control.QueueSpec, error) {
	spec.Stream = true
	stated, _ := q.Arguments.Get(maxAge)
	if age, _ := control.ParseAge(stated.Text); age.Milliseconds() <= wire.LongTimeMaxMS {
		spec.History.Age = control.Duration(age)
	}
	if !q.Durable || q.Exclusive || q.AutoDelete {
		return spec, errors.New("a stream must be durable, and neither exclusive nor auto-delete")
	}
	return spec, nil
}

func showType(s *control.QueueSpec) string {
	if s.Stream {
		return Stream
	}
	return "classic or quorum"
}
