package rabbitspec

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/control"
	"weida/internal/cluster/feature"
)

// The arguments that others depend on, and the value of Overflow with which a full queue refuses messages.
const (
	DeadLetterExchange = "x-dead-letter-exchange"
	DeadLetterKey      = "x-dead-letter-routing-key"
	DeliveryLimit      = "x-delivery-limit"
	QueueType          = "x-queue-type"
	Overflow           = "x-overflow"
	RejectPublish      = "reject-publish"
)

// Queue is the declare of a queue.
type Queue struct {
	Durable, AutoDelete, Exclusive bool
	Arguments                      Arguments
}

// rule says what an argument of a queue means.
type rule struct {
	// check refuses a value. It is nil if any value will do.
	check func(Argument) error
	// least and most bound an integer. Both are 0 for any other argument.
	least, most int64
	// set writes an integer to a spec. Queue.Spec itself writes the other arguments.
	set func(*control.QueueSpec, int64)
	// show returns the value that a spec has. It is nil for an argument that is not compared.
	show     func(*control.QueueSpec) string
	noEffect bool
}

const (
	singleActiveConsumer = "x-single-active-consumer"
	groupSize            = "x-quorum-initial-group-size"
)

var queueRules = map[string]rule{
	// A time to live of 0 means that only a waiting consumer gets the message. The shortest one comes closest.
	"x-message-ttl":      milliseconds(0, func(s *control.QueueSpec) *control.Duration { return &s.Delivery.TTL }),
	"x-consumer-timeout": milliseconds(1, func(s *control.QueueSpec) *control.Duration { return &s.Delivery.AckTimeout }),
	"x-expires":          milliseconds(1, func(s *control.QueueSpec) *control.Duration { return &s.Lifetime.Expires }),

	// Likewise, the lowest length is 1.
	"x-max-length":       length(0, func(s *control.QueueSpec) *uint64 { return &s.Delivery.MaxLength }),
	"x-max-length-bytes": length(0, func(s *control.QueueSpec) *uint64 { return &s.Delivery.MaxLengthBytes }),
	Overflow:             oneOf("a refused message is no dead letter", "drop-head", RejectPublish),

	"x-weida-group-concurrency": count(1, control.GroupConcurrencyMax, func(s *control.QueueSpec) *uint64 {
		return &s.Delivery.GroupConcurrency
	}),
	"x-weida-group-messages": length(1, func(s *control.QueueSpec) *uint64 { return &s.Limits.GroupMessages }),

	DeliveryLimit: {least: -1, most: control.AttemptsMax - 1, set: setDeliveryLimit, show: showDeliveryLimit},
	singleActiveConsumer: {check: ofKind(Boolean, errNoBoolean), show: func(s *control.QueueSpec) string {
		return strconv.FormatBool(s.Delivery.SingleActiveConsumer)
	}},
	DeadLetterExchange:       {check: ofKind(String, errNoString), show: showDeadLetterExchange},
	DeadLetterKey:            {check: ofKind(String, errNoString), show: showDeadLetterKey},
	"x-dead-letter-strategy": ignored(oneOf("dead letters are never lost", "at-least-once", "at-most-once")),

	QueueType:                oneOf("a queue removes the messages that are acknowledged", "classic", "quorum"),
	"x-queue-mode":           ignored(oneOf("messages are always on disk", "default", "lazy")),
	"x-queue-version":        {least: 1, most: 2, noEffect: true},
	"x-max-priority":         {most: math.MaxUint8, noEffect: true},
	groupSize:                {least: 1, most: control.ReplicasMax, set: setGroupSize},
	"x-queue-leader-locator": locator,
	"x-queue-master-locator": locator,

	"x-max-age":                       unsupported("there are no streams"),
	"x-stream-max-segment-size-bytes": unsupported("there are no streams"),
	"x-message-deduplication":         unsupported("there are no plugins"),
}

var locator = ignored(oneOf("the cluster balances the leaders", "balanced", "client-local", "min-masters", "random"))

// rejectingRules replace those of queueRules with RejectPublish. An empty message counts as MessageOverhead bytes.
var rejectingRules = map[string]rule{
	"x-max-length":       length(1, func(s *control.QueueSpec) *uint64 { return &s.Limits.Messages }),
	"x-max-length-bytes": length(control.MessageOverhead, func(s *control.QueueSpec) *uint64 { return &s.Limits.Bytes }),
}

var errNoString, errNoBoolean = errors.New("it must be a string"), errors.New("it must be a boolean")

// QueueArguments returns the names of the arguments that are known.
func QueueArguments() []string { return slices.Sorted(maps.Keys(queueRules)) }

// rule returns what the declare makes of the argument with a name.
func (q Queue) rule(name string) rule {
	if r, isLength := rejectingRules[name]; isLength {
		if overflow, _ := q.Arguments.Get(Overflow); overflow.Text == RejectPublish {
			return r
		}
	}
	r, known := queueRules[name]
	r.noEffect = r.noEffect || !known
	return r
}

// Range returns the values that an integer argument may have in the declare.
func (q Queue) Range(name string) (least, most int64) { return q.rule(name).least, q.rule(name).most }

// Spec returns the spec of the queue in the virtual host with a prefix. Its Replicas is 0 unless an argument states it,
// and it has no owner. A value that is not supported gives an *ArgumentError.
func (q Queue) Spec(prefix string) (control.QueueSpec, error) {
	spec := control.QueueSpec{Durability: control.Written, Lifetime: control.Lifetime{AutoDelete: q.AutoDelete}}
	if q.Durable && !q.Exclusive {
		spec.Durability = control.Flushed
	}
	var ignored Arguments
	for i, a := range q.Arguments {
		r := q.rule(a.Name)
		if r.noEffect {
			ignored = append(ignored, a)
		} else if _, twice := q.Arguments[:i].Get(a.Name); twice {
			return spec, fmt.Errorf("the argument %s is given twice", a.Name)
		}
		if err := q.apply(r, a, &spec); err != nil {
			return spec, &ArgumentError{a, err.Error()}
		}
	}
	queueType, _ := q.Arguments.Get(QueueType)
	single, _ := q.Arguments.Get(singleActiveConsumer)
	_, limited := q.Arguments.Get(DeliveryLimit)
	spec.OmitDeliveryCount = queueType.Text != "quorum" && !limited // as RabbitMQ does
	spec.Delivery.SingleActiveConsumer = single.Text == "true"
	spec.IgnoredArguments = describeIgnored(ignored)
	q.setDeadLetters(&spec, prefix)
	return spec, nil
}

// apply checks an argument, and writes it to the spec if it is an integer.
func (q Queue) apply(r rule, a Argument, spec *control.QueueSpec) error {
	switch n, err := strconv.ParseInt(a.Text, 10, 64); {
	case a.Name == groupSize && q.Exclusive:
		return errors.New("an exclusive queue has one replica")
	case a.Name == DeadLetterKey && a.Kind == String:
		if _, stated := q.Arguments.Get(DeadLetterExchange); !stated {
			return errors.New("it needs " + DeadLetterExchange)
		}
	case r.check != nil:
		return r.check(a)
	case r.most != 0 && (a.Kind != Integer || err != nil || n < r.least || n > r.most):
		return fmt.Errorf("it must be an integer from %d to %d", r.least, r.most)
	case r.set != nil:
		r.set(spec, n)
	}
	return nil
}

// setDeadLetters also records the virtual host, on which the routing keys of dead letters depend. With the default
// exchange, the routing key names a queue. Without that argument, the key of each message does.
func (q Queue) setDeadLetters(spec *control.QueueSpec, prefix string) {
	exchange, stated := q.Arguments.Get(DeadLetterExchange)
	key, hasKey := q.Arguments.Get(DeadLetterKey)
	switch p := &spec.Delivery; {
	case !stated:
		return
	case exchange.Text != "":
		p.DeadLetterExchange, p.DeadLetterRoutingKey = prefix+exchange.Text, key.Text
		p.DeadLetterEmptyKey = hasKey && key.Text == ""
	case key.Text == "":
		p.DeadLetterExchange, p.DeadLetterEmptyKey = prefix+control.DefaultExchange, hasKey
	default:
		p.DeadLetterQueue = prefix + key.Text
	}
	spec.VirtualHost = HostOf(prefix)
}

// Compare returns the first flag or stated argument in which a queue differs from the declare's spec, or nil.
func (q Queue) Compare(name string, have, want *control.QueueSpec) error {
	if have.Durability != want.Durability {
		return differs("queue", name, "durable", have.Durability == control.Flushed, want.Durability == control.Flushed)
	}
	if have.Lifetime.AutoDelete != want.Lifetime.AutoDelete {
		return differs("queue", name, "auto-delete", have.Lifetime.AutoDelete, want.Lifetime.AutoDelete)
	}
	for _, a := range q.Arguments {
		if show := q.rule(a.Name).show; show != nil && show(have) != show(want) {
			return differs("queue", name, a.Name, show(have), show(want))
		}
	}
	return nil
}

func ignored(r rule) rule {
	r.noEffect = true
	return r
}

func ofKind(kind Kind, otherwise error) func(Argument) error {
	return func(a Argument) error {
		if a.Kind != kind {
			return otherwise
		}
		return nil
	}
}

// unsupported is for an argument that has an effect in RabbitMQ and would have none here. It may be false.
func unsupported(reason string) rule {
	return rule{check: func(a Argument) error {
		if a.Kind == Boolean && a.Text == "false" {
			return nil
		}
		return errors.New("it is not supported, because " + reason)
	}}
}

// oneOf is for an argument that changes nothing, because every queue does what its values ask for.
func oneOf(reason string, values ...string) rule {
	return rule{check: func(a Argument) error {
		if slices.Contains(values, a.Text) {
			return nil
		}
		return fmt.Errorf("%s, so only %s is supported", reason, strings.Join(values, " or "))
	}}
}

func milliseconds(least int64, field func(*control.QueueSpec) *control.Duration) rule {
	set := func(s *control.QueueSpec, n int64) {
		*field(s) = control.Duration(max(time.Duration(n)*time.Millisecond, control.DelayMin))
	}
	return rule{least: least, most: feature.LongTimeMaxMS, set: set, show: func(s *control.QueueSpec) string {
		if *field(s) == 0 {
			return unset
		}
		return time.Duration(*field(s)).String()
	}}
}

func length(least int64, field func(*control.QueueSpec) *uint64) rule {
	return count(least, math.MaxInt64-control.MessageOverhead, field)
}

func count(least, most int64, field func(*control.QueueSpec) *uint64) rule {
	set := func(s *control.QueueSpec, n int64) { *field(s) = uint64(max(n, 1)) }
	return rule{least: least, most: most, set: set, show: func(s *control.QueueSpec) string {
		if *field(s) == 0 {
			return unset
		}
		return strconv.FormatUint(*field(s), 10)
	}}
}

// setDeliveryLimit maps a number of redeliveries to one of attempts. -1 and 0 attempts both mean no limit.
func setDeliveryLimit(s *control.QueueSpec, n int64) { s.Delivery.MaxAttempts = uint64(n + 1) }

func showDeliveryLimit(s *control.QueueSpec) string {
	if s.Delivery.MaxAttempts == 0 {
		return unset
	}
	return strconv.FormatUint(s.Delivery.MaxAttempts-1, 10)
}

func showDeadLetterExchange(s *control.QueueSpec) string {
	if !s.Delivery.KeepsDeadLetters() {
		return unset
	}
	if _, byKey := s.Delivery.DefaultExchangePrefix(); byKey {
		return strconv.Quote("")
	}
	return strconv.Quote(s.Delivery.DeadLetterExchange)
}

func showDeadLetterKey(s *control.QueueSpec) string {
	if s.Delivery.DeadLetterQueue != "" {
		return strconv.Quote(s.Delivery.DeadLetterQueue)
	}
	if key, fixed := s.Delivery.DeadLetterKey(); fixed {
		return strconv.Quote(key)
	}
	return unset
}

// setGroupSize sets the replicas of a new queue. An operator may change them later, so they are not compared. Two
// replicas tolerate no failure, so they become three.
func setGroupSize(s *control.QueueSpec, n int64) {
	if s.Replicas = int(n); n == 2 {
		s.Replicas = 3
	}
}
