package rabbitspec

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/control"
)

// The arguments of RabbitMQ 4.3's delayed retries. RabbitMQ does not compare them with those of an existing queue.
const (
	retryPrefix = "x-delayed-retry-"
	RetryType   = retryPrefix + "type"
	RetryMin    = retryPrefix + "min"
	RetryMax    = retryPrefix + "max"
)

// The values of RetryType. They say after which returns a message is delayed.
const (
	retryAll      = "all"
	retryFailed   = "failed"   // basic.reject, and the end of a channel
	retryReturned = "returned" // basic.nack and basic.recover
	RetryDisabled = "disabled"
)

// RetryTypes lists them.
var RetryTypes = []string{retryAll, retryFailed, retryReturned, RetryDisabled}

// DelaysRetries reports whether a queue has delayed retries.
func DelaysRetries(s *control.QueueSpec) bool {
	return s.Delivery.FailedRetryDelay|s.Delivery.ReturnedRetryDelay != 0
}

func isRetryArgument(name string) bool {
	return name == RetryType || name == RetryMin || name == RetryMax
}

// statesRetries reports whether the declare alone decides about delayed retries. Otherwise a policy may complete it.
func (q Queue) statesRetries() bool {
	typ, hasType := q.Arguments.Get(RetryType)
	_, hasMin := q.Arguments.Get(RetryMin)
	return hasType && (hasMin || typ.Text == RetryDisabled) && !q.isStream()
}

// setRetries writes the arguments of delayed retries to a spec.
func (q Queue) setRetries(spec *control.QueueSpec) error {
	typ, stated := q.Arguments.Get(RetryType)
	if stated && !slices.Contains(RetryTypes, typ.Text) {
		return &ArgumentError{typ, "use " + strings.Join(RetryTypes, ", ")}
	}
	if !q.statesRetries() || typ.Text == RetryDisabled {
		return nil
	}
	var first, longest control.Duration
	if err := cmp.Or(q.readDelay(RetryMin, &first), q.readDelay(RetryMax, &longest)); err != nil {
		return err
	}
	p := &spec.Delivery
	if longest > first {
		p.MaxRetryDelay = longest
	} else if longest != 0 { // the maximum wins, as in RabbitMQ
		first = longest
	}
	if typ.Text != retryReturned {
		p.FailedRetryDelay = first
	}
	if typ.Text != retryFailed {
		p.ReturnedRetryDelay = first
	}
	return nil
}

// readDelay sets a delay to the milliseconds of an argument, if that is stated.
func (q Queue) readDelay(name string, delay *control.Duration) error {
	a, stated := q.Arguments.Get(name)
	if !stated {
		return nil
	}
	if err := q.apply(milliseconds(1, func(*control.QueueSpec) *control.Duration { return delay }), a, nil); err != nil {
		return &ArgumentError{a, err.Error()}
	}
	return nil
}

// IgnoredRetries returns the arguments of delayed retries that a queue was declared with, and that have no effect.
func IgnoredRetries(s *control.QueueSpec) (list Arguments) {
	for entry := range strings.SplitSeq(s.IgnoredArguments, ", ") {
		name, text, _ := strings.Cut(entry, "=")
		n, err := strconv.ParseUint(text, 10, 63)
		switch {
		case name == RetryType && slices.Contains(RetryTypes, text):
			list = append(list, Argument{Name: name, Kind: String, Text: text})
		case (name == RetryMin || name == RetryMax) && err == nil && n > 0:
			list = append(list, Argument{Name: name, Kind: Integer, Text: strconv.FormatUint(n, 10)})
		}
	}
	return list
}

// withoutInvalidRetries lets a declare match a queue that an earlier release has made. That ignored any value.
func (q Queue) withoutInvalidRetries(have *control.QueueSpec) Queue {
	if strings.Contains(have.IgnoredArguments, retryPrefix) && q.setRetries(new(control.QueueSpec)) != nil {
		q.Arguments = q.Arguments.Without(RetryType)
	}
	return q
}

// retryArguments undoes setRetries. Of two different delays, it states that after a failure.
func retryArguments(s *control.QueueSpec) Arguments {
	p, typ := &s.Delivery, retryAll
	switch {
	case !DelaysRetries(s):
		return nil
	case p.FailedRetryDelay == 0:
		typ = retryReturned
	case p.ReturnedRetryDelay == 0:
		typ = retryFailed
	}
	delay := func(name string, d control.Duration) Argument {
		return Argument{Name: name, Kind: Integer, Text: strconv.FormatInt(time.Duration(d).Milliseconds(), 10)}
	}
	list := Arguments{
		{Name: RetryType, Kind: String, Text: typ}, delay(RetryMin, cmp.Or(p.FailedRetryDelay, p.ReturnedRetryDelay)),
	}
	if p.MaxRetryDelay != 0 {
		list = append(list, delay(RetryMax, p.MaxRetryDelay))
	}
	return list
}
