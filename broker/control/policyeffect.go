package control

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"weida/broker/wire/routing"
)

// This file has the pure functions that give a queue and an exchange their effective specs. State.Apply depends on
// them, so a change of their results needs a cluster version.
//
// They cannot fail: a queue leaves out a key that it cannot take, such as a dropping length beside message groups. A
// policy replaces a value from QueueDefaults, where it would only lower an argument. Defaults are copied at a queue's
// creation, so their edit touches no backlog.

// LoadingLifetime replaces the lifetime of a queue that could expire before a restore is complete. By this value a
// later run knows the queue from one that the operator has created.
var LoadingLifetime = Lifetime{Expires: Duration(364*day + time.Second)}

func (q *Queue) prefix() string { return routing.PrefixIn(q.Metadata.Name, q.Spec.VirtualHost) }

func (q *Queue) takesPolicies() bool {
	return !routing.IsReplyQueue(q.Metadata.Name) && !q.Spec.Delays && !q.Spec.IsPool &&
		!q.Spec.PolicyRecord().Exempt
}

// recordedKeys returns the arguments of DeclaredArguments, under the keys of a policy. To save their decoding, it
// returns none unless the text has one of some parts.
func (s *QueueSpec) recordedKeys(parts ...string) PolicyKeys {
	if !slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(s.DeclaredArguments, part) }) {
		return nil
	}
	return parseJSON[struct{ Arguments PolicyKeys }](s.DeclaredArguments).Arguments.ofArguments()
}

// declaredType returns the type of queue by which policies are matched.
func (s *QueueSpec) declaredType() string {
	other := typeClassic
	if s.RabbitMQType() == typeClassic {
		other = typeQuorum
	}
	if !s.Stream && s.recordedKeys(other).Text("queue-type") == other {
		return other
	}
	return s.RabbitMQType()
}

// statedKeys returns the arguments of a queue's declare that may have left no value in its spec.
func (q *Queue) statedKeys() PolicyKeys {
	stated := make(PolicyKeys)
	for _, path := range q.taken().Kept {
		switch path {
		case "delivery.rejectPublish":
			stated.setText(keyOverflow, dropHead)
		case "delivery.keepUnroutable":
			stated.setText(keyStrategy, atMostOnce)
		}
	}
	for entry := range strings.SplitSeq(q.Spec.IgnoredArguments+","+q.Spec.AcceptedArguments, ",") {
		name, text, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(entry), "declared:"), "=")
		if key, found := strings.CutPrefix(name, argumentPrefix); found && json.Valid([]byte(text)) {
			stated[key] = json.RawMessage(text)
		} else if found {
			stated.setText(key, text)
		}
	}
	maps.Copy(stated, q.Spec.recordedKeys(keyOverflow, keyStrategy, keyDeliveryLimit, "delayed-retry-"))
	maps.DeleteFunc(stated, func(key string, _ json.RawMessage) bool {
		leavesNoValue := key == keyOverflow || key == keyStrategy || strings.HasPrefix(key, "delayed-retry-") ||
			(key == keyDeliveryLimit && stated.number(key) == unlimited)
		return !leavesNoValue || stated.CheckKey(key, false) != nil
	})
	return stated
}

// queue returns the spec of a declared queue under the policies of the set. A time to live from them spares
// the messages that are present.
func (set *policySet) queue(q *Queue) QueueSpec {
	if len(set.byPrefix[q.prefix()]) == 0 || !q.takesPolicies() {
		return q.Spec
	}
	policies := set.match(q.Spec.declaredType(), q.prefix(), q.Metadata.Name)
	if policies == (matched{}) {
		return q.Spec
	}
	spec, record := q.under(policies.definition())
	record.Policy = policies.policy.name()
	record.OperatorPolicy = policies.operator.name()
	own, now := &q.Spec.Delivery, &spec.Delivery
	record.SparesPresent = now.TTL != own.TTL || now.TTLZero != own.TTLZero
	spec.Policies = record.String()
	return spec
}

// under returns the spec of a declared queue under a definition, and its record without the names of the policies.
// The queue leaves out an option that would make it invalid.
func (q *Queue) under(definition PolicyKeys) (QueueSpec, PolicyRecord) {
	spec, prefix, kind, stated := q.Spec, q.prefix(), q.Spec.declaredType(), q.statedKeys()
	record := q.Spec.PolicyRecord().declaredPart()
	record.Definition = definition
	for _, o := range optionsOf(&spec) {
		if !o.isIn(definition) {
			continue
		}
		with, own := spec, make(PolicyKeys)
		o.show(&spec, prefix, own)
		if o.in(q.taken().Fields) { // a policy replaces a default
			noteArguments(&record.Before, own, o.keys)
			o.copy(&with, new(QueueSpec))
			clear(own)
		}
		if len(own) == 0 {
			own = maps.Clone(stated)
		}
		noteArguments(&record.Own, own, o.keys)
		wanted, changes := o.combine(kind, record.KeepArguments, own, definition)
		if changes && q.takes(&o, wanted, definition) {
			o.set(&with, prefix, wanted)
			if ValidateQueue(q.Metadata.Name, with) == nil {
				spec = with
			}
		}
	}
	return spec, record
}

// takes reports whether a declared queue can have the wanted keys of an option, apart from its validity.
func (q *Queue) takes(o *option, wanted, definition PolicyKeys) bool {
	s := &q.Spec
	switch o.keys[0] {
	case keyExchange: // a key needs an exchange, and one of the queue's own host
		isForeign := s.Delivery.DeadLetterExchange != "" && !strings.HasPrefix(s.Delivery.DeadLetterExchange, q.prefix())
		return wanted.has(keyExchange) && (!isForeign || o.in(q.taken().Fields))
	case keyExpires:
		return s.Lifetime != LoadingLifetime
	case keyMaxLength, keyMaxLengthBytes:
		if s.Delivery.GroupConcurrency != 0 {
			overflow, _ := (&option{keys: []string{keyOverflow}}).combine(s.declaredType(), false, q.statedKeys(), definition)
			return strings.HasPrefix(overflow.Text(keyOverflow), rejectPublish)
		}
	}
	return true
}

// combine returns the keys that a queue of a type gets, by RabbitMQ's rules, and whether any is the policy's.
func (o *option) combine(kind string, keepArguments bool, own, policy PolicyKeys) (wanted PolicyKeys, changes bool) {
	wanted = make(PolicyKeys)
	for _, key := range o.keys {
		var policyWins bool
		switch {
		case !policy.has(key) || !own.has(key):
			policyWins = policy.has(key)
		case keepArguments:
		case kind == typeStream || key == keyRetryType || (key == keyOverflow && kind == typeQuorum):
			policyWins = true
		default:
			policyWins = policy.number(key) < own.number(key) // of two texts, the argument wins
		}
		wanted[key] = own[key]
		if policyWins {
			wanted[key] = policy[key]
			changes = true
		}
	}
	return wanted, changes
}

// exchange returns the spec of a declared exchange under the policies of the set. Its own alternate exchange stays.
func (set *policySet) exchange(name string, spec ExchangeSpec) ExchangeSpec {
	prefix := routing.PrefixIn(name, spec.VirtualHost)
	p := set.match(typeExchange, prefix, name).policy
	if p == nil {
		return spec
	}
	record := parseJSON[exchangeRecord](spec.DeclaredArguments)
	if record.Exempt {
		return spec
	}
	record.Policy = p.Name
	alternate := p.Value.Definition.Text(keyAlternate)
	under := spec
	hasOwn := spec.AlternateExchange != "" || record.Arguments.has(keyAlternate)
	if alternate != "" && !hasOwn && !set.inOtherHost(prefix, prefix+alternate) {
		record.Alternate = alternate
		under.AlternateExchange = prefix + alternate
	}
	under.DeclaredArguments = jsonText(record)
	if ValidateExchange(name, under) != nil {
		return spec
	}
	return under
}
