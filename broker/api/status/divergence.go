package status

import (
	"fmt"
	"slices"
	"strings"
)

// ReasonDiverged is the reason of the condition that names a diverged replica.
const ReasonDiverged = "Diverged"

// Divergence is a replica that differs from the others. Usually they have lost entries that they had confirmed, and
// this one may hold the last copy.
type Divergence struct {
	Group   uint64 `json:"group"`
	Replica uint64 `json:"replica"`
	Dir     string `json:"dir"`   // of its files, on its node
	Index   uint64 `json:"index"` // of the last entry that it applied
	Term    uint64 `json:"term"`  // at least the term of the last command that it applied
	// NextOffset counts the messages that it ever took, and Messages those that it still holds.
	NextOffset uint64 `json:"nextOffset"`
	Messages   uint64 `json:"messages"`
	// FromTerm, if it is not 0, says that the two logs differ from their first entries of at least this term on.
	// FromOffset is the replica's next offset at that entry, or later.
	FromTerm   uint64 `json:"fromTerm,omitempty"`
	FromOffset uint64 `json:"fromOffset,omitempty"`
	// State says that the logs agree, and that the states differ after entry Index.
	State bool `json:"state,omitempty"`
	// Against is the node of a replica that differs from this one, while no majority agrees with either. The replica is
	// still open. Against is 0 if a majority has contradicted the replica.
	Against uint64 `json:"against,omitempty"`
}

// firstLost returns an offset from which the leader's messages certainly differ from the replica's: they belong to
// later terms, or the leader does not have them.
func (d *Divergence) firstLost(leader *Group) uint64 {
	first, term := d.NextOffset, d.Term+1
	if d.FromTerm != 0 {
		first, term = d.FromOffset, d.FromTerm
	}
	if leader == nil || leader.Live == nil {
		return first
	}
	if leader.TermStarts != nil {
		for _, t := range *leader.TermStarts {
			if t.Term >= term {
				return min(first, t.Offset)
			}
		}
	}
	return min(first, leader.Live.In)
}

// Why names the replica on a node and says what was lost. leader may be nil.
func (d *Divergence) Why(node string, leader *Group) string {
	head := fmt.Sprintf("replica %d on %s has diverged: the other replicas lost", d.Replica, node)
	switch first := d.firstLost(leader); {
	case d.State:
		return fmt.Sprintf("replica %d on %s has diverged: its state after entry %d differs from that of a majority",
			d.Replica, node, d.Index)
	case d.Group == ControlID:
		return fmt.Sprintf("%s changes of resources that it committed, up to entry %d", head, d.Index)
	case first < d.NextOffset:
		return fmt.Sprintf("%s at least %d confirmed messages (offsets %d to %d) that it stored", head, d.NextOffset-first,
			first, d.NextOffset-1)
	}
	return fmt.Sprintf("%s entries that it committed, up to entry %d, and its %d unconsumed messages may exist nowhere "+
		"else", head, d.Index, d.Messages)
}

// Remedy says where the replica's files are and how to go on.
func (d *Divergence) Remedy(node string) string {
	return fmt.Sprintf("its files are kept in %s, and `weida log dump` lists their records; to get a new replica, "+
		"stop %s, move that directory to a safe place, and start the node", d.Dir, node)
}

// describeDivergence says how a replica differs from the others, and what to do.
func (c *Cluster) describeDivergence(v *view, p replicaProblem) (why, remedy string) {
	d, node := p.divergence, c.nameOf(p.node)
	if d.Against == 0 {
		return d.Why(node, v.leader), d.Remedy(node)
	}
	why = fmt.Sprintf("the replicas on %s and %s have diverged, and no majority agrees with either: ", node,
		c.nameOfNode(d.Against))
	remedy = "start the other voters, so that a majority decides; if they cannot start, "
	if d.State {
		return why + fmt.Sprintf("their states differ after entry %d", d.Index),
			remedy + "or all answer, back the cluster up and restore it"
	}
	first := d.FromOffset
	for _, o := range v.problems {
		if o.divergence != nil && o.node.Node == d.Against && o.divergence.FromTerm == d.FromTerm {
			first = min(first, o.divergence.FromOffset)
		}
	}
	switch {
	case d.Group == ControlID:
		why += fmt.Sprintf("%s has other changes of resources, up to entry %d", node, d.Index)
	case first < d.NextOffset:
		why += fmt.Sprintf("%s stored at least %d confirmed messages (offsets %d to %d) that the other lacks", node,
			d.NextOffset-first, first, d.NextOffset-1)
	default:
		why += fmt.Sprintf("%s has other entries, up to entry %d", node, d.Index)
	}
	if v.queue == nil || c.controlLeaderless() {
		return why, remedy + "stop all nodes, and run `weida quorum recover --config FILE` on the one to keep"
	}
	return why, remedy + c.recovery(v)
}

// judgeDiverged makes a group with a diverged replica degraded at best, and says what was lost.
func (c *Cluster) judgeDiverged(v *view, s *GroupState) {
	var whys, remedies []string
	undecided := false
	for _, p := range v.problems {
		if p.divergence != nil {
			why, remedy := c.describeDivergence(v, p)
			whys, remedies = append(whys, why), append(remedies, remedy)
			undecided = undecided || p.divergence.Against != 0
		}
	}
	if len(whys) == 0 {
		return
	}
	if s.Health != Unavailable && s.Health != Unknown {
		s.Health = Degraded
	} else if !undecided {
		whys, remedies = append(whys, s.Why), append(remedies, s.Remedy)
	}
	s.Why, s.Remedy = strings.Join(whys, "; "), strings.Join(slices.Compact(remedies), "; ")
}
