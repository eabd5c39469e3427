package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/rabbitspec"
	"weida/internal/text/input/document"
)

// Policy is a valid policy or operator policy of RabbitMQ's management API. It is never changed, so it can be shared.
type Policy struct {
	Name     string
	Operator bool
	Value    PolicyValue

	compiled compiledPolicy
	deleted  bool
}

// PolicyValue is a policy as it is stored and read back.
type PolicyValue struct {
	Pattern    string `json:"pattern"`
	ApplyTo    string `json:"apply-to"`
	Definition Table  `json:"definition"`
	Priority   int64  `json:"priority"`
}

// String returns the JSON of the value.
func (v PolicyValue) String() string { return textOf(v) }

// PolicyType returns the control.DefinitionSpec.Type of a policy or an operator policy.
func PolicyType(operator bool) string {
	if operator {
		return "operator-policy"
	}
	return "policy"
}

// Spec returns the policy as a virtual host stores it.
func (p *Policy) Spec(host string) control.DefinitionSpec {
	return control.DefinitionSpec{Type: PolicyType(p.Operator), VirtualHost: host, Name: p.Name, Value: p.Value.String()}
}

// RecordName returns the name for a new Definition.
func RecordName(spec control.DefinitionSpec) string {
	host := strings.NewReplacer("%", "%25", ":", "%3A").Replace(spec.VirtualHost)
	if spec.Name == "" {
		return spec.Type + ":" + host
	}
	return spec.Type + ":" + host + ":" + spec.Name
}

// keysWithoutEffect say how RabbitMQ stores, places or mirrors a queue. weida decides that itself.
var keysWithoutEffect = []string{
	"ha-mode", "ha-params", "ha-sync-mode", "ha-sync-batch-size", "ha-promote-on-shutdown", "ha-promote-on-failure",
	"queue-mode", "queue-version", "queue-leader-locator", "queue-master-locator", "max-in-memory-length",
	"max-in-memory-bytes", "initial-cluster-size", "target-group-size", "stream-max-segment-size-bytes",
	"stream-filter-size-bytes",
}

var retryKeys = []string{keyRetryType, keyRetryMin, keyRetryMax}

func newPolicy(p policy) (*Policy, error) {
	compiled, ok := compilePattern(p.pattern)
	switch {
	case !ok:
		return nil, fmt.Errorf("the pattern %s is no regular expression in the syntax of RE2, or one with a negative "+
			"lookahead at its start", shown(p.pattern))
	case p.priority != math.Trunc(p.priority) || math.Abs(p.priority) > 1<<53:
		return nil, errors.New("the priority must be a whole number")
	case len(p.definition.Keys()) == 0:
		return nil, errors.New("the definition is empty")
	}
	if err := cmp.Or(p.checkKeys(), p.checkValues()); err != nil {
		return nil, err
	}
	value := PolicyValue{p.pattern, p.applyTo, tableOf(p.definition), int64(p.priority)}
	return &Policy{p.name, p.operator, value, compiledPolicy{policy: p, compiled: compiled}, false}, nil
}

func (p *policy) checkKeys() error {
	for _, key := range p.definition.Keys() {
		v := p.definition.Field(key)
		switch {
		case slices.Contains(keysWithoutEffect, key):
		case !slices.Contains(carriedKeys, key):
			return fmt.Errorf("the key %s is not supported; these are: %s", shown(key), strings.Join(carriedKeys, ", "))
		case p.operator && key != keyOverflow && !slices.Contains(limitKeys, key) && !slices.Contains(retryKeys, key):
			return fmt.Errorf("an operator policy cannot have the key %s", key)
		case v.IsNull():
			return fmt.Errorf("the key %s has no value", key)
		case key == keyAlternate && v.Kind() != document.String:
			return v.Expected("a string")
		}
	}
	return nil
}

// checkValues refuses a value that a queue or a stream would not get as it is.
func (p *policy) checkValues() error {
	first, _ := limitOf(keyRetryMin, p.definition.Field(keyRetryMin)) // the builder reports the errors
	longest, _ := limitOf(keyRetryMax, p.definition.Field(keyRetryMax))
	if first == 0 || longest == 0 || (first != unlimited && longest < first) {
		return fmt.Errorf("%s must be a number from 1 to %s", keyRetryMin, keyRetryMax)
	}
	typ := p.definition.Field(keyRetryType)
	if !typ.IsNull() && typ.Text() != rabbitspec.RetryDisabled && first == unlimited {
		return fmt.Errorf("%s needs %s", keyRetryType, keyRetryMin)
	}
	for _, kind := range []string{quorum, stream} {
		if kind == stream && p.applyTo != "streams" && p.definition.Field(keyMaxAge).IsNull() {
			break
		}
		own := Table{}
		if kind != stream && p.definition.Field(keyDeadLetterExchange).IsNull() {
			own = own.with(rabbitspec.DeadLetterExchange, "any") // a routing key needs one
		}
		b, err := declareUnder(kind, "", Options{}, own, tableOf(p.definition), nil)
		if err != nil {
			return err
		}
		if len(b.Notes) > 0 {
			return errors.New("no queue would get the definition as it is" + b.Notes[0])
		}
	}
	return nil
}

// declareUnder returns a builder whose declare has the arguments of a queue under the definitions of its policies.
func declareUnder(kind, prefix string, o Options, arguments, policy, operator Table) (*queueBuilder, error) {
	b := &queueBuilder{
		converter: &converter{o: o, noted: make(map[string]bool)}, in: &host{prefix: prefix},
		queue: queue{queueType: kind, arguments: arguments.document()}, policy: policy.document(),
		operator: operator.document(),
	}
	b.declare = rabbitspec.Queue{Durable: true, Arguments: argumentsOf(b.arguments)}
	b.state("queue-type", rabbitspec.String, kind)
	statePolicies := b.stateDelivery
	if kind == stream {
		statePolicies = b.stateRetention
	}
	return b, cmp.Or(statePolicies(), b.translate())
}

// Targets returns the names of the exchanges and the queue to which the policy sends messages.
func (p *Policy) Targets() []string {
	d := p.Value.Definition
	return []string{d.text(keyAlternate), cmp.Or(d.text(keyDeadLetterExchange), d.text(keyDeadLetterKey))}
}

// Policies are those of one virtual host.
type Policies []*Policy

// Deleted returns a policy that matches nothing. In a list, it ends the values that resources have recorded under its
// name.
func Deleted(name string, operator bool) *Policy {
	return &Policy{Name: name, Operator: operator, deleted: true}
}

// Without returns a copy that lacks a policy or an operator policy.
func (list Policies) Without(name string, operator bool) Policies {
	return slices.DeleteFunc(slices.Clone(list), func(p *Policy) bool { return p.Name == name && p.Operator == operator })
}

// winner returns the policy, or operator policy, that a resource has. Of several with the highest priority, the first
// name wins. If none matches, the result has no name.
func (list Policies) winner(kind, name string, operator bool) *Policy {
	best := new(Policy)
	for _, p := range list {
		order := cmp.Or(cmp.Compare(best.Value.Priority, p.Value.Priority), cmp.Compare(p.Name, best.Name))
		if p.Operator != operator || (best.Name != "" && order > 0) {
			continue
		}
		if p.compiled.fits(kind) && p.compiled.compiled.matches(name) {
			best = p
		}
	}
	return best
}
