package control

import (
	"fmt"
	"slices"

	"weida/internal/lists"
)

// advanceStep drives the group that this node leads through the current step of a placement change. over is false if
// only the status report is left to do.
func (r *NodeReconciler) advanceStep(
	t *task, q *Queue, row *Replica, g *Group, s *State,
) (out outcome, over bool, err error) {
	poll := outcome{wait: r.o.Poll}
	st := &q.Status
	want := Members(st.Step, st.Placement)
	rest, stuck := s.nodes.withoutUnpromotable(st.Step, st.Placement, g.Members, s.version)
	cancel := s.planner(anywhere).cancelledRepair(q, g.Members)
	switch {
	case g.Changing:
		return r.changing(t, q, poll), true, nil
	case cancel != nil:
		return outcome{command: cancel}, true, nil
	case stuck:
		return outcome{command: &Command{Stuck: &Stuck{KindQueue, q.Metadata.UID, st.Epoch}}}, true, nil
	case rest != nil:
		return r.changing(t, q, poll), true, r.rt.Reconfigure(*q, rest)
	case !upToDate(st.Step, st.Placement, g.Members, s.version):
		return r.changing(t, q, poll), true, nil
	case configured(g.Members, want) && st.Step == Steady:
		return outcome{}, false, nil
	case configured(g.Members, want) && (st.Step == Switching || s.nodes.readyToSwitch(st.Placement, g.Members)):
		return outcome{command: &Command{Reached: &Reached{KindQueue, q.Metadata.UID, st.Epoch}}}, true, nil
	case configured(g.Members, want), st.Step == Switching && !s.nodes.readyToSwitch(st.Placement, g.Members):
		return r.changing(t, q, poll), true, nil
	}
	if to := transferee(want, g.Members, row.Replica); to != nil {
		return poll, true, r.rt.Transfer(*q, *to)
	}
	return r.changing(t, q, poll), true, r.rt.Reconfigure(*q, want)
}

// upToDate reports whether this copy of the registry may change the group's configuration. A stale copy must not undo
// the work of a newer one. Every replica that joins a group has a new id, so the configuration exposes a stale copy: it
// has a member that the copy cannot know, or lacks one that the copy expects. The remaining differences concern only
// learners, and are harmless.
//
// Two more rules keep a stale copy from restoring old members. Voters change only in Switching, and only if all new
// voters are members already. A switch whose learner is lost is cancelled by removing that learner first, so no node
// can complete it.
func upToDate(step Step, rows []Replica, have []Member, version uint64) bool {
	if step != Switching {
		return sameVoters(rows, have, version)
	}
	for _, m := range have {
		if m.Replica >= (version+1)*ReplicasPerEntry {
			return false
		}
	}
	for _, w := range Members(step, rows) {
		if memberOf(have, w.Replica) == nil {
			return false
		}
	}
	return true
}

// sameVoters reports whether a configuration has exactly the voters that the placement has before switching, and no
// member newer than this version of the registry.
func sameVoters(rows []Replica, have []Member, version uint64) bool {
	voters := 0
	for _, m := range have {
		if m.Replica >= (version+1)*ReplicasPerEntry {
			return false
		}
		if !m.Learner {
			voters++
		}
	}
	for _, p := range rows {
		if p.Learner {
			continue
		}
		if m := memberOf(have, p.Replica); m == nil || m.Learner {
			return false
		}
		voters--
	}
	return voters == 0
}

// changing adds the Changing condition once a placement change has lasted for Options.Patience. It does so at once if
// the status still says that the queue cannot be placed.
func (r *NodeReconciler) changing(t *task, q *Queue, out outcome) outcome {
	if q.Status.Step == Steady {
		return out
	}
	if long, _ := r.overdue(t); long || slices.ContainsFunc(q.Status.Conditions, unplaceable) {
		out.status = q.Status.with(q.Status.Phase, Condition{CondPlacement, "Changing", fmt.Sprintf(
			"its replicas are being changed (%s%s); it serves meanwhile", q.Status.Step, lostOnes(q.Status.Placement))})
	}
	return out
}

// unplaceable reports whether a condition says that the nodes cannot meet a queue's spec.
func unplaceable(c Condition) bool {
	return c.Reason == "NotEnoughNodes" || c.Reason == "NoSuchNode" || c.Reason == "NodeNotReady"
}

// lostOnes says which replicas are lost and why, "" if none are.
func lostOnes(rows []Replica) (text string) {
	for i := range rows {
		if r := &rows[i]; r.Lost != "" {
			text += fmt.Sprintf(", in place of replica %d, which is lost: %s", r.Replica, r.Lost)
		}
	}
	return clip(text, messageMax/2)
}

// configured reports whether a configuration has exactly the wanted members and roles.
func configured(have []Member, want []Replica) bool {
	if len(have) != len(want) {
		return false
	}
	for _, w := range want {
		if !slices.ContainsFunc(have, func(m Member) bool { return m.Replica == w.Replica && m.Learner == w.Learner }) {
			return false
		}
	}
	return true
}

func memberOf(list []Member, replica uint64) *Member {
	return lists.Find(list, func(m *Member) bool { return m.Replica == replica })
}

// transferee returns the voter that should lead after this one leaves, or nil if this one stays or there is no
// candidate. It picks one with a degraded disk only if there is no other.
func transferee(want []Replica, have []Member, self uint64) *Replica {
	var to *Replica
	degraded := false
	for i := range want {
		w := &want[i]
		if w.Replica == self && !w.Learner {
			return nil
		}
		m := memberOf(have, w.Replica)
		if m == nil || w.Learner || m.Learner || !m.CaughtUp {
			continue
		}
		if to == nil || degraded && !m.Ails || w.Lead && m.Ails == degraded {
			to, degraded = w, m.Ails
		}
	}
	return to
}
