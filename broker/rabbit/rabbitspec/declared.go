package rabbitspec

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// This file goes from a spec back to RabbitMQ's terms.

// AppendQueue appends the arguments that have the effect of a spec in the virtual host with a prefix.
func (list Arguments) AppendQueue(s *control.QueueSpec, prefix string) Arguments {
	text := func(name, value string, stated bool) {
		if stated {
			list = append(list, Argument{Name: name, Kind: String, Text: value})
		}
	}
	number := func(name string, value uint64, stated bool) {
		if stated {
			list = append(list, Argument{Name: name, Kind: Integer, Text: strconv.FormatUint(value, 10)})
		}
	}
	positive := func(name string, value uint64) { number(name, value, value > 0) }
	ms := func(d control.Duration) uint64 { return uint64(time.Duration(d).Milliseconds()) }

	text(QueueType, s.RabbitMQType(), true)
	if s.Stream {
		text(maxAge, control.FormatAge(time.Duration(s.History.Age)), s.History.Age > 0)
		positive("x-max-length-bytes", s.History.Bytes)
		return list
	}
	p := &s.Delivery
	number("x-message-ttl", ms(p.TTL), p.TTL > 0 || p.TTLZero)
	positive("x-consumer-timeout", ms(p.AckTimeout))
	positive("x-expires", ms(s.Lifetime.Expires))
	number("x-max-length", p.MaxLength, p.MaxLength > 0 || p.MaxLengthZero)
	number("x-max-length-bytes", p.MaxLengthBytes, p.MaxLengthBytes > 0 || p.MaxLengthBytesZero)
	text(Overflow, showOverflow(s), showOverflow(s) != dropHead)
	number(DeliveryLimit, p.MaxAttempts-1, p.MaxAttempts > 0)
	number(maxPriority, s.PriorityLevels-1, s.PriorityLevels > 1)
	positive(GroupConcurrency, p.GroupConcurrency)
	positive("x-weida-group-messages", s.Limits.GroupMessages)
	text(deadLetterStrategy, "at-least-once", p.KeepUnroutable)
	if p.SingleActiveConsumer {
		list = append(list, Argument{Name: singleActiveConsumer, Kind: Boolean, Text: "true"})
	}
	exchange := strings.TrimPrefix(p.DeadLetterExchange, prefix)
	if _, byKey := p.DefaultExchangePrefix(); byKey {
		exchange = ""
	}
	key, fixed := p.DeadLetterKey()
	if p.DeadLetterQueue != "" {
		key, fixed = strings.TrimPrefix(p.DeadLetterQueue, prefix), true
	}
	text(DeadLetterExchange, exchange, p.KeepsDeadLetters())
	text(DeadLetterKey, key, fixed)
	return append(list, retryArguments(s)...)
}

// ExchangeArguments returns the arguments that have the effect of a spec in the virtual host with a prefix.
func ExchangeArguments(s *control.ExchangeSpec, prefix string) Arguments {
	list := typeArguments(s)
	if s.AlternateExchange != "" {
		alternate := strings.TrimPrefix(s.AlternateExchange, prefix)
		list = append(list, Argument{Name: AlternateExchange, Kind: String, Text: alternate})
	}
	return list
}

// BindingArguments returns a binding's arguments by name. A value is a text unless it is an integer or a boolean.
func BindingArguments(b *control.Binding) (list Arguments) {
	kinds := map[routing.ValueType]Kind{routing.Integer: Integer, routing.Boolean: Boolean}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		typ := routing.ValueType(b.Types[name])
		list = append(list, Argument{Name: name, Kind: max(kinds[typ], String), Type: typ, Text: b.Headers[name]})
	}
	if b.Match != "" {
		list = append(list, Argument{Name: "x-match", Kind: String, Text: b.Match})
	}
	return list
}
