package rabbitspec

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"weida/broker/control"
	"weida/internal/cluster/feature"
)

// Stream is the value of QueueType for a stream.
const Stream = "stream"

// AgeForm describes what ParseAge reads.
const AgeForm = "an age such as 7D, with the unit Y, M, D, h, m or s"

const (
	maxAge = "x-max-age"
	day    = 24 * time.Hour
)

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

var ageUnits = map[string]time.Duration{
	"Y": 365 * day, "M": 30 * day, "D": day, "h": time.Hour, "m": time.Minute, "s": time.Second,
}

// ParseAge reads a positive number with one unit. An age that no time.Duration can hold becomes about the longest one.
func ParseAge(text string) (_ time.Duration, valid bool) {
	last := max(len(text)-1, 0)
	unit := ageUnits[text[last:]]
	n, err := strconv.ParseUint(text[:last], 10, 64)
	if err != nil || n == 0 || unit == 0 {
		return 0, false
	}
	return time.Duration(min(n, uint64(math.MaxInt64/unit))) * unit, true
}

func checkAge(a Argument) error {
	if _, valid := ParseAge(a.Text); !valid {
		return errors.New("it must be " + AgeForm)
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
	if age, _ := ParseAge(stated.Text); age.Milliseconds() <= feature.LongTimeMaxMS {
		spec.History.Age = control.Duration(age)
	}
	switch {
	case !q.Durable || q.Exclusive || q.AutoDelete:
		return spec, errors.New("a stream must be durable, and neither exclusive nor auto-delete")
	case q.Version8:
		return spec, fmt.Errorf("a stream needs cluster version %d; upgrade every node", feature.History)
	}
	return spec, nil
}

func showType(s *control.QueueSpec) string {
	if s.Stream {
		return Stream
	}
	return "classic or quorum"
}
