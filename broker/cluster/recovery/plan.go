package recovery

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weida/broker/api/status"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/internal/lists"
)

// Plan says which log continues each group, and which members are given up.
type Plan struct {
	ID        string   `json:"id"` // the same on every host that has the same surveys
	Survivors []Member `json:"survivors"`
	Lost      []Member `json:"lost"`
	// Majority says that the survivors with a readable control log are a majority of the control group's voters.
	Majority bool    `json:"majority"`
	Control  Group   `json:"control"`
	Queues   []Group `json:"queues"`
	// Unlisted are the logs of queues that the kept registry does not list. They are set aside.
	Unlisted []Copy `json:"unlisted"`
}

// Member is a node of the cluster before the recovery.
type Member struct {
	Name    string `json:"name"`
	Number  uint64 `json:"number"`
	Key     string `json:"key"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`          // of the control group
	Disk    string `json:"disk,omitempty"` // a survivor's, after the recovery
}

// Group is the plan for the control group or one queue.
type Group struct {
	Name   string `json:"name"` // control, or queue/NAME
	ID     uint64 `json:"id"`
	Copies []Copy `json:"copies"`
	Keep   string `json:"keep"` // the survivor whose log is kept; "" if none has one
	Loss   string `json:"loss"` // what may be lost
}

// Copy is one survivor's log.
type Copy struct {
	Node string `json:"node"`
	Log
}

// kept returns the copy that continues the group, or nil.
func (g *Group) kept() *Copy {
	return lists.Find(g.Copies, func(c *Copy) bool { return c.Node == g.Keep })
}

// Survivor returns the survivor with a key, or nil.
func (p *Plan) Survivor(key string) *Member {
	return lists.Find(p.Survivors, func(m *Member) bool { return m.Key == key })
}

// newer orders logs by Raft's rule. Of two equal logs, the one that lacks fewer bodies is newer.
func newer(a, b *Log) bool {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index), cmp.Compare(b.Discarded, a.Discarded)) > 0
}

// planner holds the surveys in order of their keys, and the plan's survivors in the same order.
type planner struct {
	surveys []*Survey
	state   *control.State // the newest registry
	plan    Plan
}

// newRecord makes the plan for the surveys of all survivors. The result does not depend on their order.
func newRecord(surveys []*Survey) (*Record, error) {
	p := planner{surveys: slices.SortedFunc(slices.Values(surveys), func(a, b *Survey) int {
		return strings.Compare(a.Key, b.Key)
	})}
	var digests []byte
	for _, s := range p.surveys {
		digests = append(digests, s.Digest()...)
	}
	id := sha256.Sum256(digests)
	p.plan = Plan{ID: hex.EncodeToString(id[:6]), Lost: []Member{}, Queues: []Group{}, Unlisted: []Copy{}}
	if err := p.chooseRegistry(); err != nil {
		return nil, err
	}
	if err := p.listMembers(); err != nil {
		return nil, err
	}
	p.chooseLogs()
	return p.record(), nil
}

// chooseRegistry takes the registry from the newest control log.
func (p *planner) chooseRegistry() error {
	var best *Survey
	for _, s := range p.surveys {
		l := s.log(uint64(registry.GroupID))
		if s.Registry == nil || l == nil {
			continue
		}
		state, err := s.registry()
		if err != nil {
			return err
		}
		if best != nil && state.Cluster().ID != p.state.Cluster().ID {
			return fmt.Errorf("%s and %s belong to different clusters", best.Name, s.Name)
		}
		if best == nil || newer(l, best.log(l.Group)) {
			best, p.state = s, state
		}
	}
	if best == nil {
		return errors.New("no survivor has a readable control log, which says what the other logs are; name a survivor " +
			"that has one, or restore a backup into a new cluster")
	}
	return nil
}

// listMembers divides the registry's nodes into survivors and lost ones.
func (p *planner) listMembers() error {
	member := func(n *control.Node) Member {
		return Member{
			Name: n.Metadata.Name, Number: n.Number(), Key: n.Spec.Fingerprint, Address: n.Spec.Address, Voter: n.Status.Voter,
		}
	}
	for _, s := range p.surveys {
		n, ok := p.state.Node(s.Key)
		if !ok {
			return fmt.Errorf("%s, with the key %s, is not a member according to the newest control log; leave it out",
				s.Name, s.Key)
		}
		m := member(&n)
		disk := sha256.Sum256([]byte("weida recovered disk\n" + p.plan.ID + s.Disk))
		m.Disk = hex.EncodeToString(disk[:16])
		p.plan.Survivors = append(p.plan.Survivors, m)
	}
	for _, n := range p.state.Nodes() {
		if p.plan.Survivor(n.Spec.Fingerprint) == nil {
			p.plan.Lost = append(p.plan.Lost, member(&n))
		}
	}
	c := p.state.Cluster()
	p.plan.Majority = control.HasMajority(c.Step, c.Replicas, func(r *control.Replica) bool {
		return r.Lost == "" && slices.ContainsFunc(p.surveys, func(s *Survey) bool {
			return s.Key == r.Node && s.Registry != nil
		})
	})
	return nil
}

// chooseLogs plans every group.
func (p *planner) chooseLogs() {
	listed := map[uint64]bool{uint64(registry.GroupID): true}
	p.plan.Control = p.group(status.ControlName, uint64(registry.GroupID))
	p.plan.Control.Loss = fmt.Sprintf("changes to queues, connectors, clients and nodes after entry %d",
		p.plan.Control.kept().Index)
	for _, q := range p.state.AllQueues() {
		if q.Status.Destroying || !q.HasGroup() {
			continue
		}
		listed[q.Metadata.UID] = true
		g := p.group(status.QueueGroup(q.Metadata.Name), q.Metadata.UID)
		g.Loss = status.LossOfAllIn(&q)
		if c := g.kept(); c != nil {
			g.Loss = status.LossAfter(&q, c.NextOffset, c.Discarded)
		} else if q.Metadata.DeletionTimestamp != 0 {
			g.Loss = "all messages; the queue was being deleted"
		}
		p.plan.Queues = append(p.plan.Queues, g)
	}
	for i, s := range p.surveys {
		for _, l := range s.Logs {
			if !listed[l.Group] {
				p.plan.Unlisted = append(p.plan.Unlisted, Copy{p.plan.Survivors[i].Name, l})
			}
		}
	}
}

// group lists the copies of a group and chooses the newest. Equal copies are shared out by the group's id, so that one
// survivor does not serve all queues.
func (p *planner) group(name string, id uint64) Group {
	g := Group{Name: name, ID: id, Copies: []Copy{}}
	var best []Copy
	for i, s := range p.surveys {
		l := s.log(id)
		if l == nil {
			continue
		}
		c := Copy{p.plan.Survivors[i].Name, *l}
		g.Copies = append(g.Copies, c)
		switch {
		case l.Damage != "", name == status.ControlName && s.Registry == nil:
		case len(best) == 0 || newer(l, &best[0].Log):
			best = []Copy{c}
		case !newer(&best[0].Log, l):
			best = append(best, c)
		}
	}
	if len(best) > 0 {
		g.Keep = best[id%uint64(len(best))].Node
	}
	slices.SortFunc(g.Copies, func(a, b Copy) int { return strings.Compare(a.Node, b.Node) })
	return g
}

// record rewrites the registry, and returns what each survivor needs to carry the plan out.
func (p *planner) record() *Record {
	last := p.plan.Control.kept()
	r := &Record{
		Format: recordFormat, Plan: p.plan, Term: last.Term + control.RecoveryGap, Index: last.Index + control.RecoveryGap,
	}
	f := control.Refounding{Version: r.Index, Disks: make(map[uint64]string), Keep: make(map[uint64]uint64)}
	numbers := make(map[string]uint64)
	for i, m := range p.plan.Survivors {
		numbers[m.Name], f.Disks[m.Number] = m.Number, m.Disk
		r.Fence.Keys = append(r.Fence.Keys, p.surveys[i].Fenced.Keys...)
		r.Fence.Disks = append(append(r.Fence.Disks, p.surveys[i].Fenced.Disks...), p.surveys[i].Disk)
	}
	for _, m := range p.plan.Lost {
		r.Fence.Keys = append(r.Fence.Keys, m.Key)
	}
	slices.Sort(r.Fence.Keys)
	slices.Sort(r.Fence.Disks)
	r.Fence = Fence{Keys: slices.Compact(r.Fence.Keys), Disks: slices.Compact(r.Fence.Disks)}
	f.Leader = numbers[p.plan.Control.Keep]
	for _, g := range p.plan.Queues {
		if g.Keep != "" {
			f.Keep[g.ID] = numbers[g.Keep]
		}
	}
	f.Apply(p.state)
	r.Registry = p.state.Snapshot()
	return r
}
