package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/protocol/routing"
	"weida/internal/rabbitspec"
)

// This file gives existing queues and exchanges the values of policies, and takes them away again.

// Applied is the field Policies of a queue's spec. Only the role admin can write it.
type Applied struct {
	Policy         string `json:"policy,omitzero"`
	OperatorPolicy string `json:"operator_policy,omitzero"`
	Definition     Table  `json:"definition,omitempty"` // of both, as far as the queue takes it
	// Own has what the queue itself states of the arguments that the policies decide. null is no value.
	Own Table `json:"own,omitempty"`
	// Before has the values that a manifest had given those arguments beside a recorded declare, and any earlier
	// dead-letter route.
	Before Table `json:"before,omitempty"`
	// SetBy is the client that had set the queue's dead-letter route before a policy decided that. While the queue
	// still has that route, Status.SetBy counts instead.
	SetBy string `json:"setBy,omitzero"`
	// KeepArguments lets the queue's arguments win over policies. An import sets it.
	KeepArguments bool `json:"keepArguments,omitzero"`
	// Absent has what a restore or an export has brought of policies that the cluster lacks.
	Absent absentPolicies `json:"absent,omitzero"`
	// Imported has the policy and the operator policy whose values an import has written into the spec.
	Imported []ImportedPolicy `json:"imported,omitempty"`
}

// absentPolicies stay in effect for a queue until policies of their names are stored.
type absentPolicies struct {
	Policy         string `json:"policy,omitzero"`
	OperatorPolicy string `json:"operator_policy,omitzero"`
	Definition     Table  `json:"definition,omitempty"`
}

// lacks reports whether a name is not empty, and no policy or operator policy has it.
func (list Policies) lacks(name string, operator bool) bool {
	isIt := func(p *Policy) bool { return p.Name == name && p.Operator == operator }
	return name != "" && !slices.ContainsFunc(list, isIt)
}

// keeps reports whether the values of absent policies stay. They are merged, so the deletion of either ends them all.
func (list Policies) keeps(a absentPolicies) bool {
	ends := func(p *Policy) bool { return p.deleted && Applied{Absent: a}.Has(p) }
	return (list.lacks(a.Policy, false) || list.lacks(a.OperatorPolicy, true)) && !slices.ContainsFunc(list, ends)
}

// KeepAbsent returns the field Policies for a spec that replaces old, which is nil for a new queue. A new queue
// keeps the values of a policy that the list lacks. So does one that has such values already. In any other, they would
// bring back a deleted policy.
func (list Policies) KeepAbsent(spec, old *control.QueueSpec) string {
	a := AppliedTo(spec)
	if old != nil {
		had := AppliedTo(old).Absent
		if a.Policy != had.Policy || a.OperatorPolicy != had.OperatorPolicy {
			return spec.Policies
		}
	}
	if !list.lacks(a.Policy, false) && !list.lacks(a.OperatorPolicy, true) {
		return spec.Policies
	}
	a.Absent = absentPolicies{a.Policy, a.OperatorPolicy, a.Definition}
	a.Policy = ""
	a.OperatorPolicy = ""
	return textOf(a)
}

// KeepAbsentAlternate is KeepAbsent for the DeclaredArguments of an exchange.
func (list Policies) KeepAbsentAlternate(spec, old *control.ExchangeSpec) string {
	d := parseText[Declared](spec.DeclaredArguments)
	if !list.lacks(d.Policy, false) || d.Policy == parseText[Declared](old.DeclaredArguments).Policy {
		return spec.DeclaredArguments
	}
	d.Absent = d.Policy
	d.Policy = ""
	return d.String()
}

// AppliedTo returns what policies have changed in a spec.
func AppliedTo(s *control.QueueSpec) Applied { return parseText[Applied](s.Policies) }

// GivesRoute reports whether the queue has its dead-letter exchange from a policy.
func (a Applied) GivesRoute() bool {
	own := a.Own[rabbitspec.DeadLetterExchange]
	return a.Definition[keyDeadLetterExchange] != nil && (own == nil || string(own) == "null")
}

func (a Applied) decidesRoute() bool {
	_, decides := a.Own[rabbitspec.DeadLetterExchange]
	return decides
}

// SetterUnder returns the client whose permissions the dead-letter route of a queue needs in a spec that Policies.Queue
// has returned. A route that a policy gives needs nobody's.
func SetterUnder(q *control.Queue, spec *control.QueueSpec) string {
	former := AppliedTo(&q.Spec)
	switch was, now := &q.Spec.Delivery, &spec.Delivery; {
	case AppliedTo(spec).GivesRoute():
		return ""
	case former.GivesRoute() || (former.decidesRoute() && !SameTarget(was, now)):
		return former.SetBy
	}
	return q.Status.SetBy
}

// Outdated is rabbitspec.Outdated without the values that a queue had from policies, which no declare states.
func Outdated(before, after *control.QueueSpec) rabbitspec.Arguments {
	own := AppliedTo(before).Own
	return slices.DeleteFunc(rabbitspec.Outdated(before, after), func(a rabbitspec.Argument) bool {
		_, decided := own[a.Name]
		return decided && string(own[a.Name]) != a.Text && string(own[a.Name]) != quoted(a.Text)
	})
}

// SameTarget reports whether two queues have the same dead-letter queue or exchange.
func SameTarget(a, b *control.DeliveryPolicy) bool {
	return a.DeadLetterQueue == b.DeadLetterQueue && a.DeadLetterExchange == b.DeadLetterExchange
}

// ownArguments returns the arguments to which policies are applied. An admin of the queue can write any record, so
// their dead-letter route is one that the queue has had.
func ownArguments(q *control.Queue, prefix string) Table {
	declared, _ := DeclaredQueue(q, prefix)
	var route Table
	if former := AppliedTo(&q.Spec); former.decidesRoute() {
		route = former.Own
	} else if declared.Arguments[rabbitspec.DeadLetterExchange] != nil {
		route = effectiveArguments(&q.Spec, prefix)
	}
	for _, name := range []string{rabbitspec.DeadLetterExchange, rabbitspec.DeadLetterKey} {
		declared.Arguments.set(name, route[name])
	}
	if q.Spec.Stream { // its declare may have left the type to its virtual host
		declared.Arguments = declared.Arguments.with(rabbitspec.QueueType, stream)
	}
	for { // an invalid value would keep every policy from the queue
		_, err := declared.Queue().Spec(prefix)
		refused, ok := errors.AsType[*rabbitspec.ArgumentError](err)
		if !ok || declared.Arguments[refused.Name] == nil {
			return declared.Arguments
		}
		delete(declared.Arguments, refused.Name)
	}
}

// Queue returns the spec of a queue under the policies. It changes only in the fields that a policy has now, or had
// before.
func (list Policies) Queue(q *control.Queue, prefix string) (control.QueueSpec, error) {
	return list.queue(q, prefix, false)
}

// QueueWithImportedDefaults is Queue for one that has taken imported QueueDefaults. Their route never returns.
func (list Policies) QueueWithImportedDefaults(q *control.Queue, prefix string) (control.QueueSpec, error) {
	return list.queue(q, prefix, true)
}

func (list Policies) queue(q *control.Queue, prefix string, importedDefaults bool) (control.QueueSpec, error) {
	isImported := len(AppliedTo(&q.Spec).Imported) > 0 // the first stored policies end all imported ones
	stays := len(list) == 0 && (q.Spec.Policies == "" || isImported)
	if stays || q.Spec.IsExclusive() || routing.IsReplyQueue(q.Metadata.Name) {
		return q.Spec, nil
	}
	u := newQueueUpdate(q, prefix)
	if isImported {
		q = new(*q)
		q.Spec.Policies = u.withoutReplaced()
		u = newQueueUpdate(q, prefix)
	}
	u.importedDefaults = importedDefaults
	name, former := strings.TrimPrefix(q.Metadata.Name, prefix), AppliedTo(&q.Spec)
	policy, operator := list.winner(u.kind, name, false), list.winner(u.kind, name, true)
	if err := list.checkTies(former.Imported, u.kind, name); err != nil {
		return q.Spec, err
	}
	if policy.Name == "" && operator.Name == "" && q.Spec.Policies == "" {
		return q.Spec, nil
	}
	names := Applied{Policy: policy.Name, OperatorPolicy: operator.Name}
	definition := make(Table)
	maps.Copy(definition, policy.Value.Definition)
	if a := former.Absent; list.keeps(a) {
		names.Absent = a
		maps.Copy(definition, a.Definition)
	}
	return u.under(names, definition, operator.Value.Definition)
}

// queueUpdate is a queue to which policies are applied.
type queueUpdate struct {
	queue        *control.Queue
	prefix, kind string
	own          Table // its declared arguments

	importedDefaults bool
}

func newQueueUpdate(q *control.Queue, prefix string) *queueUpdate {
	u := &queueUpdate{queue: q, prefix: prefix, own: ownArguments(q, prefix)}
	u.kind = typeNamed(cmp.Or(u.own.text(rabbitspec.QueueType), rabbitspec.TypeOf(&q.Spec)))
	return u
}

// under returns the queue's spec under two definitions. applied has the names of their policies.
func (u *queueUpdate) under(applied Applied, policy, operator Table) (control.QueueSpec, error) {
	spec, former := u.queue.Spec, AppliedTo(&u.queue.Spec)
	applied.KeepArguments = former.KeepArguments
	b, err := declareUnder(u.kind, u.prefix, Options{KeepArguments: former.KeepArguments}, u.own, policy, operator)
	if err != nil {
		return spec, err
	}
	wanted, now := TableOf(b.declare.Arguments), effectiveArguments(&spec, u.prefix)
	before, notFromDefaults := maps.Clone(former.Before), effectiveArguments(new(u.queue.OwnSpec()), u.prefix)
	if hasGroups(&spec) {
		if wanted.text(rabbitspec.Overflow) != rejectPublish {
			policy = withoutLengths(policy)
			operator = withoutLengths(operator)
			wanted.set("x-"+keyMaxLength, u.own["x-"+keyMaxLength])
			wanted.set("x-"+keyMaxLengthBytes, u.own["x-"+keyMaxLengthBytes])
		}
		now = withLimits(now, spec.Limits)
		notFromDefaults = withLimits(notFromDefaults, u.queue.OwnSpec().Limits)
	}
	applied.Definition = merge(policy, operator)
	applied.Own = make(Table)
	applied.Before = make(Table)
	for _, name := range decidedBy(applied.Definition) {
		applied.Own[name] = u.own[name]
		_, known := former.Own[name]
		isRoute := name == rabbitspec.DeadLetterExchange || name == rabbitspec.DeadLetterKey
		switch {
		case known || u.own[name] != nil:
			applied.Before.set(name, before[name])
		case isRoute && !u.importedDefaults: // its loss would drop messages
			applied.Before.set(name, now[name])
		default:
			applied.Before.set(name, notFromDefaults[name])
		}
	}
	if applied.decidesRoute() {
		applied.SetBy = former.SetBy
		if !former.decidesRoute() {
			applied.SetBy = u.queue.Status.SetBy
		}
	}
	next, fromDefaults := maps.Clone(now), effectiveArguments(&spec, u.prefix)
	maps.DeleteFunc(fromDefaults, func(name string, _ json.RawMessage) bool { return notFromDefaults[name] != nil })
	for _, name := range slices.Concat(decidedBy(former.Definition), decidedBy(applied.Definition)) {
		switch {
		case wanted[name] != nil || (name == rabbitspec.DeadLetterKey && wanted[rabbitspec.DeadLetterExchange] != nil):
			next.set(name, wanted[name])
		case fromDefaults[name] != nil && name != rabbitspec.DeliveryLimit: // no policy replaces it; -1 lifts a limit
		case applied.Before[name] != nil:
			next.set(name, applied.Before[name])
		default:
			next.set(name, before[name])
		}
	}
	if hasGroups(&spec) {
		next = withinLimits(next, applied.Before)
	}
	from, _ := Declared{Durable: true, Arguments: now}.Queue().Spec(u.prefix) // it has been made from a spec
	to, err := Declared{Durable: true, Arguments: next}.Queue().Spec(u.prefix)
	to.IgnoredArguments = from.IgnoredArguments
	copyChanges(reflect.ValueOf(&spec).Elem(), reflect.ValueOf(from), reflect.ValueOf(to))
	if applied.GivesRoute() { // it needs no permission, so no part of the spec's own route may stay
		spec.Delivery.DeadLetterQueue = to.Delivery.DeadLetterQueue
		spec.Delivery.DeadLetterExchange = to.Delivery.DeadLetterExchange
		spec.Delivery.DeadLetterRoutingKey = to.Delivery.DeadLetterRoutingKey
		spec.Delivery.DeadLetterEmptyKey = to.Delivery.DeadLetterEmptyKey
		spec.VirtualHost = rabbitspec.HostOf(u.prefix)
	} else if from.VirtualHost != to.VirtualHost {
		rabbitspec.RecordHost(&spec.VirtualHost, u.prefix, u.queue.Metadata.Name)
	}
	spec.Policies = strings.TrimPrefix(textOf(applied), "{}")
	return spec, err
}

// merge returns the definition that a policy and an operator policy make together.
func merge(policy, operator Table) Table {
	merged := make(Table)
	maps.Copy(merged, policy)
	for key, value := range operator {
		own, _ := limitOf(key, policy.document().Field(key))
		most, _ := limitOf(key, operator.document().Field(key))
		if merged[key] == nil || most == own || (most < own) != (key == keyRetryMin) {
			merged[key] = value
		}
	}
	return merged
}

// keyGroups are the keys that only have a meaning together.
var keyGroups = [][]string{{keyDeadLetterExchange, keyDeadLetterKey}, retryKeys}

// decidedBy returns the arguments of a queue that a definition decides.
func decidedBy(definition Table) (names []string) {
	isSet := func(key string) bool { return definition[key] != nil }
	for _, key := range carriedKeys {
		inSetGroup := func(keys []string) bool { return slices.Contains(keys, key) && slices.ContainsFunc(keys, isSet) }
		if key != keyAlternate && (isSet(key) || slices.ContainsFunc(keyGroups, inSetGroup)) {
			names = append(names, "x-"+key)
		}
	}
	return names
}

// copyChanges gives a struct the values of the fields in which to differs from from.
func copyChanges(into, from, to reflect.Value) {
	for i := range into.NumField() {
		switch field := into.Field(i); {
		case field.Kind() == reflect.Struct:
			copyChanges(field, from.Field(i), to.Field(i))
		case field.Comparable() && !from.Field(i).Equal(to.Field(i)):
			field.Set(to.Field(i))
		}
	}
}

// Exchange returns the spec of an exchange under the policies. An alternate exchange of its own stays.
func (list Policies) Exchange(name string, spec control.ExchangeSpec, prefix string) control.ExchangeSpec {
	declared, recorded := DeclaredExchange(&spec, prefix)
	p := list.winner(exchangeKind, strings.TrimPrefix(name, prefix), false)
	alternate := p.Value.Definition.text(keyAlternate)
	stays := declared.hasOwnAlternate(&spec, prefix) || list.lacks(declared.Absent, false) ||
		(declared.Imported != "" && len(list) == 0)
	if stays || (alternate == "" && declared.Alternate == "") {
		return spec
	}
	if !recorded {
		declared = Declared{}
	}
	declared.Policy = ""
	declared.Absent = ""
	declared.Imported = ""
	declared.Alternate = alternate
	spec.AlternateExchange = ""
	if alternate != "" {
		declared.Policy = p.Name
		spec.AlternateExchange = prefix + alternate
	}
	spec.DeclaredArguments = declared.String()
	return spec
}

// hasOwnAlternate reports whether an exchange has an alternate exchange that no policy has given it.
func (d Declared) hasOwnAlternate(s *control.ExchangeSpec, prefix string) bool {
	now := strings.TrimPrefix(s.AlternateExchange, prefix)
	return d.Arguments[keyAlternate] != nil || (now != "" && now != d.Alternate)
}
