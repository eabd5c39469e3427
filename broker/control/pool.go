package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A pool is one group that holds many queues. The registry records it as a Queue with Spec.IsPool, so it is placed,
// moved and recovered as any other. This file translates between that record and the Pool that users see.

// KindPool is the kind of a Pool. It needs cluster version 13.
const KindPool Kind = "Pool"

const (
	// PoolsMax limits the pools of a cluster.
	PoolsMax = 1_000
	// PoolRecordPrefix begins the name of a pool's record.
	PoolRecordPrefix = "amq.pool:"

	poolNameMax = NameMax - len(PoolRecordPrefix)
	fieldIsPool = "spec.isPool"
)

// Pool is a group that queues share.
type Pool struct {
	Kind     Kind       `json:"kind"`
	Metadata Metadata   `json:"metadata"`
	Spec     PoolSpec   `json:"spec"`
	Status   PoolStatus `json:"status"`
}

// PoolSpec is what a user wants of a pool. Its fields are those of a QueueSpec, and hold for all its queues.
type PoolSpec struct {
	Replicas   int           `json:"replicas"`
	Durability Durability    `json:"durability"`
	Placement  PlacementSpec `json:"placement"`
}

// PoolStatus is the status of a pool's group, and the number of its queues.
type PoolStatus struct {
	Status
	Queues int `json:"queues"`
}

// PoolRecord returns the name of the record of a pool.
func PoolRecord(pool string) string { return PoolRecordPrefix + pool }

// PoolName returns the name of the pool whose record q is.
func (q *Queue) PoolName() string { return strings.TrimPrefix(q.Metadata.Name, PoolRecordPrefix) }

// Noun returns "pool" for the record of a pool, and otherwise "queue".
func (q *Queue) Noun() string {
	if q.Spec.IsPool {
		return "pool"
	}
	return "queue"
}

// OwnName returns the name that users have given to the queue or the pool.
func (q *Queue) OwnName() string {
	if q.Spec.IsPool {
		return q.PoolName()
	}
	return q.Metadata.Name
}

// ListedName returns the name of a record in a list of queues. That of a pool is pool/NAME.
func (q *Queue) ListedName() string {
	if q.Spec.IsPool {
		return "pool/" + q.PoolName()
	}
	return q.Metadata.Name
}

// AsPool returns the pool whose record q is, without the number of its queues.
func (q *Queue) AsPool() Pool {
	c := q.clone()
	c.Metadata.Name = q.PoolName()
	spec := PoolSpec{c.Spec.Replicas, c.Spec.Durability, c.Spec.Placement}
	return Pool{KindPool, c.Metadata, spec, PoolStatus{Status: c.Status}}
}

// OfRecord returns the spec of the pool's record.
func (p *PoolSpec) OfRecord() QueueSpec {
	return QueueSpec{IsPool: true, Replicas: p.Replicas, Durability: p.Durability, Placement: p.Placement}
}

// isPool reports whether q is the record of a pool. q may be nil.
func (q *Queue) isPool() bool { return q != nil && q.Spec.IsPool }

// pool returns the record of the pool with a name, or nil.
func (s *State) pool(name string) *Queue {
	if name == "" {
		return nil
	}
	if q := s.queues[PoolRecord(name)]; q.isPool() {
		return q
	}
	return nil
}

// Pool returns a copy of the pool with a name.
func (s *State) Pool(name string) (Pool, bool) {
	if record := s.pool(name); record != nil {
		return s.poolOf(record), true
	}
	return Pool{}, false
}

// Pools returns copies of all pools in order of name.
func (s *State) Pools() (list []Pool) {
	records := s.queuesIn(s.index.pools)
	sortByName(records)
	for _, record := range records {
		list = append(list, s.poolOf(record))
	}
	return list
}

func (s *State) poolOf(record *Queue) Pool {
	p := record.AsPool()
	p.Status.Queues = len(s.index.pooled.members[p.Metadata.Name])
	return p
}

// ofRecord returns the mutation of a pool as one of its record.
func (m *Mutation) ofRecord() *Mutation {
	record := *m
	record.Kind = KindQueue
	record.Name = PoolRecord(m.Name)
	record.Pool = nil
	if m.Pool != nil {
		record.Queue = new(m.Pool.OfRecord())
	} else {
		record.Drain = new(Duration(0)) // a pool without queues has no messages
	}
	return &record
}

// ResolvePoolReplicas is ResolveReplicas for the mutation of a pool that states no replicas. For any other it is
// StateReplicas if states is set.
func (s *State) ResolvePoolReplicas(m *Mutation, states bool) (notice string) {
	record := m.ofRecord()
	if m.Pool.Replicas == 0 {
		notice = s.ResolveReplicas(record)
	} else if states {
		s.StateReplicas(record)
	}
	m.Pool = new(*m.Pool)
	m.Pool.Replicas = record.Queue.Replicas
	m.WantedReplicas = record.WantedReplicas
	return notice
}

func (m *Mutation) validatePool(refuse refuseField) *Error {
	if why := flaw(m.Name, 1, poolNameMax); why != "" {
		return refuse("metadata.name", "metadata.name %s", why)
	}
	if err := ValidateQueue(m.Name, m.Pool.OfRecord()); err != nil {
		return refuse(err.Field, "%s", err.Message)
	}
	return nil
}

// mutatePool applies a valid mutation. Its result has the record too, for the reconcilers.
func (s *State) mutatePool(m *Mutation) Result {
	record := m.ofRecord()
	res := s.pool(m.Name).object().result(false, s.admitPool(m))
	if res.Err == nil {
		res = s.mutateValid(record)
	}
	if res.Err != nil {
		res.Err.Kind = KindPool
		res.Err.Name = m.Name
	}
	if res.Queue != nil {
		res.Pool = new(s.poolOf(res.Queue))
		s.alignPooled(res.Queue, &res)
	}
	return res
}

// admitPool returns why a pool cannot be changed, beyond the rules for any record.
func (s *State) admitPool(m *Mutation) *Error {
	old, queues := s.pool(m.Name), len(s.index.pooled.members[m.Name])
	switch {
	case old == nil && m.Verb == Delete:
		return notFound(KindPool, m.Name)
	case old == nil && s.queues[PoolRecord(m.Name)] != nil:
		return invalid(KindPool, m.Name, "metadata.name", "metadata.name cannot be used while the queue %.80q exists",
			PoolRecord(m.Name))
	case m.Verb == Delete && queues > 0:
		return &Error{Reason: Unsafe, Message: fmt.Sprintf("it still has queues (%d), such as %.80q; delete them first",
			queues, s.pooledIn(m.Name)[0].Metadata.Name)}
	case m.Verb == Apply && old != nil:
		return s.admitPooledRoutes(m.Name, old.Spec.Replicas, cmp.Or(m.Pool.Replicas, 1))
	}
	return nil
}

// admitPooledRoutes refuses other replicas for a pool if a dead-letter queue would then have fewer than its source.
// It ignores the queues of other pools, because two pools with routes in both directions could never be changed.
// Their dead letters stay in the source until the pools are alike again.
func (s *State) admitPooledRoutes(pool string, before, after int) *Error {
	if before == after {
		return nil
	}
	refuse := func(source, target *Queue) *Error {
		return invalid(KindPool, pool, "spec.replicas", "spec.replicas %d would leave the dead-letter queue %.80q with "+
			"fewer replicas than its source %.80q; change the one outside the pool first", after, target.Metadata.Name,
			source.Metadata.Name)
	}
	isOutside := func(q *Queue) bool { return q.limitsSources() && q.HasGroup() && !q.Spec.IsPool }
	for _, q := range s.pooledIn(pool) {
		target := s.queues[q.Spec.Delivery.DeadLetterQueue]
		if after > before && isOutside(target) && target.Spec.Replicas < after {
			return refuse(q, target)
		}
		for _, name := range s.DeadLetterSources(q.Metadata.Name) {
			if source := s.queues[name]; after < before && isOutside(source) && source.Spec.Replicas > after {
				return refuse(source, q)
			}
		}
	}
	return nil
}

// pooledIn returns the queues of a pool in order of uid.
func (s *State) pooledIn(pool string) []*Queue {
	return slices.SortedFunc(slices.Values(s.queuesIn(s.index.pooled.members[pool])), compareUIDs)
}

// alignPooled gives the queues of a pool its replicas and its durability. Their generations stay, because the pool's
// own status says when the change is in force.
func (s *State) alignPooled(pool *Queue, res *Result) {
	changed := *cmp.Or(res.otherQueues, new([]uint64))
	align := func(spec *QueueSpec) {
		spec.Replicas = pool.Spec.Replicas
		spec.Durability = pool.Spec.Durability
	}
	for _, q := range s.pooledIn(pool.PoolName()) {
		if sameStrength(&q.Spec, &pool.Spec) {
			return // so have all others
		}
		align(&q.Spec)
		if declared, differs := s.declared[q.Metadata.UID]; differs {
			align(&declared)
			s.declared[q.Metadata.UID] = declared
		}
		s.history.bumpVersion(q.object())
		changed = append(changed, q.Metadata.UID)
		res.otherQueues = &changed
	}
}

func sameStrength(a, b *QueueSpec) bool {
	return a.Replicas == b.Replicas && a.Durability == b.Durability
}

// admitQueueName keeps the mutation of a queue away from the records of pools. A queue of an earlier release keeps
// such a name, also when a restore creates it again.
func (s *State) admitQueueName(m *Mutation) *Error {
	old := s.queues[m.Name]
	switch {
	case m.Kind == KindQueue && m.Queue == nil && old.isPool():
		return notFound(KindQueue, m.Name)
	case m.Queue == nil:
		return nil
	}
	takesName := old == nil && !m.Queue.Restoring && strings.HasPrefix(m.Name, PoolRecordPrefix) && s.hasPools()
	if takesName || old.isPool() || m.Queue.IsPool {
		return invalid(KindQueue, m.Name, "metadata.name", "the names that begin with %q are for pools; choose another",
			PoolRecordPrefix)
	}
	if target := m.Queue.Delivery.DeadLetterQueue; strings.HasPrefix(target, PoolRecordPrefix) && s.hasPools() &&
		s.queues[target].object().unlessPool().queue == nil {
		return invalid(KindQueue, m.Name, fieldDeadLetterQueue, "%s cannot begin with %q, because no queue has such a name",
			fieldDeadLetterQueue, PoolRecordPrefix)
	}
	return nil
}

func (m *Mutation) writePool(add func([]byte)) {
	if m.Pool != nil {
		add(appendQueueSpec(nil, new(m.Pool.OfRecord())))
	}
}

func (m *Mutation) readPool(d *decoder) {
	spec := d.queueSpec()
	m.Pool = &PoolSpec{spec.Replicas, spec.Durability, spec.Placement}
	if spec.Limits != (QueueLimits{}) || spec.DrainDeadline != 0 {
		d.Fail("a pool has a field of a queue")
	}
}

// unlessPool returns no object in place of the record of a pool.
func (o object) unlessPool() object {
	if o.queue.isPool() {
		return object{}
	}
	return o
}
