package definitions

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/internal/text/input"
	"weida/internal/text/input/document"
)

// The types of queues.
const (
	classic = "classic"
	quorum  = "quorum"
	stream  = rabbitspec.Stream
)

// Some keys of policies. With "x-" before them, all but the last are arguments of a queue.
const (
	keyDeliveryLimit      = "delivery-limit"
	keyDeadLetterExchange = "dead-letter-exchange"
	keyDeadLetterKey      = "dead-letter-routing-key"
	keyAlternate          = rabbitspec.AlternateExchange
)

// queueBuilder makes the spec of one queue.
type queueBuilder struct {
	*converter
	queue
	in      *host
	subject string // of its notes
	declare rabbitspec.Queue
	spec    control.QueueSpec
}

func (c *converter) convertQueues() error {
	taken, unlimited := make(map[string]bool), uint64(0)
	for _, q := range c.file.queues {
		h := c.hosts.byName[q.host]
		if h == nil || !c.admit(h, control.KindQueue, q.name, taken) {
			continue
		}
		b := &queueBuilder{converter: c, queue: q, in: h, subject: wording.Resource(control.KindQueue, h.prefix+q.name)}
		if !b.isSupported() {
			continue
		}
		if err := b.build(); err != nil {
			return err
		}
		b.fitGroups()
		rabbitspec.RecordHost(&b.spec.VirtualHost, h.prefix, h.prefix+q.name)
		if invalid := control.ValidateQueue(h.prefix+q.name, b.spec); invalid != nil {
			b.remark("left out, because %s", invalid.Message)
			continue
		}
		b.addRecords()
		if b.queueType == quorum && b.argument(keyDeliveryLimit).IsNull() && !c.policyWith(keyDeliveryLimit, h, q.name) {
			unlimited++
		}
		h.queues.sorted = append(h.queues.sorted, q.name)
		c.Queues = append(c.Queues, specset.Resource[control.QueueSpec]{Name: h.prefix + q.name, Spec: b.spec})
	}
	for _, h := range c.hosts.byPrefix {
		slices.Sort(h.queues.sorted)
	}
	if unlimited > 0 && !c.file.isVersion3() {
		c.note(wording.Amount(unlimited, "quorum queue"), "no delivery limit is set; RabbitMQ 4 then uses 20, and weida none")
	}
	return nil
}

func (b *queueBuilder) remark(format string, args ...any) {
	b.note(b.subject, format, args...)
}

// typeNamed returns a type of queue. Some versions write the name of its module, such as rabbit_quorum_queue.
func typeNamed(name string) string {
	return strings.TrimSuffix(strings.TrimPrefix(name, "rabbit_"), "_queue")
}

// typeIn returns the type that the queue has in its virtual host.
func (q *queue) typeIn(h *host) string {
	name := q.queueType
	if name == "" && q.durable && !q.autoDelete {
		name = h.defaultQueueType
	}
	if name = typeNamed(name); name == "" || name == "undefined" {
		return classic
	}
	return name
}

// isSupported also settles the queue's type.
func (b *queueBuilder) isSupported() bool {
	b.queueType = b.typeIn(b.in)
	switch {
	case b.exclusive:
		b.remark("left out, because it is exclusive to a connection")
	case b.queueType == stream && (!b.durable || b.autoDelete):
		b.remark("left out, because a stream must be durable and not auto-delete")
	case b.queueType != classic && b.queueType != quorum && b.queueType != stream:
		b.remark("left out, because the queue type %s is not supported", shown(b.queueType))
	default:
		return true
	}
	return false
}

func (b *queueBuilder) argument(key string) document.Value { return b.arguments.Field("x-" + key) }

func (b *queueBuilder) build() error {
	b.declare = rabbitspec.Queue{Durable: b.durable, AutoDelete: b.autoDelete, Arguments: argumentsOf(b.arguments)}
	b.state("queue-type", rabbitspec.String, b.queueType)
	sizeKey := "quorum-initial-group-size"
	if b.queueType == stream {
		sizeKey = "initial-cluster-size"
		b.note("streams", "they begin empty, at offset 0; their messages and their consumers' offsets stay behind")
	}
	if size := b.argument(sizeKey); !size.IsNull() && size.Text() != strconv.Itoa(b.o.Replicas) {
		b.remark("x-%s is %s, and it gets %d%s", sizeKey, shown(size.Text()), b.o.Replicas,
			b.flagHint("--replicas sets the replicas"))
	}
	b.omit(sizeKey)
	if err := cmp.Or(b.fitLimits(), b.fitOthers(), b.fitDeadLetters()); err != nil {
		return err
	}
	if err := b.translate(); err != nil {
		return err
	}
	b.spec.Replicas = b.o.Replicas
	if b.spec.IgnoredArguments != "" {
		b.remark("these arguments have no effect: %s", shorten(b.spec.IgnoredArguments))
	}
	if b.queueType == stream && typeNamed(b.in.defaultQueueType) == stream {
		rabbitspec.Accept(&b.spec, rabbitspec.NoQueueType)
	}
	return nil
}

// addRecords adds to the spec what its values do not show of the declare.
func (b *queueBuilder) addRecords() {
	if b.o.Declared {
		b.spec.DeclaredArguments = b.record(b.subject, b.declared())
	}
	if !b.policyWith("", b.in, b.name) {
		return
	}
	if b.spec.DeclaredArguments == "" {
		RecordUnseen(&b.spec, argumentsOf(b.arguments), b.in.prefix)
	}
	b.spec.Policies = control.PolicyRecord{KeepArguments: b.o.KeepArguments}.String()
}

// fitLimits brings the times, the lengths and the delivery limit into the ranges of a declare.
func (b *queueBuilder) fitLimits() error {
	for _, key := range []string{
		"message-ttl", "consumer-timeout", "expires", "max-length", "max-length-bytes", keyDeliveryLimit,
	} {
		v := b.argument(key)
		n, err := input.ParseUint(v.Text())
		switch least, most := b.declare.Range("x-" + key); {
		case v.IsNull():
			b.omit(key)
		case most == 0: // a stream does not have it
		case key == keyDeliveryLimit && v.Kind() == document.Number && v.Text()[0] == '-':
			b.state(key, rabbitspec.Integer, "-1")
		case err != nil || v.Kind() != document.Number:
			return v.Expected("a whole number of 0 or more, without quotes")
		case n > uint64(most):
			b.remark("%s is left out, because it is above %d", key, most)
			b.omit(key)
			if key == keyDeliveryLimit { // the queue still counts deliveries
				b.state(key, rabbitspec.Integer, "-1")
			}
		case int64(n) < least:
			b.remark("%s is raised from %d to %d, and a declare with the former is refused", key, n, least)
			b.state(key, rabbitspec.Integer, strconv.FormatInt(least, 10))
		}
	}
	return nil
}

// fitOthers refuses the values without which the queue would drop or keep other messages than it was meant to.
func (b *queueBuilder) fitOthers() error {
	single, overflow, age := b.argument("single-active-consumer"), b.argument("overflow"), b.argument("max-age")
	_, isAge := control.ParseAge(age.Text())
	overflows := []string{"drop-head", rabbitspec.RejectPublish, rabbitspec.RejectPublishDLX}
	switch {
	case !single.IsNull() && single.Kind() != document.Boolean:
		return single.Expected("true or false")
	case !overflow.IsNull() && !slices.Contains(overflows, overflow.Text()):
		return overflow.Expected("drop-head, reject-publish or reject-publish-dlx")
	case !age.IsNull() && !isAge && b.queueType == stream:
		return age.Expected(control.AgeForm)
	case single.IsNull():
		b.omit("single-active-consumer")
	}
	if _, groups := b.declare.Arguments.Get(rabbitspec.GroupConcurrency); groups && overflow.Text() == overflows[2] {
		b.remark("a message that it refuses is no dead letter, because it has message groups")
		b.state("overflow", rabbitspec.String, rabbitspec.RejectPublish)
	}
	return nil
}

// fitGroups keeps a queue whose message groups do not go with its other settings, which RabbitMQ does not check.
func (b *queueBuilder) fitGroups() {
	if p := &b.spec.Delivery; p.GroupConcurrency != 0 && !p.SingleActiveConsumer && p.HasMaxLength() {
		b.remark("its length is left out, and a declare with one is refused, because a queue with message groups drops " +
			"no messages; spec.limits refuses new ones instead")
		p.MaxLength, p.MaxLengthBytes, p.MaxLengthZero, p.MaxLengthBytesZero = 0, 0, false, false
	}
	without := b.spec
	without.Delivery.GroupConcurrency, without.Limits.GroupMessages = 0, 0
	name := b.in.prefix + b.name
	if invalid := control.ValidateQueue(name, b.spec); invalid != nil && control.ValidateQueue(name, without) == nil {
		b.remark("its message groups are left out, and a declare with them is refused, because %s", invalid.Message)
		b.spec = without
	}
}

// omit removes the argument of a key from the declare.
func (b *queueBuilder) omit(key string) {
	b.declare.Arguments = b.declare.Arguments.Without("x-" + key)
}

// state sets the argument of a key in the declare.
func (b *queueBuilder) state(key string, kind rabbitspec.Kind, text string) {
	b.omit(key)
	b.declare.Arguments = append(b.declare.Arguments, rabbitspec.Argument{Name: "x-" + key, Kind: kind, Text: text})
}

// translate sets the spec. It leaves out the arguments that the AMQP listener refuses.
func (b *queueBuilder) translate() (err error) {
	for {
		b.spec, err = b.declare.Spec(b.in.prefix)
		b.spec.DeleteOnCancel = b.spec.Lifetime.AutoDelete // as a declare sets it
		refused, ok := errors.AsType[*rabbitspec.ArgumentError](err)
		if !ok {
			return err
		}
		b.remark("%s is left out, and a declare with it is refused", refused.Name)
		b.declare.Arguments = b.declare.Arguments.Without(refused.Name)
	}
}

func (b *queueBuilder) fitDeadLetters() error {
	exchange := b.argument(keyDeadLetterExchange)
	target := cmp.Or(exchange.Text(), b.argument(keyDeadLetterKey).Text())
	foreign := !exchange.IsNull() && !b.hosts.owns(b.in, target)
	if foreign && b.o.Declared { // the record keeps the route from leaving its host
		b.remark("its dead letters wait in it, because the name %s belongs to another virtual host", shown(target))
		foreign = false
	}
	if foreign {
		b.remark("its dead letters are dropped, because the name %s belongs to another virtual host", shown(target))
	}
	for _, key := range []string{keyDeadLetterExchange, keyDeadLetterKey} {
		switch v := b.argument(key); {
		case !v.IsNull() && v.Kind() != document.String:
			return v.Expected("a string")
		case !v.IsNull() && exchange.IsNull():
			b.remark("%s is left out, because it has no %s", key, keyDeadLetterExchange)
			b.omit(key)
		case v.IsNull() || foreign:
			b.omit(key)
		}
	}
	return nil
}
