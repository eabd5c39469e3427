package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/lists"
	"weida/internal/text/shell"
)

const (
	// HeardMaxMS is how long a voter counts as present after its last response, in milliseconds. It is longer than an
	// election.
	HeardMaxMS = 5_000
	// stalledMax is how long a group may have proposals waiting without committing any, in milliseconds.
	stalledMax = 5_000
)

// GroupHealth summarizes the state of a group.
type GroupHealth string

// The values of GroupHealth, the worst last.
const (
	Healthy     GroupHealth = "healthy"
	Changing    GroupHealth = "changing"    // its members are being changed
	Degraded    GroupHealth = "degraded"    // it takes messages, and something is missing
	Unknown     GroupHealth = "unknown"     // the node that would know did not answer
	Unavailable GroupHealth = "unavailable" // it takes no messages
)

var healths = []GroupHealth{Healthy, Changing, Degraded, Unknown, Unavailable}

// GroupState is the state of one group, as its leader or owner sees it.
type GroupState struct {
	Group      string      `json:"group"` // control, queue/NAME or pool/NAME
	ID         uint64      `json:"id"`
	Health     GroupHealth `json:"health"`
	Why        string      `json:"why"`        // why it is not healthy, or ""
	Remedy     string      `json:"remedy"`     // what to do about it
	Leader     string      `json:"leader"`     // name of the leader's or owner's node, "" if it is not known
	LeaderNode uint64      `json:"leaderNode"` // its number, 0 if it is not known
	Term       uint64      `json:"term"`
	Factor     int         `json:"factor"` // voters wanted
	InStep     int         `json:"inStep"` // voters whose nodes answer and that keep up with the leader
	// BehindEntries and BehindMS are the lag of the slowest voter. -1 is unknown; 0 means that no voter lags.
	BehindEntries int64  `json:"behindEntries"`
	BehindMS      int64  `json:"behindMs"`
	Committed     uint64 `json:"committed"` // index
	Waiting       uint64 `json:"waiting"`
	StalledMS     int64  `json:"stalledMs"`
	// CommittedVoters and CurrentVoters are nodes by number.
	CommittedVoters []uint64 `json:"committedVoters"`
	CurrentVoters   []uint64 `json:"currentVoters"`
	Changing        bool     `json:"changing"` // the two differ, or the configuration is joint
	// Dormant says that the queue is closed until it is used.
	Dormant bool `json:"dormant,omitempty"`
	// Unlisted counts the dormant queues in the same state that a brief list leaves out.
	Unlisted int `json:"unlisted,omitempty"`
}

// Groups returns the states of all groups, the worst first.
func (c *Cluster) Groups() []GroupState { return c.Status().Groups }

func worstFirst(a, b GroupState) int {
	if a.Health != b.Health {
		return cmp.Compare(slices.Index(healths, b.Health), slices.Index(healths, a.Health))
	}
	return cmp.Or(
		cmp.Compare(b.BehindMS, a.BehindMS), cmp.Compare(b.BehindEntries, a.BehindEntries),
		strings.Compare(a.Group, b.Group),
	)
}

// fullState is state with what diverged replicas add to it.
func (c *Cluster) fullState(v *view) GroupState {
	s := c.state(v)
	c.judgeDiverged(v, &s)
	return s
}

// state computes the state of one group.
func (c *Cluster) state(v *view) GroupState {
	s := c.reportedState(v)
	if len(v.recovering) > 0 {
		c.judgeRecovering(v, &s)
	}
	for _, r := range v.installing {
		if s.Health != Healthy {
			s.Why += fmt.Sprintf("; %s has %d messages left to copy", c.nameOf(r.node), r.Replication.InstallBodiesLeft)
		}
	}
	return s
}

// reportedState is the state of a group as far as its leader, or the lack of one, shows it.
func (c *Cluster) reportedState(v *view) GroupState {
	s := GroupState{
		Group: v.name, ID: v.id, Health: Healthy, Factor: v.factor, BehindEntries: -1, BehindMS: -1,
		CommittedVoters: []uint64{}, CurrentVoters: []uint64{},
	}
	g := v.leader
	if g == nil {
		c.leaderless(v, &s)
		return s
	}
	s.Leader, s.LeaderNode, s.Term = c.nameOf(v.node), v.node.Node, g.Term
	s.Dormant = g.Dormant
	s.Committed, s.Waiting, s.StalledMS = g.Committed, g.Waiting, g.StalledMS
	present := attendance{heard: 1, answering: 1, reached: 1}
	if r := g.Replication; r != nil {
		s.CommittedVoters, s.CurrentVoters = voterNodes(r.CommittedMembers), voterNodes(r.CurrentMembers)
		s.Changing = changing(r)
		present = c.follow(&s, v)
	} else {
		s.InStep, s.BehindEntries, s.BehindMS = 1, 0, 0
		s.CommittedVoters, s.CurrentVoters = []uint64{s.LeaderNode}, []uint64{s.LeaderNode}
	}
	s.judge(g, present, c.forLostMember())
	if s.Health == Healthy && v.queue != nil && v.unmet == nil {
		s.await(v.queue)
	}
	if len(v.damaged) > 0 && (s.Health == Healthy || s.Health == Changing) {
		c.judgeDamage(v, &s)
	}
	if v.queue != nil && (s.Health == Healthy || s.Health == Degraded || s.Health == Changing) {
		c.judgeLost(v.queue, &s)
		s.judgeSharedDamage(v)
	}
	return s
}

// judgeDamage marks a working group as degraded by unrepaired damage.
func (c *Cluster) judgeDamage(v *view, s *GroupState) {
	node, d := v.damaged[0].node, v.damaged[0].Damage
	s.Health = Degraded
	s.Why = fmt.Sprintf("%d damaged items on the disk of %s are not repaired: %s", d.Open, c.nameOf(node), d.Why)
	switch {
	case !v.replicated:
		s.Remedy = "release or reject the messages that can't be read, or stop the node and put back a copy of the directory"
	case d.Stays != "":
		s.Remedy = "look at that node's disk; its replica is rebuilt from the others"
	default:
		s.Remedy = "wait: it is repaired from the other replicas"
	}
}

// judgeSharedDamage names a message that the replicas cannot repair. It also holds up a replica that is being built.
func (s *GroupState) judgeSharedDamage(v *view) {
	for _, r := range v.damaged {
		if offset := r.Damage.Offset; offset != nil {
			s.Health = Degraded
			s.Why = fmt.Sprintf("the message at offset %d is damaged on every replica that answers, and is not delivered",
				*offset)
			s.Remedy = fmt.Sprintf("start any node that is down; if none is, close the consumer that holds the message, "+
				"and delete it with `weida remove %s --offset %d`", shell.Quote(cmp.Or(r.Damage.Queue, v.queue.Metadata.Name)),
				*offset)
			return
		}
	}
}

// await marks a healthy queue as changing while its deletion or a new spec is pending.
func (s *GroupState) await(q *control.Queue) {
	switch m := q.Metadata; {
	case m.DeletionTimestamp != 0:
		s.Health, s.Why, s.Remedy = Changing, "it is being deleted", "wait"
	case q.Status.ObservedGeneration < m.Generation:
		s.Health, s.Remedy = Changing, "wait; `weida describe "+s.Group+"` says more"
		s.Why = fmt.Sprintf("generation %d of its spec is wanted, and %d is in force", m.Generation,
			q.Status.ObservedGeneration)
	}
}

func changing(r *Replication) bool {
	return r.Joint || !slices.Equal(members(r.CommittedMembers), members(r.CurrentMembers))
}

// members returns a sorted copy of a configuration, for comparison.
func members(list []Replica) []Replica {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b Replica) int { return cmp.Compare(a.Replica, b.Replica) })
	return list
}

func voterNodes(list []Replica) []uint64 {
	nodes := []uint64{}
	for _, m := range list {
		if !m.Learner {
			nodes = append(nodes, m.Node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// judge sets the health of a group that has a leader. The voters that answer decide whether it has a majority. Those
// that are in sync decide whether it is degraded.
func (s *GroupState) judge(g *Group, a attendance, forLostMember string) {
	say := func(h GroupHealth, why, remedy string, args ...any) {
		s.Health, s.Why, s.Remedy = h, fmt.Sprintf(why, args...), remedy
	}
	const bringBack = "bring back the voters that do not answer"
	voters := len(s.CommittedVoters)
	switch {
	case g.Trouble != "" && g.DiskFull:
		say(Unavailable, "it takes no messages on %s: %s", "free some space; it goes on by itself", s.Leader, g.Trouble)
	case g.Trouble != "":
		say(Unavailable, "it takes no proposals on %s: %s", "repair the disk, then restart that node", s.Leader, g.Trouble)
	case s.StalledMS >= stalledMax:
		remedy := bringBack
		if a.answering >= voters {
			remedy = "all voters answer; check the load, disks and network of their nodes"
		}
		say(Unavailable, "%d proposals wait and nothing was committed for %d ms", remedy, s.Waiting, s.StalledMS)
	case g.Replication != nil && a.answering < voters/2+1 && a.heard >= voters/2+1:
		say(Unknown, "%d of %d voters answer now, a majority is %d", "bring back the nodes of the voters that do not answer",
			a.answering, voters, voters/2+1)
	case g.Replication != nil && a.answering < voters/2+1:
		say(Unavailable, "%d of %d voters answer, a majority is %d", bringBack, a.answering, voters, voters/2+1)
	case a.answering > s.InStep && s.InStep < max(min(s.Factor, voters), voters/2+1):
		remedy, verbs := bringBack, "answer and are"
		if a.reached >= voters {
			remedy = "wait; if it lasts, check the load, disks and network of the voters' nodes"
		}
		if a.answering-s.InStep == 1 {
			verbs = "answers and is"
		}
		say(Degraded, "%d of %d voters are in sync, %d more %s catching up", remedy, s.InStep, voters,
			a.answering-s.InStep, verbs)
	case s.InStep < min(s.Factor, voters):
		remedy := "restart or reconnect the missing voters, or wait until they have caught up; " + forLostMember
		if a.reached >= voters {
			remedy = "wait: the voters' nodes answer, and open or rebuild the missing replicas; if it lasts, see their logs"
		}
		say(Degraded, "%d of %d voters are in sync", remedy, s.InStep, voters)
	case s.Changing:
		say(Changing, "a change of its members is under way", "wait")
	case voters < s.Factor:
		say(Degraded, "it has %s and %d are wanted", "add a node, or wait until it has been placed",
			counted(voters, "voter"), s.Factor)
	}
}

// lostOf returns the replicas of a queue that were given up and are not replaced yet.
func lostOf(q *control.Queue) []control.Replica {
	return lists.Filter(q.Status.Placement, func(p control.Replica) bool { return p.Lost != "" })
}

// LostReplicas counts the lost replicas of all queues.
func LostReplicas(reg *Registry) (n int) {
	for i := range reg.Queues {
		n += len(lostOf(&reg.Queues[i]))
	}
	return n
}

// judgeLost names a lost replica as the reason why a group is not healthy. Such a replica may still be in sync, because
// its node opens it after a restart before it learns that the replica was given up.
func (c *Cluster) judgeLost(q *control.Queue, s *GroupState) {
	for _, p := range lostOf(q) {
		if s.Health == Healthy {
			s.Health = Degraded
		}
		s.Why = fmt.Sprintf("replica %d on %s is lost (%s), and another one takes its place", p.Replica,
			c.nameOfKey(p.Node), p.Lost)
		s.Remedy = "wait; the node's log says what was found, and the replica's files are set aside on its disk"
	}
}

// judgeRecovering explains the state of a group that has recovering replicas.
func (c *Cluster) judgeRecovering(v *view, s *GroupState) {
	var nodes, absent []uint64
	for _, r := range v.recovering {
		nodes = append(nodes, r.node.Node)
		for _, n := range r.Replication.Recovering.WaitingFor {
			if v.on(n) == nil && !slices.Contains(absent, n) {
				absent = append(absent, n)
			}
		}
	}
	listed := func(list []uint64) string { return strings.Join(slices.Sorted(slices.Values(c.names(list))), ", ") }
	what := fmt.Sprintf("the replica on %s may have lost unflushed entries and is recovering", listed(nodes))
	if len(nodes) > 1 {
		what = fmt.Sprintf("the replicas on %s may have lost unflushed entries and are recovering", listed(nodes))
	}
	var lost []control.Replica
	if v.queue != nil {
		lost = lostOf(v.queue)
	}
	there, of := c.present(v)
	switch {
	case v.leader != nil && s.Health == Degraded:
		s.Why += ": " + what
		if there == of {
			s.Remedy = "wait: the leader's log is being copied"
		}
	case v.leader != nil || s.Health != Unavailable:
	case len(lost) > 0 && of-len(lost)-len(nodes) <= of/2:
		s.Why = fmt.Sprintf("%s; that needs the log of every voter, and the replica on %s is lost (%s)", what,
			c.nameOfKey(lost[0].Node), lost[0].Lost)
		s.Remedy = "if it lasts, " + c.recovery(v) + ", which gives up what only that replica had"
	case len(absent) > 0 && there-len(nodes) <= of/2:
		s.Why = fmt.Sprintf("%s; that needs the log of every voter, and waits for %s", what, listed(absent))
		s.Remedy = "start every node that it waits for; if one never returns, " + c.recovery(v) +
			", which gives up what only that node has"
	case there > of/2:
		s.Why, s.Remedy = "no node leads it yet: "+what, "wait a moment; if it lasts, the logs of these nodes say why"
	}
}
