package definitions

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"weida/broker/control"
	"weida/cmd/weida/internal/manifest"
	"weida/cmd/weida/internal/wording"
	"weida/internal/text/input/document"
)

// The keys of policies. With "x-" before them, all but the last are arguments of a queue.
const (
	keyTTL                = "message-ttl"
	keyConsumerTimeout    = "consumer-timeout"
	keyExpires            = "expires"
	keyMaxLength          = "max-length"
	keyMaxLengthBytes     = "max-length-bytes"
	keyDeliveryLimit      = "delivery-limit"
	keyOverflow           = "overflow"
	keyDeadLetterExchange = "dead-letter-exchange"
	keyDeadLetterKey      = "dead-letter-routing-key"
	keyAlternate          = "alternate-exchange"
)

// mappedArguments are those that the AMQP listener does not record as ignored, without "x-".
var mappedArguments = []string{
	keyTTL, keyConsumerTimeout, keyExpires, keyMaxLength, keyMaxLengthBytes, keyDeliveryLimit, keyOverflow,
	keyDeadLetterExchange, keyDeadLetterKey, "single-active-consumer", "queue-type", "quorum-initial-group-size",
}

// refusedArguments are those with which the AMQP listener refuses a declare, unless they are false.
var refusedArguments = []string{"x-max-age", "x-stream-max-segment-size-bytes", "x-message-deduplication"}

// queueBuilder makes the spec of one queue.
type queueBuilder struct {
	*converter
	queue
	in               *host
	policy, operator document.Value // their definitions
	spec             control.QueueSpec
}

func (c *converter) convertQueues() error {
	taken, unlimited := make(map[string]bool), uint64(0)
	for _, q := range c.file.queues {
		h := c.hosts.byName[q.host]
		if h == nil || !c.admit(h, control.KindQueue, q.name, taken) {
			continue
		}
		b := &queueBuilder{converter: c, queue: q, in: h}
		if !b.isSupported() {
			continue
		}
		if err := b.build(); err != nil {
			return err
		}
		if invalid := control.ValidateQueue(h.prefix+q.name, b.spec); invalid != nil {
			b.remark("left out, because %s", invalid.Message)
			continue
		}
		if b.queueType == quorum && b.setting(keyDeliveryLimit).IsNull() {
			unlimited++
		}
		h.queues = append(h.queues, q.name)
		c.Queues = append(c.Queues, manifest.Resource[control.QueueSpec]{Name: h.prefix + q.name, Spec: b.spec})
	}
	for _, h := range c.hosts.byPrefix {
		slices.Sort(h.queues)
	}
	if unlimited > 0 && !c.file.isVersion3() {
		c.note(wording.Amount(unlimited, "quorum queue"), "no delivery limit is set; RabbitMQ 4 then uses 20, and weida none")
	}
	return nil
}

func (b *queueBuilder) remark(format string, args ...any) {
	b.note(wording.Resource(control.KindQueue, b.in.prefix+b.name), format, args...)
}

// isSupported also settles the queue's type.
func (b *queueBuilder) isSupported() bool {
	if b.queueType == "" && b.durable && !b.autoDelete {
		b.queueType = b.in.defaultQueueType
	}
	// Some versions write the name of the type's module, such as rabbit_quorum_queue.
	b.queueType = strings.TrimSuffix(strings.TrimPrefix(b.queueType, "rabbit_"), "_queue")
	if b.queueType == "" || b.queueType == "undefined" {
		b.queueType = classic
	}
	switch {
	case b.exclusive:
		b.remark("left out, because it is exclusive to a connection")
	case b.queueType != classic && b.queueType != quorum:
		b.remark("left out, because the queue type %s is not supported", shown(b.queueType))
	default:
		return true
	}
	return false
}

func (b *queueBuilder) argument(key string) document.Value { return b.arguments.Field("x-" + key) }

// setting returns the value of a key for which the argument wins over the policies.
func (b *queueBuilder) setting(key string) document.Value {
	return firstSet(b.argument(key), b.operator.Field(key), b.policy.Field(key))
}

func (b *queueBuilder) build() error {
	b.policy = b.definitionFor(b.in, b.queueType, b.name, false)
	b.operator = b.definitionFor(b.in, b.queueType, b.name, true)
	b.spec = control.QueueSpec{
		Replicas: b.o.Replicas, Durability: control.Written, Lifetime: control.Lifetime{AutoDelete: b.autoDelete},
		OmitDeliveryCount: b.queueType != quorum && b.argument(keyDeliveryLimit).IsNull(),
	}
	if b.durable {
		b.spec.Durability = control.Flushed
	}
	single := b.argument("single-active-consumer")
	if !single.IsNull() && single.Kind() != document.Boolean {
		return single.Expected("true or false")
	}
	b.spec.Delivery.SingleActiveConsumer = single.Text() == "true"
	if size := b.argument("quorum-initial-group-size"); !size.IsNull() && size.Text() != strconv.Itoa(b.o.Replicas) {
		b.remark("x-quorum-initial-group-size is %s, and --replicas gives it %d", shown(size.Text()), b.o.Replicas)
	}
	b.setIgnored()
	return cmp.Or(b.setTimes(), b.setLengths(), b.setDeliveryLimit(), b.setDeadLetters())
}

func (b *queueBuilder) setIgnored() {
	var ignored []string
	for _, name := range b.arguments.Keys() {
		switch key, prefixed := strings.CutPrefix(name, "x-"); {
		case prefixed && slices.Contains(mappedArguments, key):
		case !slices.Contains(refusedArguments, name):
			ignored = append(ignored, name)
		case b.arguments.Field(name).Text() != "false":
			b.remark("%s is left out, and a declare with it is refused", name)
		}
	}
	if b.spec.IgnoredArguments = describeIgnored(b.arguments, ignored); len(ignored) > 0 {
		b.remark("these arguments have no effect: %s", shorten(b.spec.IgnoredArguments))
	}
}

func (b *queueBuilder) setDeadLetters() error {
	keyValue := b.setting(keyDeadLetterKey)
	exchange, err := optionalText(b.setting(keyDeadLetterExchange))
	key, keyErr := optionalText(keyValue)
	if err = cmp.Or(err, keyErr); err != nil || b.setting(keyDeadLetterExchange).IsNull() {
		return err
	}
	p, prefix, emptyKey := &b.spec.Delivery, b.in.prefix, !keyValue.IsNull() && key == ""
	switch target := cmp.Or(exchange, key); {
	case !b.hosts.owns(b.in, target):
		b.remark("its dead letters are dropped, because the name %s belongs to another virtual host", shown(target))
		return nil
	case exchange != "":
		p.DeadLetterExchange, p.DeadLetterRoutingKey, p.DeadLetterEmptyKey = prefix+exchange, key, emptyKey
	case key == "":
		p.DeadLetterExchange, p.DeadLetterEmptyKey = prefix+control.DefaultExchange, emptyKey
	default:
		p.DeadLetterQueue = prefix + key
	}
	b.spec.VirtualHost = cmp.Or(strings.TrimSuffix(prefix, "/"), "/")
	return nil
}
