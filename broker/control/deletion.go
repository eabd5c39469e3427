package control

import "fmt"

// removal carries out the next step of deleting a queue. Each step is either recorded in the registry or safe to
// repeat, so the deletion resumes after a crash.
func (r *NodeReconciler) removal(t *task, q Queue, row *Replica) outcome {
	st := q.Status
	if !st.Destroying {
		return r.drain(t, q, row)
	}
	uid := q.Metadata.UID
	done, err := r.rt.Destroy(uid, *row)
	switch {
	case err != nil:
		out := outcome{wait: r.failedWith(t, err)}
		if row.Owner || len(st.Placement) == 1 {
			// The first condition says how draining ended; it stays.
			head := cloneList(st.Conditions[:min(len(st.Conditions), 1)])
			out.status = st.with(Deleting, append(head, condition(err))...)
		}
		return out
	case !done:
		return outcome{wait: r.o.Poll}
	}
	t.succeeded()
	if len(st.Placement) == 1 {
		return outcome{command: &Command{Remove: &Remove{KindQueue, uid, row.Replica}}}
	}
	return outcome{command: &Command{Gone: &Gone{KindQueue, uid, row.Replica}}}
}

// drain lets consumers empty the queue until the deadline, ends their streams, and then reports Destroying. A node that
// does not serve the queue only stops admission.
func (r *NodeReconciler) drain(t *task, q Queue, row *Replica) outcome {
	st := q.Status
	left := r.drainLeft(&q)
	reason := "DrainDeadline"
	switch {
	case st.ObservedGeneration == 0:
		reason = "NeverOpened" // it was never open, so it is empty
	case left > 0:
		out, over := r.checkDrained(t, q, row)
		if !over {
			if out.wait > 0 {
				out.wait = min(out.wait, left)
			}
			return out
		}
		reason = "Drained"
	case !row.Owner:
		if out, serves := r.openForDrain(t, q, row); !serves {
			return out // the queue's leader ends the drain, or the control leader if there is none
		}
	}
	done, d, err := r.rt.Disconnect(q)
	switch {
	case err != nil:
		return outcome{status: st.with(Deleting, drainCondition(&st), condition(err)), wait: r.failedWith(t, err)}
	case !done:
		return outcome{wait: r.o.Poll}
	}
	t.succeeded()
	to := st.with(Deleting, Condition{CondRemoval, reason, fmt.Sprintf(
		"draining is over: %d settled, %d unsettled, %d requeued; %d messages go with the queue",
		d.Settled, d.Unsettled, d.Requeued, d.Left)})
	to.Destroying = true
	return outcome{status: to}
}

// checkDrained returns true once consumers have emptied the queue.
func (r *NodeReconciler) checkDrained(t *task, q Queue, row *Replica) (outcome, bool) {
	st := q.Status
	if out, serves := r.openForDrain(t, q, row); !serves {
		return out, false
	}
	d, err := r.rt.Drained(q)
	if err != nil {
		return outcome{status: st.with(Deleting, drainCondition(&st), condition(err)), wait: r.failedWith(t, err)}, false
	}
	t.succeeded()
	if d.Left == 0 {
		return outcome{}, true
	}
	how := drainCondition(&st)
	if d.Paused {
		how = drainPaused
		r.drains.restart(q.Metadata.UID) // the control group may be unable to store the condition
	} else if how == drainPaused {
		how = drainResumed
	}
	return outcome{status: st.with(Deleting, how), wait: r.o.Poll}, false
}

// openForDrain opens a queue with admission stopped, and reports whether this node serves it.
func (r *NodeReconciler) openForDrain(t *task, q Queue, row *Replica) (out outcome, serves bool) {
	for _, call := range []func(Queue) (bool, error){r.rt.StopAdmission, r.rt.Ensure} {
		done, err := call(q)
		if err != nil {
			out.wait = r.failedWith(t, err)
			if row.Owner || row.Lead {
				out.status = q.Status.with(Deleting, drainCondition(&q.Status), condition(err))
			}
			return out, false
		}
		if !done {
			return outcome{wait: r.o.Poll}, false // an earlier error stays in the status until the outcome is known
		}
	}
	if row.Owner {
		return outcome{}, true
	}
	g, err := r.rt.Group(q)
	if err != nil {
		return outcome{wait: r.failedWith(t, err)}, false
	}
	return outcome{}, g.Serves
}
