package definitions

import (
	"bytes"
	"strings"

	"weida/broker/control"
)

// An import of release 0.6.0 wrote the values of policies into queues and exchanges, and recorded nothing. Nobody can
// tell those values from arguments, so they hold against a stored policy. This file finds such resources for a report.

// OverruledByQueue returns the keys of its policies for which a queue without a recorded declare has its own value.
func OverruledByQueue(s *control.QueueSpec, prefix string) (keys []string) {
	if s.DeclaredArguments != "" || s.Policies == "" {
		return nil
	}
	applied, effective := AppliedTo(s), effectiveArguments(s, prefix)
	for _, key := range carriedKeys {
		value, own := applied.Definition[key], applied.Own["x-"+key]
		if value != nil && bytes.Equal(own, effective["x-"+key]) && own != nil && !bytes.Equal(own, value) {
			keys = append(keys, key)
		}
	}
	return keys
}

// OverruledByExchange is OverruledByQueue for an exchange.
func (list Policies) OverruledByExchange(e *control.Exchange, prefix string) []string {
	declared, recorded := DeclaredExchange(&e.Spec, prefix)
	p := list.winner(exchangeKind, strings.TrimPrefix(e.Metadata.Name, prefix), false)
	alternate := p.Value.Definition.text(keyAlternate)
	own := e.Spec.AlternateExchange
	stated := recorded && declared.Arguments[keyAlternate] != nil
	if stated || alternate == "" || own == prefix+alternate || !declared.hasOwnAlternate(&e.Spec, prefix) {
		return nil
	}
	return []string{keyAlternate}
}

// ReturnsLength reports whether the end of a policy gives a queue back a maximum length that its recorded declare
// lacks, and at which it drops messages.
func ReturnsLength(was, now *control.QueueSpec) bool {
	before, decided := AppliedTo(was).Before, AppliedTo(now).Definition
	returns := func(key string) bool { return before["x-"+key] != nil && decided[key] == nil }
	refuses := now.Delivery.RejectPublish || now.Delivery.RejectPublishDLX
	return !refuses && (returns(keyMaxLength) || returns(keyMaxLengthBytes))
}
