package control

import (
	"fmt"
	"slices"
	"strings"
)

// MissingDefaults returns a sentence for each cause for which a queue does not get what its defaults ask for. It says
// nothing of a queue that has never taken defaults, unless that is a stream without limits.
func (s *State) MissingDefaults(name string) (list []string) {
	q := s.queues[name]
	if q == nil || q.Metadata.DeletionTimestamp != 0 || (q.taken().From == "" && !q.Spec.Stream) {
		return nil
	}
	if why := s.weakDefaultRoute(q); why != "" {
		list = append(list, why)
	}
	d := s.defaults.matching(name)
	switch {
	case d == nil:
	case q.Spec.Stream && q.Spec.History == HistoryLimits{} && d.Spec.boundsOnlyQueues():
		list = append(list, fmt.Sprintf("the stream has no limit, because the defaults %q have history only for queues; "+
			"give them spec.stream.history, and run `weida apply-defaults`", d.Metadata.Name))
	case q.taken().From != "" && (len(q.taken().LeftOut) > 0 || len(openDefaults(q, d)) > 0):
		list = append(list, s.leftOutNow(q, d)...)
	}
	return list
}

// boundsOnlyQueues reports whether the defaults limit the history of queues, and not that of streams.
func (s *QueueDefaultsSpec) boundsOnlyQueues() bool {
	return s.Queue.History != HistoryLimits{} && s.Stream.History == HistoryLimits{}
}

// weakDefaultRoute returns why the dead letters of a queue stay in it although its defaults name a target, or "".
func (s *State) weakDefaultRoute(q *Queue) string {
	target := s.queues[q.Spec.Delivery.DeadLetterQueue]
	if target == nil || !q.Status.Defaults.dependsOnDefaults() || tooWeak(target.Spec, q.Spec, s.ClusterVersion()) == "" {
		return ""
	}
	replicas := "its replicas"
	if !target.HasGroup() {
		replicas = fmt.Sprintf("the replicas of its pool %q", target.Spec.Pool)
	}
	return fmt.Sprintf("its dead-letter queue %q has fewer replicas, so it gets copies, and the dead messages stay here "+
		"too; raise %s to %d", target.Metadata.Name, replicas, q.Spec.Replicas)
}

// openDefaults returns the fields for which the defaults have a value, and the queue has none.
func openDefaults(q *Queue, d *QueueDefaults) (paths []string) {
	values, spec, stored := d.Spec.valuesFor(&q.Spec), unfilled(q.Spec), q.Spec.WithDefaults()
	closed := append(spec.pathsOfPolicies(), q.taken().Kept...)
	for _, one := range settings {
		set := one.setIn(&values)
		if len(set) > 0 && one.isOpen(&spec) && !one.in(closed) && !one.same(&stored, &values) {
			paths = append(paths, set[0])
		}
	}
	return paths
}

// leftOutNow describes the defaults that do not fit a queue, and those that it has left out and that fit by now.
func (s *State) leftOutNow(q *Queue, d *QueueDefaults) (list []string) {
	updated, would := s.refill(q)
	if would == nil {
		return nil
	}
	var causes []string
	fields := make(map[string][]string) // by cause
	add := func(field, why string) {
		if fields[why] == nil {
			causes = append(causes, why)
		}
		fields[why] = append(fields[why], field)
	}
	isTarget := d.Spec.Queue.Delivery.DeadLetterQueue == q.Metadata.Name // it is meant to keep its messages
	for _, l := range would.LeftOut {
		if !isTarget || (l.Field != pathDeadLetterQueue && l.Why != whyRouteIsLeftOut) {
			add(l.Field, l.Why)
		}
	}
	for _, one := range settings {
		wasLeftOut := slices.ContainsFunc(q.taken().LeftOut, func(l LeftOutDefault) bool {
			return slices.Contains(one.paths, l.Field)
		})
		if wasLeftOut && one.in(would.Fields) && !one.same(&q.Spec, &updated) {
			add(one.setIn(&updated)[0], "the cause has ended; run `weida apply-defaults`")
		}
	}
	for _, why := range causes {
		list = append(list, fmt.Sprintf("it lacks %s of the defaults %q: %s", strings.Join(fields[why], ", "),
			d.Metadata.Name, why))
	}
	return list
}

// DefaultsWarning returns which defaults a mutation would skip or take away without naming them, or "".
func (s *State) DefaultsWarning(m *Mutation) string {
	switch old := s.queues[m.Name]; {
	case m.QueueDefaults != nil && m.QueueDefaults.boundsOnlyQueues():
		return "streams do not take spec.queue.history; spec.stream.history limits them"
	case m.Queue == nil || (m.Defaults != nil && (m.Defaults.Restored != nil || old != nil)):
		return ""
	case old != nil:
		return s.declaredQueue(old).lostDefaults(new(s.declareOf(m).Spec))
	}
	d, why := s.defaults.matching(m.Name), s.whyNoDefaults(m.Name, m.Queue)
	if why == "" && m.Defaults == nil {
		why = "a manifest is exact; `weida apply-defaults` adds them"
	}
	if d == nil || why == "" {
		return ""
	}
	open := openDefaults(&Queue{Spec: *m.Queue}, d)
	if len(open) == 0 {
		return ""
	}
	return fmt.Sprintf("it does not take %s of the defaults %q: %s", strings.Join(open, ", "), d.Metadata.Name, why)
}

// lostDefaults names the values that a queue has from defaults and that an exact spec lacks, or returns "".
func (q *Queue) lostDefaults(spec *QueueSpec) string {
	var lost []string
	after := spec.WithDefaults()
	for _, one := range settings {
		if one.in(q.taken().Fields) && !one.same(&q.Spec, &after) && one.isOpen(new(unfilled(*spec))) {
			lost = append(lost, one.setIn(&q.Spec)...)
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return fmt.Sprintf("it loses %s, which came from the defaults %q, because the new spec is exact",
		strings.Join(lost, ", "), q.taken().From)
}

// KeepsDefaultRoute reports whether a queue has its dead-letter route from defaults, and a spec has the same route.
func (s *State) KeepsDefaultRoute(name string, spec *QueueSpec) bool {
	q := s.queues[name]
	return q != nil && slices.ContainsFunc(settings, func(one setting) bool {
		return one.isRoute() && one.in(q.taken().Fields) && one.same(&q.Spec, spec)
	})
}
