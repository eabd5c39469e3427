package control

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weida/broker/control/policyfield"
)

// option is the keys of a policy that only have a meaning together, and the fields of a spec that they decide.
type option struct {
	setting
	keys []string
	// show adds the keys that stand for the fields. prefix is that of the queue's virtual host.
	show func(s *QueueSpec, prefix string, into PolicyKeys)
	// set gives the fields the values of some keys. A key that is missing is no value.
	set func(s *QueueSpec, prefix string, from PolicyKeys)
}

func settingAt(paths ...string) setting {
	s := setting{paths: paths}
	for _, path := range paths {
		s.fields = append(s.fields, policyfield.At[QueueSpec](path))
	}
	return s
}

func (o *option) isIn(keys PolicyKeys) bool { return slices.ContainsFunc(o.keys, keys.has) }

func (o *option) copy(to, from *QueueSpec) {
	for _, f := range o.fields {
		f.Value(to).Set(f.Value(from))
	}
}

// optionsOf returns the options of a queue, in the order in which it takes them.
func optionsOf(s *QueueSpec) []option {
	switch {
	case s.Stream:
		return streamOptions
	case s.Delivery.GroupConcurrency != 0:
		return groupOptions
	}
	return queueOptions
}

var commonOptions = []option{
	{
		settingAt(pathDeadLetterQueue, pathDeadLetterExchange, "delivery.deadLetterRoutingKey",
			"delivery.deadLetterEmptyKey"),
		[]string{keyExchange, keyRoutingKey},
		showRoute, setRoute,
	},
	{settingAt("delivery.keepUnroutable"), []string{keyStrategy}, showStrategy, setStrategy},
	{
		settingAt("delivery.backoff", "delivery.failedRetryDelay", "delivery.returnedRetryDelay", "delivery.maxRetryDelay"),
		[]string{keyRetryType, keyRetryMin, keyRetryMax},
		showRetries, setRetries,
	},
	limitOption(keyTTL, "delivery.ttl", "delivery.ttlZero"),
	limitOption(keyConsumerTimeout, "delivery.ackTimeout"),
	limitOption(keyExpires, "lifetime.expires"),
	limitOption(keyDeliveryLimit, "delivery.maxAttempts"),
}

var queueOptions = append(slices.Clip(commonOptions),
	option{
		settingAt("delivery.rejectPublish", "delivery.rejectPublishDlx"), []string{keyOverflow}, showOverflow, setOverflow,
	},
	limitOption(keyMaxLength, "delivery.maxLength", "delivery.maxLengthZero"),
	limitOption(keyMaxLengthBytes, "delivery.maxLengthBytes", "delivery.maxLengthBytesZero"))

// groupOptions are for a queue with message groups. That drops no messages, so its lengths are its limits.
var groupOptions = append(slices.Clip(commonOptions),
	option{keys: []string{keyOverflow}, show: showOverflow, set: func(*QueueSpec, string, PolicyKeys) {}},
	limitOption(keyMaxLength, "limits.messages"),
	limitOption(keyMaxLengthBytes, "limits.bytes"))

var streamOptions = []option{
	{settingAt("history.age"), []string{keyMaxAge}, showAge, setAge},
	limitOption(keyMaxLengthBytes, "history.bytes"),
}

// limitOption returns the option of a number. A second path is that of the switch which stands for 0.
func limitOption(key string, paths ...string) option {
	o := option{setting: settingAt(paths...), keys: []string{key}}
	field, zero := o.fields[0], o.fields[1:]
	var unit, offset, least uint64 = 1, 0, 1
	switch {
	case key == keyTTL || key == keyConsumerTimeout || key == keyExpires:
		unit = uint64(time.Millisecond)
	case key == keyDeliveryLimit: // it counts redeliveries, and the field counts attempts
		offset = 1
	case paths[0] == "limits.bytes":
		least = MessageOverhead
	}
	o.show = func(s *QueueSpec, _ string, into PolicyKeys) {
		if n := field.Get(s); n != 0 {
			into.setNumber(key, n/unit-offset)
		} else if len(zero) > 0 && zero[0].Get(s) != 0 {
			into.setNumber(key, 0)
		}
	}
	o.set = func(s *QueueSpec, _ string, from PolicyKeys) {
		o.copy(s, new(QueueSpec))
		switch n := from.number(key); {
		case n > keyRules[key].most:
		case n == 0 && len(zero) > 0:
			zero[0].Set(s, 1)
		default:
			field.Set(s, max(n+offset, least)*unit)
		}
	}
	return o
}

func showRoute(s *QueueSpec, prefix string, into PolicyKeys) {
	p := &s.Delivery
	if !p.KeepsDeadLetters() {
		return
	}
	into.setText(keyExchange, strings.TrimPrefix(p.DeadLetterExchange, prefix))
	if _, byKey := p.DefaultExchangePrefix(); byKey {
		into.setText(keyExchange, "")
	}
	if key, fixed := p.DeadLetterKey(); fixed {
		into.setText(keyRoutingKey, key)
	}
	if p.DeadLetterQueue != "" {
		into.setText(keyRoutingKey, strings.TrimPrefix(p.DeadLetterQueue, prefix))
	}
}

func setRoute(s *QueueSpec, prefix string, from PolicyKeys) {
	p := &s.Delivery
	exchange, key := from.Text(keyExchange), from.Text(keyRoutingKey)
	p.DeadLetterQueue = ""
	p.DeadLetterRoutingKey = ""
	p.DeadLetterEmptyKey = from.has(keyExchange) && from.has(keyRoutingKey) && key == ""
	switch {
	case !from.has(keyExchange):
		p.DeadLetterExchange = ""
		return
	case exchange != "":
		p.DeadLetterExchange = prefix + exchange
		p.DeadLetterRoutingKey = key
	case key == "":
		p.DeadLetterExchange = prefix + DefaultExchange
	default:
		p.DeadLetterExchange = ""
		p.DeadLetterQueue = prefix + key
	}
	s.VirtualHost = hostOfPrefix(prefix)
}

func showStrategy(s *QueueSpec, _ string, into PolicyKeys) {
	if s.Delivery.KeepUnroutable {
		into.setText(keyStrategy, atLeastOnce)
	}
}

func setStrategy(s *QueueSpec, _ string, from PolicyKeys) {
	s.Delivery.KeepUnroutable = from.Text(keyStrategy) == atLeastOnce
}

func showOverflow(s *QueueSpec, _ string, into PolicyKeys) {
	switch {
	case s.Delivery.RejectPublishDLX:
		into.setText(keyOverflow, rejectPublishDLX)
	case s.Delivery.RejectPublish:
		into.setText(keyOverflow, rejectPublish)
	}
}

// setOverflow makes no dead letters of refused messages in a queue with history, whose readers must not get them.
func setOverflow(s *QueueSpec, _ string, from PolicyKeys) {
	overflow := cmp.Or(from.Text(keyOverflow), dropHead)
	s.Delivery.RejectPublishDLX = overflow == rejectPublishDLX && !s.KeepsHistory()
	s.Delivery.RejectPublish = overflow != dropHead && !s.Delivery.RejectPublishDLX
}

func showRetries(s *QueueSpec, _ string, into PolicyKeys) {
	p := &s.Delivery
	switch {
	case p.FailedRetryDelay|p.ReturnedRetryDelay == 0:
		return
	case p.FailedRetryDelay == 0:
		into.setText(keyRetryType, retryReturned)
	case p.ReturnedRetryDelay == 0:
		into.setText(keyRetryType, retryFailed)
	default:
		into.setText(keyRetryType, retryAll)
	}
	into.setNumber(keyRetryMin, uint64(cmp.Or(p.FailedRetryDelay, p.ReturnedRetryDelay))/uint64(time.Millisecond))
	if p.MaxRetryDelay != 0 {
		into.setNumber(keyRetryMax, uint64(p.MaxRetryDelay)/uint64(time.Millisecond))
	}
}

func setRetries(s *QueueSpec, _ string, from PolicyKeys) {
	p := &s.Delivery
	p.FailedRetryDelay = 0
	p.ReturnedRetryDelay = 0
	p.MaxRetryDelay = 0
	typ, first, longest := from.Text(keyRetryType), from.number(keyRetryMin), from.number(keyRetryMax)
	if typ == "" || typ == retryDisabled || first == unlimited {
		return
	}
	if longest != unlimited && longest > first {
		p.MaxRetryDelay = Duration(longest) * Duration(time.Millisecond)
	}
	delay := Duration(min(first, longest)) * Duration(time.Millisecond)
	if typ != retryReturned {
		p.FailedRetryDelay = delay
	}
	if typ != retryFailed {
		p.ReturnedRetryDelay = delay
	}
}

func showAge(s *QueueSpec, _ string, into PolicyKeys) {
	if s.History.Age != 0 {
		into.setText(keyMaxAge, FormatAge(time.Duration(s.History.Age)))
	}
}

// setAge takes an age beyond the longest limit for none, so that no message is cut early.
func setAge(s *QueueSpec, _ string, from PolicyKeys) {
	age, _ := ParseAge(from.Text(keyMaxAge))
	if age > longDelayMax {
		age = 0
	}
	s.History.Age = Duration(age)
}
