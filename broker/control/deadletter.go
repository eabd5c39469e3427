package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control/feature"
)

const fieldDeadLetterQueue = "spec.delivery.deadLetterQueue"

// deadLetterIndex maps a name to the names of the queues that have it as their dead-letter queue. No queue of that
// name need exist.
type deadLetterIndex map[string]map[string]struct{}

func (x *deadLetterIndex) add(q *Queue) {
	target := q.Spec.Delivery.DeadLetterQueue
	if target == "" {
		return
	}
	if *x == nil {
		*x = make(deadLetterIndex)
	}
	sources := (*x)[target]
	insert(&sources, q.Metadata.Name, struct{}{})
	(*x)[target] = sources
}

func (x *deadLetterIndex) remove(q *Queue) {
	target := q.Spec.Delivery.DeadLetterQueue
	delete((*x)[target], q.Metadata.Name)
	if len((*x)[target]) == 0 {
		delete(*x, target)
	}
}

// DeadLetterSources returns the names of the queues whose dead-letter queue has that name, in order.
func (s *State) DeadLetterSources(name string) []string {
	return slices.Sorted(maps.Keys(s.deadLetters[name]))
}

// WeakerThan returns why a queue with this spec gives weaker evidence than one with the other spec, or "".
func (s QueueSpec) WeakerThan(other QueueSpec) string {
	s, other = s.WithDefaults(), other.WithDefaults()
	switch {
	case s.Replicas < other.Replicas:
		return fmt.Sprintf("replicas is %d, below %d", s.Replicas, other.Replicas)
	case s.Durability == Written && other.Durability == Flushed:
		return fmt.Sprintf("durability is %s, not %s", Written, Flushed)
	}
	return ""
}

// tooWeak returns why a queue with the spec target cannot be the dead-letter queue of one with the spec source, or "".
// From feature.RoutedDeadLetters on, a move waits for the flush of a written queue, and an exclusive queue gets copies
// that do not replace their originals.
func tooWeak(target, source QueueSpec, clusterVersion uint32) string {
	if clusterVersion >= feature.RoutedDeadLetters {
		if target.IsExclusive() {
			return ""
		}
		target.Durability = Flushed
	}
	return target.WeakerThan(source)
}

// admitDeadLetters refuses a queue's spec that leaves a dead-letter queue too weak for a queue that names it. Below
// feature.RoutedDeadLetters it also refuses a cycle in which messages would move for ever.
// sources are the queues whose dead-letter queue has that name.
//
// The queues of a cycle must give the same evidence, so none of them could be changed first. One that stays in its
// cycle may therefore differ from its neighbours there. Dead letters wait until they are alike again.
//
// The state machine applies this rule, so two concurrent changes cannot evade it. Bindings change too often for such a
// rule, so the mover checks each target before each move.
func (t queueTable) admitDeadLetters(name string, spec *QueueSpec, sources []string, clusterVersion uint32) *Error {
	refuse := func(field, format string, args ...any) *Error {
		return invalid(KindQueue, name, field, field+" "+format, args...)
	}
	target := t[spec.Delivery.DeadLetterQueue]
	if spec.Delivery.DeadLetterQueue == name {
		if clusterVersion < feature.RoutedDeadLetters {
			return refuse(fieldDeadLetterQueue, "%q is the queue itself, which needs cluster version %d", name,
				feature.RoutedDeadLetters)
		}
		target = nil
	}
	cycle := t.deadLetterPath(target, name)
	if why := t.cycleFlaw(spec, cycle, clusterVersion); why != "" {
		return refuse(fieldDeadLetterQueue, "%q closes a cycle, in which messages would move for ever: %s; %s",
			cycle[0], formatCycle(name, cycle), why)
	}
	if old := t[name]; old == nil || old.Spec.Delivery.DeadLetterQueue != spec.Delivery.DeadLetterQueue {
		cycle = nil // it joins the cycle
	}
	if target != nil && cycle == nil {
		if why := tooWeak(target.Spec, *spec, clusterVersion); why != "" && target.Metadata.DeletionTimestamp == 0 {
			return refuse(fieldDeadLetterQueue, "%q gives weaker evidence than this queue: its %s; change that queue first",
				target.Metadata.Name, why)
		}
	}
	for _, source := range sources {
		q := t[source]
		why := tooWeak(*spec, q.Spec, clusterVersion)
		if why == "" || source == name || q.Metadata.DeletionTimestamp != 0 || slices.Contains(cycle, source) {
			continue
		}
		field := "spec.durability"
		if max(spec.Replicas, 1) < q.Spec.Replicas {
			field = "spec.replicas"
		}
		return refuse(field, "is too weak for the dead-letter queue of %q: %s; match that queue, or change it first",
			source, why)
	}
	return nil
}

// cycleFlaw returns what a cycle of a queue with a spec and the other queues lacks, or "". others may be empty.
func (t queueTable) cycleFlaw(spec *QueueSpec, others []string, clusterVersion uint32) string {
	withoutTTL := func(name string) bool { return t[name].Spec.Delivery.TTL == 0 }
	switch {
	case len(others) == 0 || clusterVersion >= feature.RoutedDeadLetters:
	case spec.Delivery.TTL != 0 && !slices.ContainsFunc(others, withoutTTL):
		return "one of its queues must have no ttl"
	case clusterVersion < MaintenanceVersion:
		return fmt.Sprintf("a cycle with a queue that has no ttl needs cluster version %d", MaintenanceVersion)
	}
	return ""
}

// deadLetterPath returns the queues through which dead messages get from a queue to the name, or nil if they do not.
// from may be nil.
func (t queueTable) deadLetterPath(from *Queue, name string) (path []string) {
	// A path that is longer than the table has entered another cycle.
	for q := from; q != nil && len(path) < len(t); q = t[q.Spec.Delivery.DeadLetterQueue] {
		path = append(path, q.Metadata.Name)
		if q.Spec.Delivery.DeadLetterQueue == name {
			return path
		}
	}
	return nil
}

// formatCycle shows a cycle that starts and ends at name. It shortens a long one.
func formatCycle(name string, path []string) string {
	const shown = 8
	words := []string{fmt.Sprintf("%.64q", name)}
	for _, n := range path[:min(len(path), shown)] {
		words = append(words, fmt.Sprintf("%.64q", n))
	}
	if len(path) > shown {
		words = append(words, fmt.Sprintf("%d more", len(path)-shown))
	}
	return strings.Join(append(words, words[0]), " -> ")
}

// onRefusedCycle returns the name of a queue on a cycle that admitDeadLetters refuses, or "". It visits each queue at
// most twice.
func (t queueTable) onRefusedCycle(targets deadLetterIndex, clusterVersion uint32) string {
	walkOf := make(map[string]int)
	for walk, start := range slices.Sorted(maps.Keys(targets)) {
		for q := t[start]; q != nil; q = t[q.Spec.Delivery.DeadLetterQueue] {
			if seen, ok := walkOf[q.Metadata.Name]; ok {
				if seen == walk && t.cycleFlaw(&q.Spec, t.deadLetterPath(q, q.Metadata.Name), clusterVersion) != "" {
					return q.Metadata.Name
				}
				break
			}
			walkOf[q.Metadata.Name] = walk
		}
	}
	return ""
}
