package backup

import (
	"encoding/json"
	"regexp"
	"slices"
	"time"

	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/archive"
)

// An auto-delete queue ends after its last consumer. A restored one has had no consumer, and its subscriber may never
// return. Without the rules in this file it would stay bound, and collect messages for nobody.

// subscriberWait is how long a restored auto-delete queue waits for a consumer.
const subscriberWait = control.Duration(24 * time.Hour)

// serverName matches a name that the AMQP listener has made up. It follows a virtual host, or a client's own prefix.
var serverName = regexp.MustCompile(`(^|/)amq\.gen-|amq\.gen-[A-Z2-7]{26}$`)

// skipServerNamed removes from b the auto-delete queues that the server has named, and their bindings. A subscriber
// that returns asks for a new name. It keeps a queue that --queue names, and one that another resource needs.
func (r *restoreRun) skipServerNamed(b *archive.Backup) {
	needed, skipped := make(map[string]bool), make(map[string]bool)
	for _, name := range r.Selection.Only {
		needed[name] = true
	}
	for _, q := range b.Queues {
		needed[policyOf(q.Spec).DeadLetterQueue] = true
	}
	for _, other := range b.Resources {
		if control.Kind(other.Kind) == control.KindConnector {
			needed[connectorQueue(other.Spec)] = true
		}
	}
	b.Queues = slices.DeleteFunc(b.Queues, func(q *archive.Queue) bool {
		if needed[q.Name] || !serverName.MatchString(q.Name) || !specOf[control.QueueSpec](q.Spec).Lifetime.AutoDelete {
			return false
		}
		skipped[q.Name] = true
		r.skipped = append(r.skipped, Line{Kind: control.KindQueue, Name: q.Name, Result: "skipped", Notes: []string{
			"the server named this auto-delete queue for a subscriber, which gets another name when it returns; its " +
				"bindings and " + wording.Amount(q.Messages, "message") + " are left out; --queue restores it",
		}})
		return true
	})
	for i := range b.Resources {
		b.Resources[i].Bindings = slices.DeleteFunc(b.Resources[i].Bindings, func(one archive.Binding) bool {
			kind, name := apply.TargetOf(control.Binding(one))
			return kind == control.KindQueue && skipped[name]
		})
	}
}

// skipHashBindings removes from b the bindings from hashing exchanges to auto-delete queues. Such a queue would take
// the keys of the running workers. A worker that returns binds its queue again.
func (r *restoreRun) skipHashBindings(b *archive.Backup) {
	autoDelete := make(map[string]bool)
	for _, q := range b.Queues {
		autoDelete[q.Name] = specOf[control.QueueSpec](q.Spec).Lifetime.AutoDelete
	}
	for i := range b.Resources {
		e := &b.Resources[i]
		if control.Kind(e.Kind) != control.KindExchange || !routing.Type(specOf[control.ExchangeSpec](e.Spec).Type).Hashes() {
			continue
		}
		all := len(e.Bindings)
		e.Bindings = slices.DeleteFunc(e.Bindings, func(one archive.Binding) bool { return autoDelete[one.Queue] })
		if n := uint64(all - len(e.Bindings)); n > 0 {
			r.skipped = append(r.skipped, Line{Kind: control.KindExchange, Name: e.Name, Result: "skipped", Notes: []string{
				"only " + wording.Amount(n, "binding") + " to auto-delete queues, which would take keys without a consumer",
			}})
		}
	}
}

// specOf decodes a spec. It returns the zero value for one that cannot be read. The plan reports that.
func specOf[Spec any](text json.RawMessage) (spec Spec) {
	if json.Unmarshal(text, &spec) != nil {
		return *new(Spec)
	}
	return spec
}

// limitSubscriberWait makes an auto-delete queue expire unless a consumer comes. It keeps a queue's own expiry, because
// an AMQP declare that states another is refused.
func limitSubscriberWait(s *restoreStep, l *control.Lifetime) (changed bool) {
	if !l.AutoDelete {
		return false
	}
	if changed = l.Expires == 0; changed {
		l.Expires = subscriberWait
	}
	s.note("it is an auto-delete queue, and is deleted with its messages unless a consumer comes within %v "+
		"(spec.lifetime.expires)", time.Duration(l.Expires))
	return changed
}
