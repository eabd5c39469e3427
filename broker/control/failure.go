package control

import (
	"cmp"
	"slices"
)

// Failure is an error that has lasted on a node for longer than Options.Patience. Most such errors are not in the
// control log, because only one node writes the status of a resource.
type Failure struct {
	UID     uint64 // of the queue or connector; 0 for the control group
	Reason  string
	Message string
}

// failure is the current error of a task.
type failure struct {
	err   error // nil if there is none
	since int64
	fresh bool // the latest attempt returned it
}

// failedWith records an error of the runtime and returns the wait before the next attempt.
func (r *loop) failedWith(t *task, err error) int64 {
	if t.failure.err == nil {
		t.failure.since = r.now
	}
	t.failure.err, t.failure.fresh = err, true
	return r.failed(t)
}

// succeeded ends a series of failures.
func (t *task) succeeded() { t.fails, t.failure = 0, failure{} }

func (r *loop) failures(now int64) (list []Failure) {
	for uid, t := range r.tasks {
		if t.failure.err == nil || now-t.failure.since < r.o.Patience {
			continue
		}
		if uid == keyCluster {
			uid = 0
		}
		c := condition(t.failure.err)
		list = append(list, Failure{UID: uid, Reason: c.Reason, Message: c.Message})
	}
	return list
}

// Failures returns the lasting errors of this node at the time now, in order of uid.
func (r *Reconciler) Failures(now int64) []Failure {
	list := r.node.failures(now)
	if r.leader != nil {
		list = append(list, r.leader.failures(now)...)
	}
	slices.SortFunc(list, func(a, b Failure) int { return cmp.Compare(a.UID, b.UID) })
	return list
}
