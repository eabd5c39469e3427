package status

import (
	"slices"
	"sort"
	"strings"

	"weida/broker/control"
)

// The group of a pool is judged as that of any queue, under the name pool/NAME. A pooled queue has the health of that
// group, and counts of its own.

// Pool is a pool as the API returns it.
type Pool struct {
	control.Pool
	Status PoolState `json:"status"`
	// Live has the sums of the messages that its queues hold, and the size of its log. It is nil if no leader answers.
	Live     *Live    `json:"live"`
	Changed  *bool    `json:"changed,omitempty"` // of a mutation's answer
	DryRun   *bool    `json:"dryRun,omitempty"`  // set in the response to a dry run
	Warnings []string `json:"warnings,omitempty"`
}

// PoolState is a pool's stored status and its current leader.
type PoolState struct {
	control.PoolStatus
	Leader string `json:"leader"` // name of the node that leads or owns it, "" if it is not known
}

// Pool returns a pool as the API shows it.
func (s *Presenter) Pool(p *control.Pool) *Pool {
	record := s.Queue(&control.Queue{Metadata: p.Metadata, Status: p.Status.Status})
	status := PoolState{control.PoolStatus{Status: record.Status.Status, Queues: p.Status.Queues}, record.Status.Leader}
	return &Pool{Pool: *p, Status: status, Live: record.Live}
}

// PooledQueue is what the leader of a pool reports of one of its queues.
type PooledQueue struct {
	UID  uint64 `json:"uid"`
	Live Live   `json:"live"`
}

// NeedsAttention reports whether the cluster's status has a notice about a queue with this state.
func NeedsAttention(l *Live) bool {
	return l.Notices != nil || l.Pause != nil || l.DeadLetterTrouble != "" || l.DataLoss.unacknowledged() > 0
}

// addPooled gives each pooled queue the view of its pool, and the counts from that pool's leader.
func (c *census) addPooled() {
	queues := c.Registry.Queues
	for i := range queues {
		if q := &queues[i]; !q.HasGroup() {
			c.entries[i].view = c.viewOfUID(c.Registry.GroupRecord(q).Metadata.UID)
		}
	}
	for node := range c.Facts {
		f := &c.Facts[node]
		for i := range f.Pooled {
			at, known := c.places[f.Pooled[i].UID]
			if !known || c.entries[at].view.node != f {
				continue
			}
			isNew := c.entries[at].pooled == nil
			c.entries[at].pooled = &f.Pooled[i].Live
			if isNew && NeedsAttention(&f.Pooled[i].Live) {
				c.noticed = append(c.noticed, c.viewAt(at))
			}
		}
	}
}

// ofPooled returns the view of a queue in the pool whose view v is. live may be nil.
func (v *view) ofPooled(q *control.Queue, live *Live) *view {
	pooled := *v
	pooled.name = QueueGroup(q.Metadata.Name)
	pooled.pool = v
	pooled.unmet = nil
	if v.leader != nil {
		pooled.leader = new(*v.leader)
		pooled.leader.Live = live
	}
	return &pooled
}

// GroupRecord returns the record whose group holds a queue of the registry: that of its pool, or else the queue itself.
func (r *Registry) GroupRecord(q *control.Queue) *control.Queue {
	if q.HasGroup() {
		return q
	}
	at, _ := findRecord(r.Queues, control.PoolRecord(q.Spec.Pool))
	return &r.Queues[at]
}

// Only returns a registry that has only some of its queues, and the records of their pools. They are in order of name.
func (r *Registry) Only(queues []control.Queue) Registry {
	only := queues
	for i := range queues {
		if q := &queues[i]; !q.HasGroup() {
			only = withRecord(only, *r.GroupRecord(q))
		}
	}
	part := *r
	part.Queues = only
	return part
}

// withRecord returns a list in order of name that has a record. It does not change the list.
func withRecord(list []control.Queue, record control.Queue) []control.Queue {
	at, found := findRecord(list, record.Metadata.Name)
	if found {
		return list
	}
	return slices.Insert(slices.Clip(list), at, record)
}

func findRecord(list []control.Queue, name string) (at int, found bool) {
	at = sort.Search(len(list), func(i int) bool { return list[i].Metadata.Name >= name })
	return at, at < len(list) && list[at].Metadata.Name == name
}

// onlyQueue returns the one queue of the cluster's registry, and the record of its group.
func (c *Cluster) onlyQueue() (q, group *control.Queue) {
	queues := c.Registry.Queues
	q = &queues[0]
	if q.Spec.IsPool {
		q = &queues[len(queues)-1]
	}
	return q, c.Registry.GroupRecord(q)
}

// firstListed is firstOf for the results of control.Queue.ListedName.
func firstListed(names []string) string {
	if strings.HasPrefix(names[0], PoolGroup("")) {
		return firstOf(names[0], len(names), "group")
	}
	return firstOf(names[0], len(names), "queue")
}

// inPool refuses a change of a group that a request has named by one of its queues.
func inPool(q *control.Queue) error {
	return unsafe("the queue shares its group with the other queues of its pool; name %s instead",
		shellWord(PoolGroup(q.Spec.Pool)))
}
