package control

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/control/extension"
	"weida/broker/wire/routing"
)

// The registry decides on the counts of a quota, so they are exact. Package quota decides on its bytes.

// OverQuota refuses a queue, an exchange or a binding for which a quota has no room.
const OverQuota Reason = "over_quota"

// QuotaCounts returns the queues, exchanges and bindings that count against a quota. It reads all queues and exchanges
// only if the registry has no quota with that match.
func (s *State) QuotaCounts(spec QuotaSpec) QuotaAmounts { return s.usage.of(spec) }

// countsWithout is QuotaCounts without the exclusive queues of some nodes.
func (s *State) countsWithout(absent []string, spec QuotaSpec) QuotaAmounts {
	used := s.usage.of(spec)
	for node, queues := range s.index.exclusive.members {
		if slices.Contains(absent, node) {
			for uid := range queues {
				s.usage.shares[uid].count(&used, spec, -1)
			}
		}
	}
	return used
}

// isDiscarded reports whether a queue is being deleted and drains no more. Its place in a quota is free at once.
func (q *Queue) isDiscarded() bool {
	m := &q.Metadata
	return m.DeletionTimestamp != 0 && (m.DrainUntil == m.DeletionTimestamp || q.Status.Destroying)
}

// countsExchange leaves out the standard exchanges of the quota's virtual host, such as amq.topic. Applications take
// them for granted, and a node creates them at their first use.
func (s QuotaSpec) countsExchange(name string) bool {
	_, standard := routing.StandardExchanges[strings.TrimPrefix(name, strings.TrimSuffix(s.Match, "*"))]
	return s.Covers(name) && !standard
}

// admitToQuotas refuses a mutation that would create a queue or an exchange beyond a quota.
func (s *State) admitToQuotas(m *Mutation) *Error {
	isNewQueue := m.Queue != nil && s.queues[m.Name] == nil
	isNewExchange := m.Exchange != nil && s.exchanges.byName[m.Name] == nil
	if len(s.quotas) == 0 || m.IgnoreQuotas || !(isNewQueue || isNewExchange) {
		return nil
	}
	for _, q := range s.Quotas() {
		switch limit := q.Spec.Limits(); {
		case isNewQueue && limit.Queues != 0 && q.Spec.Covers(m.Name):
			if used := s.countsWithout(m.AbsentNodes, q.Spec).Queues; used >= limit.Queues {
				return q.refuse(m.Kind, m.Name, "queues", used, limit.Queues)
			}
		case isNewExchange && limit.Exchanges != 0 && q.Spec.countsExchange(m.Name):
			if used := s.QuotaCounts(q.Spec).Exchanges; used >= limit.Exchanges {
				return q.refuse(m.Kind, m.Name, "exchanges", used, limit.Exchanges)
			}
		}
	}
	return nil
}

// admitBindingsToQuotas refuses a Bind whose new bindings would exceed a quota of their targets.
func (s *State) admitBindingsToQuotas(c *Bind) *Error {
	source := s.exchanges.byName[c.Exchange]
	if len(s.quotas) == 0 || c.Remove || c.IgnoreQuotas || source == nil {
		return nil
	}
	type identity struct {
		target routing.End
		id     string
	}
	fresh := make(map[identity]bool)
	for i := range c.Bindings {
		b := &c.Bindings[i]
		target, err := s.exchanges.bindable(b.target(), s.queues)
		if err != nil {
			return nil // the command is refused for that reason
		}
		if _, exists := s.exchanges.routes.Find(source.Metadata.UID, target, b.ID()); !exists {
			fresh[identity{target, b.ID()}] = true
		}
	}
	for _, q := range s.Quotas() {
		var added uint64
		for b := range fresh {
			if q.Spec.Bindings != 0 && q.Spec.Covers(b.target.Name) {
				added++
			}
		}
		if added == 0 {
			continue
		}
		if used := s.countsWithout(c.AbsentNodes, q.Spec).Bindings; used+added > q.Spec.Bindings {
			return q.refuse(KindExchange, c.Exchange, "bindings", used, q.Spec.Bindings)
		}
	}
	return nil
}

func (q *Quota) refuse(kind Kind, name, what string, used, limit uint64) *Error {
	return &Error{Reason: OverQuota, Kind: kind, Name: name, Message: fmt.Sprintf("the quota %.80q has no room for more "+
		"%s: %d of %d are in use; delete some, or ask an admin to raise it", q.Metadata.Name, what, used, limit)}
}

// ignoreQuotasField is the field of a Mutation or a Bind that lets it pass the quotas.
func ignoreQuotasField(tag extension.Tag, ignore *bool) extensionField {
	write := func(add func([]byte)) {
		if *ignore {
			add([]byte{1})
		}
	}
	read := func(d *decoder) {
		*ignore = d.Bool()
		if !*ignore {
			d.Fail("the value is the default")
		}
	}
	return extensionField{tag, "the exemption from quotas", once, write, read}
}

// absentNodesField is the field of a Mutation or a Bind that leaves the exclusive queues of some nodes uncounted.
func absentNodesField(tag extension.Tag, nodes *[]string) extensionField {
	write := func(add func([]byte)) {
		for _, name := range *nodes {
			add(appendText(nil, name))
		}
	}
	return extensionField{tag, "an absent node", repeated, write, func(d *decoder) { *nodes = append(*nodes, d.text()) }}
}
