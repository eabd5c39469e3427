package control

// A learner of the control group may die after the step Switching has begun, and before it has become a voter. It
// cannot be given up like the learner of a queue, because its node would learn of that only through this very replica.
// The change returns to Adding instead, where the control leader chooses the voters again.

// promotion is what the control leader remembers of the control group's step Switching.
type promotion struct {
	epoch uint64
	since int64 // from when the future voters have not been ready, or 0
	// abandoned says that Stuck was proposed. That entry may still be committed, so this leader must not switch.
	abandoned bool
}

// resolvePromotion returns the entry that takes the control group's change back to Adding, once the future voters have
// not been ready for Options.Patience. If another leader has switched meanwhile, it returns the entry that returns to
// Switching. Otherwise it returns nil.
func (r *LeaderReconciler) resolvePromotion(s *State, g *Group) *Command {
	c, p := &s.cluster, &r.promotion
	if g.Changing || c.Step == Steady {
		return nil
	}
	if p.epoch != c.Epoch {
		*p = promotion{epoch: c.Epoch}
	}
	switch {
	case !sameVoters(c.Replicas, g.Members, s.version):
		if c.Step == Adding && configured(g.Members, Members(Switching, c.Replicas)) {
			return &Command{Reached: &Reached{Kind: KindCluster, Epoch: c.Epoch}}
		}
		return nil
	case c.Step != Switching:
		return nil
	case p.abandoned:
	case s.nodes.readyToSwitch(c.Replicas, g.Members):
		p.since = 0
		return nil
	default:
		if p.abandoned, _ = r.overdueSince(&p.since); !p.abandoned {
			return nil
		}
	}
	return &Command{Stuck: &Stuck{Kind: KindCluster, Epoch: c.Epoch}}
}
