package control

import (
	"cmp"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// whyNoDefaults returns why a queue takes no defaults at all, or "". A queue that only expires takes them, because
// applications declare their work queues so.
func (s *State) whyNoDefaults(name string, spec *QueueSpec) string {
	switch {
	case spec.Stream && s.ClusterVersion() < feature.StreamDefaults:
		return "a stream takes no defaults"
	case spec.Delays:
		return "the queue of a delayed exchange takes no defaults"
	case spec.IsPool:
		return "a pool takes no defaults"
	case spec.IsExclusive():
		return "an exclusive queue takes no defaults"
	case spec.Lifetime.AutoDelete:
		return "an auto-delete queue takes no defaults"
	case strings.HasPrefix(name, routing.ReplyQueuePrefix):
		return "a reply queue takes no defaults"
	case strings.Contains(name, "amq.gen-"):
		return "a queue that the server has named takes no defaults"
	}
	return ""
}

// UntakenDefaults returns, in LeftOut, why a queue lacks values of the defaults that match it now. It omits what the
// queue's Status.Defaults explains, and returns nil if nothing remains.
func (s *State) UntakenDefaults(name string) *TakenDefaults {
	q, d := s.queues[name], s.defaults.matching(name)
	if q == nil || d == nil {
		return nil
	}
	untaken, values := TakenDefaults{From: d.Metadata.Name}, d.Spec.valuesFor(&q.Spec)
	whyNone := s.whyNoDefaults(name, &q.Spec)
	if q.Spec.Stream && !d.Spec.hasStreamValues() {
		values, whyNone = d.Spec.Queue.Spec(), "a stream takes only the values in spec.stream"
	}
	updated, refilled := s.refill(q)
	would := cmp.Or(refilled, new(TakenDefaults))
	for _, one := range settings {
		paths := one.setIn(&values)
		if len(paths) == 0 || one.same(&q.Spec, &values) {
			continue
		}
		why := whyNone
		switch i := slices.IndexFunc(would.LeftOut, func(l LeftOutDefault) bool { return l.Field == paths[0] }); {
		case why != "":
		case i >= 0 && slices.Contains(q.taken().LeftOut, would.LeftOut[i]):
			continue
		case i >= 0:
			why = would.LeftOut[i].Why
		case !one.in(would.Fields):
			why = "the queue has its own value"
		case one.same(&q.Spec, &updated):
			continue
		default:
			why = "an older queue, or one from a manifest or a backup, takes it only by `weida apply-defaults`"
		}
		untaken.LeftOut = append(untaken.LeftOut, LeftOutDefault{paths[0], why})
	}
	return untaken.clone()
}
