package amqp

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/internal/cluster/feature"
)

// queueRequest is a queue.declare in weida's terms.
type queueRequest struct {
	spec      control.QueueSpec // its Replicas is 0 unless the client states it, and it has no owner
	exclusive bool
	prefix    string
	arguments frame.Table
	ignored   frame.Table // those of the arguments that have no effect
}

// argument is an argument of queue.declare that the listener knows.
type argument struct {
	// set checks a value and writes it to the request.
	set func(*queueRequest, frame.Value) error
	// show returns the value that a spec has. It is nil for an argument that is not compared.
	show     func(*control.QueueSpec) string
	noEffect bool
}

const (
	argDeadLetterExchange = "x-dead-letter-exchange"
	argDeadLetterKey      = "x-dead-letter-routing-key"
	argOverflow           = "x-overflow"
	bytesMin              = control.MessageOverhead // an empty message counts as many
	unset                 = "none"
	rejectPublish         = "reject-publish"
)

var queueArguments = map[string]argument{
	// A time to live of 0 means that only a waiting consumer gets the message. The shortest one comes closest.
	"x-message-ttl":      milliseconds(0, func(s *control.QueueSpec) *control.Duration { return &s.Delivery.TTL }),
	"x-consumer-timeout": milliseconds(1, func(s *control.QueueSpec) *control.Duration { return &s.Delivery.AckTimeout }),
	"x-expires":          milliseconds(1, func(s *control.QueueSpec) *control.Duration { return &s.Lifetime.Expires }),

	// Likewise, the lowest length is 1.
	"x-max-length":       length(0, func(s *control.QueueSpec) *uint64 { return &s.Delivery.MaxLength }),
	"x-max-length-bytes": length(0, func(s *control.QueueSpec) *uint64 { return &s.Delivery.MaxLengthBytes }),
	argOverflow:          oneOf("a refused message is no dead letter", "drop-head", rejectPublish),

	"x-weida-group-concurrency": count(1, control.GroupConcurrencyMax, func(s *control.QueueSpec) *uint64 {
		return &s.Delivery.GroupConcurrency
	}),
	"x-weida-group-messages": length(1, func(s *control.QueueSpec) *uint64 { return &s.Limits.GroupMessages }),

	"x-delivery-limit": {set: setDeliveryLimit, show: showDeliveryLimit},
	"x-single-active-consumer": {set: setSingleActiveConsumer, show: func(s *control.QueueSpec) string {
		return strconv.FormatBool(s.Delivery.SingleActiveConsumer)
	}},
	argDeadLetterExchange:    {set: setDeadLetterExchange, show: showDeadLetterExchange},
	argDeadLetterKey:         {set: checkDeadLetterKey, show: showDeadLetterKey},
	"x-dead-letter-strategy": ignored(oneOf("dead letters are never lost", "at-least-once", "at-most-once")),

	"x-queue-type":                oneOf("a queue removes the messages that are acknowledged", "classic", "quorum"),
	"x-queue-mode":                ignored(oneOf("messages are always on disk", "default", "lazy")),
	"x-queue-version":             ignored(integerWithin(1, 2)),
	"x-max-priority":              ignored(integerWithin(0, math.MaxUint8)),
	"x-quorum-initial-group-size": {set: setGroupSize},
	"x-queue-leader-locator":      locator,
	"x-queue-master-locator":      locator,

	"x-max-age":                       unsupported("there are no streams"),
	"x-stream-max-segment-size-bytes": unsupported("there are no streams"),
	"x-message-deduplication":         unsupported("there are no plugins"),
}

var locator = ignored(oneOf("the cluster balances the leaders", "balanced", "client-local", "min-masters", "random"))

// rejectingArguments replace those of queueArguments with x-overflow: reject-publish.
var rejectingArguments = map[string]argument{
	"x-max-length":       length(1, func(s *control.QueueSpec) *uint64 { return &s.Limits.Messages }),
	"x-max-length-bytes": length(bytesMin, func(s *control.QueueSpec) *uint64 { return &s.Limits.Bytes }),
}

// argument returns what the request makes of the argument with a name.
func (r *queueRequest) argument(name string) argument {
	value, _ := r.arguments.Get(argOverflow)
	if overflow, _ := value.Text(); overflow == rejectPublish && rejectingArguments[name].set != nil {
		return rejectingArguments[name]
	}
	if a, known := queueArguments[name]; known {
		return a
	}
	return ignored(argument{set: func(*queueRequest, frame.Value) error { return nil }})
}

// newQueueRequest maps a declare's flags and arguments. It returns an exception for the first that is not supported.
func newQueueRequest(m *frame.QueueDeclare, prefix string) (*queueRequest, error) {
	r := &queueRequest{exclusive: m.Exclusive, prefix: prefix, arguments: m.Arguments}
	r.spec.Lifetime.AutoDelete = m.AutoDelete
	r.spec.Durability = control.Written
	if m.Durable && !m.Exclusive {
		r.spec.Durability = control.Flushed
	}
	for i, f := range m.Arguments {
		a := r.argument(f.Name)
		if a.noEffect {
			r.ignored = append(r.ignored, f)
		} else if _, twice := m.Arguments[:i].Get(f.Name); twice {
			return nil, mismatch("the argument %s is given twice", f.Name)
		}
		if err := a.set(r, f.Value); err != nil {
			return nil, mismatch("the argument %s is %.40s: %v", f.Name, f.Value, err)
		}
	}
	return r, nil
}

// isTemporary reports whether the queue is deleted without a request.
func (r *queueRequest) isTemporary() bool {
	return r.exclusive || r.spec.Lifetime != control.Lifetime{}
}

// asksForDeliveryCount reports whether the queue would count its deliveries in RabbitMQ.
func (r *queueRequest) asksForDeliveryCount() bool {
	value, _ := r.arguments.Get("x-queue-type")
	queueType, _ := value.Text()
	_, limited := r.arguments.Get("x-delivery-limit")
	return queueType == "quorum" || limited
}

// compare returns an exception for the first flag or stated argument in which a queue differs.
func (r *queueRequest) compare(q *control.Queue) error {
	name, have, want := q.Metadata.Name, &q.Spec, &r.spec
	if have.Durability != want.Durability {
		return differs("queue", name, "durable", have.Durability == control.Flushed, want.Durability == control.Flushed)
	}
	if have.Lifetime.AutoDelete != want.Lifetime.AutoDelete {
		return differs("queue", name, "auto-delete", have.Lifetime.AutoDelete, want.Lifetime.AutoDelete)
	}
	for _, f := range r.arguments {
		if show := r.argument(f.Name).show; show != nil && show(have) != show(want) {
			return differs("queue", name, f.Name, show(have), show(want))
		}
	}
	return nil
}

// differs begins with the words by which client libraries recognize this exception.
func differs[T ~string | bool](kind, name, what string, have, want T) error {
	return mismatch("inequivalent arg '%s' for %s %.60q: it is %.60s, and the declare says %.60s", what, kind, name,
		fmt.Sprint(have), fmt.Sprint(want))
}

func integer(v frame.Value, least, most int64) (int64, error) {
	if n, ok := v.Int(); ok && least <= n && n <= most {
		return n, nil
	}
	return 0, fmt.Errorf("it must be an integer from %d to %d", least, most)
}

func ignored(a argument) argument {
	a.noEffect = true
	return a
}

// unsupported returns an argument that has an effect in RabbitMQ and would have none here. It may be false.
func unsupported(reason string) argument {
	return argument{set: func(_ *queueRequest, v frame.Value) error {
		if set, isFlag := v.Bool(); isFlag && !set {
			return nil
		}
		return errors.New("it is not supported, because " + reason)
	}}
}

func integerWithin(least, most int64) argument {
	return argument{set: func(_ *queueRequest, v frame.Value) error {
		_, err := integer(v, least, most)
		return err
	}}
}

// oneOf returns an argument that changes nothing, because every queue does what its values ask for.
func oneOf(reason string, values ...string) argument {
	return argument{set: func(_ *queueRequest, v frame.Value) error {
		if text, _ := v.Text(); slices.Contains(values, text) {
			return nil
		}
		return fmt.Errorf("%s, so only %s is supported", reason, strings.Join(values, " or "))
	}}
}

func milliseconds(least int64, field func(*control.QueueSpec) *control.Duration) argument {
	set := func(r *queueRequest, v frame.Value) error {
		n, err := integer(v, least, feature.LongTimeMaxMS)
		*field(&r.spec) = control.Duration(max(time.Duration(n)*time.Millisecond, control.DelayMin))
		return err
	}
	return argument{set: set, show: func(s *control.QueueSpec) string {
		if *field(s) == 0 {
			return unset
		}
		return time.Duration(*field(s)).String()
	}}
}

func length(least int64, field func(*control.QueueSpec) *uint64) argument {
	return count(least, math.MaxInt64-control.MessageOverhead, field)
}

func count(least, most int64, field func(*control.QueueSpec) *uint64) argument {
	set := func(r *queueRequest, v frame.Value) error {
		n, err := integer(v, least, most)
		*field(&r.spec) = uint64(max(n, 1))
		return err
	}
	return argument{set: set, show: func(s *control.QueueSpec) string {
		if *field(s) == 0 {
			return unset
		}
		return strconv.FormatUint(*field(s), 10)
	}}
}

// setDeliveryLimit maps a number of redeliveries to one of attempts. -1 and 0 attempts both mean no limit.
func setDeliveryLimit(r *queueRequest, v frame.Value) error {
	n, err := integer(v, -1, control.AttemptsMax-1)
	r.spec.Delivery.MaxAttempts = uint64(n + 1)
	return err
}

func showDeliveryLimit(s *control.QueueSpec) string {
	if s.Delivery.MaxAttempts == 0 {
		return unset
	}
	return strconv.FormatUint(s.Delivery.MaxAttempts-1, 10)
}

func setSingleActiveConsumer(r *queueRequest, v frame.Value) error {
	single, ok := v.Bool()
	if !ok {
		return errors.New("it must be a boolean")
	}
	r.spec.Delivery.SingleActiveConsumer = single
	return nil
}

// setDeadLetterExchange also maps the routing key. With the default exchange, that names a queue. Without it, the key
// of each message does.
func setDeadLetterExchange(r *queueRequest, v frame.Value) error {
	exchange, ok := v.Text()
	keyValue, hasKey := r.arguments.Get(argDeadLetterKey)
	key, _ := keyValue.Text()
	switch p := &r.spec.Delivery; {
	case !ok:
		return errors.New("it must be a string")
	case exchange != "":
		p.DeadLetterExchange, p.DeadLetterRoutingKey, p.DeadLetterEmptyKey = r.prefix+exchange, key, hasKey && key == ""
	case key == "":
		p.DeadLetterExchange, p.DeadLetterEmptyKey = r.prefix+control.DefaultExchange, hasKey
	default:
		p.DeadLetterQueue = r.prefix + key
	}
	return nil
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

func checkDeadLetterKey(r *queueRequest, v frame.Value) error {
	if _, ok := v.Text(); !ok {
		return errors.New("it must be a string")
	}
	if _, stated := r.arguments.Get(argDeadLetterExchange); !stated {
		return errors.New("it needs " + argDeadLetterExchange)
	}
	return nil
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
func setGroupSize(r *queueRequest, v frame.Value) error {
	if r.exclusive {
		return errors.New("an exclusive queue has one replica")
	}
	n, err := integer(v, 1, control.ReplicasMax)
	if r.spec.Replicas = int(n); n == 2 {
		r.spec.Replicas = 3
	}
	return err
}
