package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/lists"
)

// RecoverRequest asks to continue a queue that has lost its majority.
type RecoverRequest struct {
	Group string `json:"group"` // queue/NAME or pool/NAME
	// Plan is the RecoverResponse.Plan of a dry run. It confirms the loss, and is required except in a dry run.
	Plan string `json:"plan,omitempty"`
}

// RecoverResponse says what the replicas of a queue hold, and which of them continues it.
type RecoverResponse struct {
	Group    string           `json:"group"`
	Plan     string           `json:"plan"` // changes with the placement and with the log that is kept
	Replicas []RecoverReplica `json:"replicas"`
	Keep     string           `json:"keep"`  // the node that continues the queue
	Empty    bool             `json:"empty"` // no replica has survived
	Loss     string           `json:"loss"`  // what may be lost
	DryRun   bool             `json:"dryRun"`
}

// RecoverReplica is one replica of a queue that is to be recovered.
type RecoverReplica struct {
	Node  string `json:"node"`
	Term  uint64 `json:"term"`  // of its last entry
	Index uint64 `json:"index"` // of its last entry
	// Messages and NextOffset are as of the last entry that it knows to be committed.
	Messages   uint64 `json:"messages"`
	NextOffset uint64 `json:"nextOffset"`
	Why        string `json:"why"` // why it is not a survivor, or ""
}

// candidate is a replica that a recovery may keep.
type candidate struct {
	RecoverReplica
	row        *control.Replica
	halted     bool // it is open, but takes no part in its group
	recovering bool // it votes only after it has heard from a leader or from every voter
	conflicts  bool // its log contradicts another survivor's, so they do not vote for each other
	damage     int  // found in its files and not repaired
}

// compareLogs orders replicas by Raft's rule.
func compareLogs(x, y candidate) int {
	return cmp.Or(cmp.Compare(x.Term, y.Term), cmp.Compare(x.Index, y.Index))
}

// chooseSurvivor returns the replica with the newest log, and of equal ones the least damaged. The log of a halted
// replica may not open again, so no sound replica is given up for it.
func chooseSurvivor(survivors []candidate) (candidate, error) {
	order := func(x, y candidate) int { return cmp.Or(compareLogs(x, y), cmp.Compare(y.damage, x.damage)) }
	best := slices.MaxFunc(survivors, order)
	sound := slices.DeleteFunc(slices.Clone(survivors), func(r candidate) bool { return r.halted })
	if len(sound) == 0 {
		return best, nil
	}
	if next := slices.MaxFunc(sound, order); compareLogs(next, best) == 0 {
		return next, nil
	}
	return best, unsafe("%s has the newest log, but its replica has halted and may not open again; restart "+
		"that node and try again, or stop it to give its replica up", best.Node)
}

// LossOfAll is what the recovery of a queue loses if no replica has survived.
const LossOfAll = "all messages; the queue starts empty"

// LossOfAllIn is LossOfAll for the record of a queue or a pool.
func LossOfAllIn(q *control.Queue) string {
	if q.Spec.IsPool {
		return "all messages; each of its queues starts empty"
	}
	return LossOfAll
}

// LossAfter says what the recovery of a queue from one replica may lose. discarded counts the messages of that replica
// whose bodies it lacks.
func LossAfter(q *control.Queue, nextOffset, discarded uint64) string {
	text := fmt.Sprintf("any messages from offset %d on, and the latest settles", nextOffset)
	if q.Spec.IsPool {
		text = "the latest messages and settles of each of its queues"
	}
	if discarded > 0 {
		text += fmt.Sprintf("; %d earlier messages whose bodies are settled elsewhere or damaged", discarded)
	}
	return text
}

// recoverOffline says how to recover without a running control group.
const recoverOffline = "stop the survivors and run `weida quorum recover --config FILE` on them"

// recovery says how to continue a group whose majority is lost for good. It names only a command that recoverable
// accepts.
func (c *Cluster) recovery(v *view) string {
	switch {
	case v.queue == nil || c.controlLost():
		return recoverOffline
	case v.queue.Status.ObservedGeneration == 0:
		return "wait: the " + v.queue.Noun() + " was never ready, and is placed again by itself"
	}
	return "run `weida quorum recover " + shellWord(v.name) + "`"
}

// controlLost reports whether too few voters of the control group answer to commit a change.
func (c *Cluster) controlLost() bool {
	voters, answering := 0, 0
	for i := range c.Registry.Nodes {
		if n := &c.Registry.Nodes[i]; n.Status.Voter {
			voters++
			if f := c.factsOf(n.Number()); f == nil || f.Why == "" { // a node that was not asked may answer
				answering++
			}
		}
	}
	return voters > 0 && answering <= voters/2
}

// controlLeaderless reports whether no node says that it leads the control group.
func (c *Cluster) controlLeaderless() bool {
	return !slices.ContainsFunc(c.Facts, func(f Facts) bool {
		return slices.ContainsFunc(f.Groups, func(g Group) bool {
			return g.Queue == "" && g.leads()
		})
	})
}

// recoverable returns the queue of a group, or why it cannot be recovered whatever its replicas hold.
func (c *Cluster) recoverable(group string) (*control.Queue, error) {
	i := slices.IndexFunc(c.Registry.Queues, func(q control.Queue) bool { return QueueGroup(q.Metadata.Name) == group })
	switch {
	case group == ControlName:
		return nil, unsafe("a running node cannot recover the control group; %s", recoverOffline)
	case i < 0:
		return nil, refuse(wire.NoSuchResource, "Group %q", Clip(group))
	case !c.Registry.Queues[i].HasGroup():
		return nil, inPool(&c.Registry.Queues[i])
	case c.controlLeaderless():
		return nil, unsafe("the control group has no leader; if its majority is lost too, %s", recoverOffline)
	case c.Registry.Queues[i].Metadata.DeletionTimestamp != 0:
		return nil, unsafe("the %s is being deleted, which needs no majority", c.Registry.Queues[i].Noun())
	case c.Registry.Queues[i].Status.ObservedGeneration == 0:
		return nil, unsafe("the %s was never ready, so it holds no messages and is placed again by itself",
			c.Registry.Queues[i].Noun())
	}
	return &c.Registry.Queues[i], nil
}

// PlanRecovery chooses the replica that continues a queue.
func PlanRecovery(c *Cluster, group string) (a RecoverResponse, command control.Recover, err error) {
	q, err := c.recoverable(group)
	if err != nil {
		return a, command, err
	}
	a = RecoverResponse{Group: group, Replicas: []RecoverReplica{}, Loss: LossOfAllIn(q), Empty: true}
	var survivors []candidate
	var names []string
	for i := range q.Status.Placement {
		r, err := c.surveyReplica(q, &q.Status.Placement[i])
		if err != nil {
			return a, command, err
		}
		if a.Replicas = append(a.Replicas, r.RecoverReplica); r.Why == "" {
			survivors, names = append(survivors, r), append(names, r.Node)
		}
	}
	if goesOn(q, survivors) {
		return a, command, unsafe("a majority of the %s's replicas is running (%s), so it needs no recovery",
			q.Noun(), strings.Join(names, ", "))
	}
	command = control.Recover{UID: q.Metadata.UID, Epoch: q.Status.Epoch}
	var best candidate
	if len(survivors) > 0 {
		if best, err = chooseSurvivor(survivors); err != nil {
			return a, command, err
		}
		command.Number, command.Replica = best.row.Number, best.row.Replica
		a.Keep = best.Node
		a.Empty = false
		a.Loss = LossAfter(q, best.NextOffset, 0)
		if best.damage > 0 {
			a.Loss += "; the earlier messages that are damaged on " + best.Node
		}
	} else if n := c.hostOfEmptyQueue(); n != nil {
		command.Number, a.Keep = n.Number(), n.Metadata.Name
	} else {
		return a, command, unsafe("no replica has survived, and no member that takes replicas answers")
	}
	a.Plan = fmt.Sprintf("%d-%d-%d-%d-%d", command.UID, command.Epoch, command.Number, best.Term, best.Index)
	return a, command, nil
}

// goesOn reports whether the survivors can elect a leader without an operator. Recovering ones count only if no voter
// is missing.
func goesOn(q *control.Queue, survivors []candidate) bool {
	running := func(p *control.Replica, orRecovering bool) bool {
		return slices.ContainsFunc(survivors, func(r candidate) bool {
			return r.row.Replica == p.Replica && !r.halted && !r.conflicts && (orRecovering || !r.recovering)
		})
	}
	rows := q.Status.Placement
	all := !slices.ContainsFunc(rows, func(p control.Replica) bool { return !p.Learner && !running(&p, true) })
	return control.HasMajority(q.Status.Step, rows, func(p *control.Replica) bool { return running(p, all) })
}

// surveyReplica says what a replica holds. It fails while that is not known of a node that answers.
func (c *Cluster) surveyReplica(q *control.Queue, row *control.Replica) (r candidate, err error) {
	r.Node, r.row = row.Node, row
	f, uid, sameDisk := c.factsOf(row.Number), q.Metadata.UID, false
	for i := range c.Registry.Nodes {
		if n := &c.Registry.Nodes[i]; n.Number() == row.Number {
			r.Node, sameDisk = n.Metadata.Name, n.Status.Disk == row.Disk
		}
	}
	switch {
	case row.Lost != "":
		r.Why = "it was given up: " + row.Lost
		return r, nil
	case !sameDisk:
		r.Why = "its disk is gone"
		return r, nil
	case !c.answers(row.Number):
		r.Why = "its node does not answer"
		return r, nil
	}
	for i := range f.Groups {
		g := &f.Groups[i]
		if g.ID != uid || g.Tail == nil || g.Replication != nil && g.Replication.Self != row.Replica {
			continue
		}
		r.Term, r.Index, r.Messages, r.NextOffset = g.Tail.Term, g.Written, g.Tail.Messages, g.Tail.NextOffset
		r.halted = g.Trouble != "" && !g.DiskFull && g.Role != RoleOwner
		r.recovering = g.recovering()
		r.conflicts = slices.ContainsFunc(f.Diverged, func(d Divergence) bool {
			return d.Group == uid && d.Against != 0 && !d.State
		})
		if g.Damage != nil {
			r.damage = g.Damage.Open
		}
		if g.Role == RoleLeader && !r.halted && !g.Dormant {
			return r, unsafe("%s leads the %s, so it needs no recovery; if its majority was lost only seconds "+
				"ago, try again", r.Node, q.Noun())
		}
		return r, nil
	}
	if i := slices.IndexFunc(f.Failures, func(x Failure) bool { return x.UID == uid }); i >= 0 {
		r.Why = "it cannot be opened: " + f.Failures[i].Message
		return r, nil
	}
	return r, unsafe("%s answers, but has not opened its replica yet; try again in some seconds", r.Node)
}

// hostOfEmptyQueue returns the first member that answers and takes replicas, or nil.
func (c *Cluster) hostOfEmptyQueue() *control.Node {
	return lists.Find(c.Registry.Nodes, func(n *control.Node) bool {
		return n.Status.State == control.NodeMember && c.answers(n.Number())
	})
}
