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
	"weida/broker/wire"
)

// The arguments that others depend on, and the values of Overflow with which a full queue refuses messages.
const (
	DeadLetterExchange = "x-dead-letter-exchange"
	DeadLetterKey      = "x-dead-letter-routing-key"
	DeliveryLimit      = "x-delivery-limit"
	QueueType          = "x-queue-type"
	Overflow           = "x-overflow"
	RejectPublish      = "reject-publish"
	RejectPublishDLX   = "reject-publish-dlx"
	GroupConcurrency   = "x-weida-group-concurrency"
)

// Queue is the declare of a queue.
type Queue struct {
	Durable, AutoDelete, Exclusive bool
	Arguments                      Arguments
	// Version8 asks for the spec that cluster version 8 has stored for the declare. Compare accepts such a queue.
	Version8 bool
	// AllPriorities asks for a queue with all priorities, whatever x-max-priority says.
	AllPriorities bool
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
	maxPriority          = "x-max-priority"
	deadLetterStrategy   = "x-dead-letter-strategy"
	dropHead             = "drop-head"
	groupSize            = "x-quorum-initial-group-size"
)

var queueRules = map[string]rule{
	"x-message-ttl":      orZero(messageTTL, func(s *control.QueueSpec) *bool { return &s.Delivery.TTLZero }),
	"x-consumer-timeout": milliseconds(1, func(s *control.QueueSpec) *control.Duration { return &s.Delivery.AckTimeout }),
	"x-expires":          milliseconds(1, func(s *control.QueueSpec) *control.Duration { return &s.Lifetime.Expires }),

	"x-max-length": orZero(maxLength, func(s *control.QueueSpec) *bool { return &s.Delivery.MaxLengthZero }),
	"x-max-length-bytes": orZero(maxLengthBytes, func(s *control.QueueSpec) *bool {
		return &s.Delivery.MaxLengthBytesZero
	}),
	Overflow: {
		check: oneOf("a full queue drops or refuses messages", dropHead, RejectPublish, RejectPublishDLX).check,
		show:  showOverflow,
	},

	GroupConcurrency: count(1, control.GroupConcurrencyMax, func(s *control.QueueSpec) *uint64 {
		return &s.Delivery.GroupConcurrency
	}),
	"x-weida-group-messages": length(1, func(s *control.QueueSpec) *uint64 { return &s.Limits.GroupMessages }),

	DeliveryLimit: {least: -1, most: control.AttemptsMax - 1, set: setDeliveryLimit, show: showDeliveryLimit},
	singleActiveConsumer: {check: ofKind(Boolean, errNoBoolean), show: func(s *control.QueueSpec) string {
		return strconv.FormatBool(s.Delivery.SingleActiveConsumer)
	}},
	DeadLetterExchange: {check: ofKind(String, errNoString), show: showDeadLetterExchange},
	DeadLetterKey:      {check: ofKind(String, errNoString), show: showDeadLetterKey},
	deadLetterStrategy: strategy,

	QueueType:                oneOf("there are no plugins", "classic", "quorum", Stream),
	"x-queue-mode":           ignored(oneOf("messages are always on disk", "default", "lazy")),
	"x-queue-version":        {least: 1, most: 2, noEffect: true},
	maxPriority:              {most: math.MaxUint8, set: setMaxPriority},
	groupSize:                {least: 1, most: control.ReplicasMax, set: setGroupSize},
	"x-queue-leader-locator": locator,
	"x-queue-master-locator": locator,

	maxAge:                            unsupported("the queue is no stream"),
	"x-stream-max-segment-size-bytes": unsupported("the queue is no stream"),
	"x-message-deduplication":         unsupported("there are no plugins"),
}

var locator = ignored(oneOf("the cluster balances the leaders",
	"balanced", "client-local", "least-leaders", "min-masters", "random"))

var strategy = oneOf("a dead letter is kept or dropped", "at-least-once", "at-most-once")

// These three rules raise 0 to 1.
var (
	messageTTL     = milliseconds(0, func(s *control.QueueSpec) *control.Duration { return &s.Delivery.TTL })
	maxLength      = length(0, func(s *control.QueueSpec) *uint64 { return &s.Delivery.MaxLength })
	maxLengthBytes = length(0, func(s *control.QueueSpec) *uint64 { return &s.Delivery.MaxLengthBytes })
)

// version8Rules replace those of queueRules with Queue.Version8.
var version8Rules = map[string]rule{
	"x-message-ttl":      messageTTL,
	"x-max-length":       maxLength,
	"x-max-length-bytes": maxLengthBytes,
	Overflow:             oneOf("only Compare uses this rule", dropHead, RejectPublish),
	deadLetterStrategy:   ignored(strategy),
}

// rejectingRules replace all others for RejectPublish in a queue that cannot have it in its policy. An empty message
// counts as MessageOverhead bytes.
var rejectingRules = map[string]rule{
	"x-max-length":       length(1, func(s *control.QueueSpec) *uint64 { return &s.Limits.Messages }),
	"x-max-length-bytes": length(control.MessageOverhead, func(s *control.QueueSpec) *uint64 { return &s.Limits.Bytes }),
}

var errNoString, errNoBoolean = errors.New("it must be a string"), errors.New("it must be a boolean")

// QueueArguments returns the names of the arguments that are known.
func QueueArguments() []string { return slices.Sorted(maps.Keys(queueRules)) }

// rule returns what the declare makes of the argument with a name.
func (q Queue) rule(name string) rule {
	if isRetryArgument(name) { // setRetries reads them
		return rule{noEffect: !q.statesRetries()}
	}
	_, ofQueues := queueRules[name]
	r, ofStreams := streamRules[name]
	if (ofQueues || ofStreams) && q.isStream() {
		if !ofStreams {
			return unsupported("the queue is a stream")
		}
		return r
	}
	if r, isLength := rejectingRules[name]; isLength && q.rejectsByLimits() {
		return r
	}
	if r, differs := version8Rules[name]; differs && q.Version8 {
		return r
	}
	r = queueRules[name]
	if name == maxPriority && (q.Version8 || q.AllPriorities) {
		r.set, r.noEffect = nil, true
	}
	r.noEffect = r.noEffect || !ofQueues
	return r
}

// rejectsByLimits reports whether the lengths of the declare become the queue's limits. A queue with message groups has
// no maximum length.
func (q Queue) rejectsByLimits() bool {
	overflow, _ := q.Arguments.Get(Overflow)
	_, groups := q.Arguments.Get(GroupConcurrency)
	return overflow.Text == RejectPublish && (q.Version8 || groups)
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
	spec.IgnoredArguments = describeIgnored(ignored)
	if q.isStream() {
		return q.completeStream(spec)
	}
	if err := q.setRetries(&spec); err != nil {
		return spec, err
	}
	queueType, _ := q.Arguments.Get(QueueType)
	single, _ := q.Arguments.Get(singleActiveConsumer)
	_, limited := q.Arguments.Get(DeliveryLimit)
	spec.OmitDeliveryCount = queueType.Text != "quorum" && !limited // as RabbitMQ does
	spec.Delivery.SingleActiveConsumer = single.Text == "true"
	q.setDeadLetters(&spec, prefix)
	if q.Version8 {
		return spec, nil
	}
	overflow, _ := q.Arguments.Get(Overflow)
	spec.Delivery.RejectPublish = overflow.Text == RejectPublish && !q.rejectsByLimits()
	spec.Delivery.RejectPublishDLX = overflow.Text == RejectPublishDLX
	keeps, _ := q.Arguments.Get(deadLetterStrategy)
	spec.Delivery.KeepUnroutable = keeps.Text == "at-least-once"
	// RabbitMQ's quorum queues have priorities without an argument, and its classic queues have none.
	if spec.PriorityLevels == 0 && queueType.Text != "quorum" && !q.AllPriorities {
		spec.PriorityLevels = 1
	}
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
// A queue also matches if the declare would have created it at cluster version 8.
func (q Queue) Compare(name string, have, want *control.QueueSpec) error {
	err := q.compare(name, have, want)
	if err == nil || showOverflow(have) != dropHead {
		return err
	}
	q.Version8 = true
	prefix, _ := PrefixOf(want.VirtualHost) // Spec has made the host from a prefix
	if former, refused := q.Spec(prefix); refused == nil && q.compare(name, have, &former) == nil {
		return nil
	}
	return err
}

func (q Queue) compare(name string, have, want *control.QueueSpec) error {
	if have.Stream != want.Stream {
		return differs("queue", name, QueueType, showType(have), showType(want))
	}
	if have.Durability != want.Durability && !have.Stream { // the declare of a stream has no choice
		return differs("queue", name, "durable", have.Durability == control.Flushed, want.Durability == control.Flushed)
	}
	if have.Lifetime.AutoDelete != want.Lifetime.AutoDelete {
		return differs("queue", name, "auto-delete", have.Lifetime.AutoDelete, want.Lifetime.AutoDelete)
	}
	for _, a := range q.Arguments {
		if show := q.rule(a.Name).show; show != nil && show(have) != show(want) && !accepts(have, a) {
			return differs("queue", name, a.Name, show(have), show(want))
		}
	}
	return nil
}

// DeclaredMark begins an entry of AcceptedArguments that is only read back. Such an entry matches no argument.
//
// A new queue lists in this way the values that the rest of its spec does not show, as in declared:x-delivery-limit=-1.
// A stream with x-queue-type=none in AcceptedArguments matches a declare without a type.
const DeclaredMark = "declared:"

// accepts reports whether a spec lists an argument in AcceptedArguments.
func accepts(s *control.QueueSpec, a Argument) bool {
	return slices.ContainsFunc(strings.Split(s.AcceptedArguments, ","), func(entry string) bool {
		return strings.TrimSpace(entry) == a.Name+"="+a.Text
	})
}

// Accept adds the value of an argument to the AcceptedArguments of a spec.
func Accept(s *control.QueueSpec, a Argument) {
	if !accepts(s, a) {
		s.AcceptedArguments = strings.TrimPrefix(s.AcceptedArguments+", "+a.Name+"="+a.Text, ", ")
	}
}

// orZero lets an integer be 0, which sets a switch in place of the rule's field.
func orZero(r rule, zero func(*control.QueueSpec) *bool) rule {
	set, show := r.set, r.show
	r.set = func(s *control.QueueSpec, n int64) {
		if *zero(s) = n == 0; n != 0 {
			set(s, n)
		}
	}
	r.show = func(s *control.QueueSpec) string {
		if *zero(s) {
			return "0"
		}
		return show(s)
	}
	return r
}

func showOverflow(s *control.QueueSpec) string {
	switch {
	case s.Delivery.RejectPublishDLX:
		return RejectPublishDLX
	case s.Delivery.RejectPublish:
		return RejectPublish
	}
	return dropHead
}

// setMaxPriority takes 0 for 1, as RabbitMQ does. An operator may change the levels later, so they are not compared.
func setMaxPriority(s *control.QueueSpec, n int64) { s.PriorityLevels = uint64(max(n, 1)) + 1 }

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

// oneOf is for an argument that has one of some texts.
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
	return rule{least: least, most: wire.LongTimeMaxMS, set: set, show: func(s *control.QueueSpec) string {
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
