package control

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/control/feature"
)

// A pooled queue names its pool, and has no placement of its own. This file decides which queues join which pool.

const (
	pathPool   = "pool"
	fieldPool  = "spec." + pathPool
	fieldPools = "spec.pools"
)

func (s *State) hasPools() bool { return s.ClusterVersion() >= feature.Pools }

// HasGroup reports whether the record has a group of its own. That of a pool has.
func (q *Queue) HasGroup() bool { return q.Spec.Pool == "" }

// GroupOf returns a copy of the record whose group holds a queue. That is the queue itself, or its pool.
func (s *State) GroupOf(uid uint64) (Queue, bool) {
	q := s.findUID(KindQueue, uid).queue
	if q == nil {
		return Queue{}, false
	}
	return cmp.Or(s.pool(q.Spec.Pool), q).clone(), true
}

// located returns a copy of a queue that has the placement of its group.
func (s *State) located(q *Queue) Queue {
	c := q.clone()
	if pool := s.pool(q.Spec.Pool); pool != nil {
		c.Status.Placement = cloneList(pool.Status.Placement)
	}
	return c
}

// validatePooled refuses a spec that fits no pool.
func (s *QueueSpec) validatePooled(refuse refuseField) *Error {
	switch why := flaw(s.Pool, 0, poolNameMax); {
	case s.Pool == "":
	case why != "":
		return refuse(fieldPool, "%s", why)
	case s.KeepsHistory():
		return refuse(fieldPool, "is not possible for a stream, or for a queue with a history")
	case s.IsExclusive() || s.Delays:
		return refuse(fieldPool, "is not possible for an exclusive queue, or for that of a delayed exchange")
	case len(s.Placement.Nodes) > 0 || s.Placement.PreferredLeader != "":
		return refuse(fieldPool, "decides where the queue is; remove spec.placement")
	}
	return nil
}

// withPool gives the mutation of a pooled queue what it leaves open: the pool's replicas and durability, and a pool
// that came from defaults.
func (s *State) withPool(m *Mutation) *Mutation {
	if m.Queue == nil {
		return m
	}
	name := m.Queue.Pool
	if old := s.queues[m.Name]; old != nil && slices.Contains(old.taken().Fields, pathPool) {
		name = cmp.Or(name, old.Spec.Pool)
	}
	pool := s.pool(name)
	if pool == nil {
		return m
	}
	filled := *m
	filled.Queue = new(*m.Queue)
	filled.Queue.Pool = name
	filled.Queue.Replicas = cmp.Or(m.Queue.Replicas, pool.Spec.Replicas)
	filled.Queue.Durability = cmp.Or(m.Queue.Durability, pool.Spec.Durability)
	return &filled
}

// admitPooled checks the pool that the mutation of a queue names. old may be nil.
func (s *State) admitPooled(m *Mutation, old *Queue) *Error {
	const steps = "create another queue, send the producers to it, and run `weida move` with --all and --to"
	switch {
	case old != nil && old.Spec.Pool != m.Queue.Pool && old.HasGroup():
		return invalid(KindQueue, m.Name, fieldPool, "%s cannot be set for an existing queue; %s", fieldPool, steps)
	case old != nil && old.Spec.Pool != m.Queue.Pool:
		return invalid(KindQueue, m.Name, fieldPool, "%s is %.80q, and cannot be changed; keep it, or %s", fieldPool,
			old.Spec.Pool, steps)
	case m.Queue.Pool == "":
		return nil
	}
	if err := ValidateQueue(m.Name, *m.Queue); err != nil { // withPool may have added the pool
		return err
	}
	if why := s.joinFlaw(new(m.Queue.WithDefaults())); why != "" {
		return invalid(KindQueue, m.Name, fieldPool, "%s", why)
	}
	return nil
}

// joinFlaw returns why a valid spec does not fit its pool, or "".
func (s *State) joinFlaw(spec *QueueSpec) string {
	switch pool := s.pool(spec.Pool); {
	case pool == nil || pool.Metadata.DeletionTimestamp != 0:
		return fmt.Sprintf("the pool %.80q does not exist; `weida create pool` creates one", spec.Pool)
	case !sameStrength(spec, &pool.Spec):
		return fmt.Sprintf("the pool %.80q has replicas %d and durability %s, and the queue asks for %d and %s",
			spec.Pool, pool.Spec.Replicas, pool.Spec.Durability, spec.Replicas, spec.Durability)
	}
	return ""
}

// withDefaultPool puts a new queue into the one of its defaults' pools that fits and has the fewest queues. m has the
// other defaults already. If no pool fits, the queue keeps a group of its own, and its status says why.
func (s *State) withDefaultPool(m *Mutation, taken *TakenDefaults) (*Mutation, *TakenDefaults) {
	d := s.defaults.matching(m.Name)
	if d == nil || len(d.Spec.Pools) == 0 || m.Queue.Pool != "" || m.Queue.Stream ||
		!s.takesDefaults(m.Name, m.Queue) || slices.Contains(m.Defaults.Keep, pathPool) {
		return m, taken
	}
	t := *cmp.Or(taken, new(TakenDefaults))
	t.From = d.Metadata.Name
	fewest := func(a, b string) int { return len(s.index.pooled.members[a]) - len(s.index.pooled.members[b]) }
	var why string
	for _, pool := range slices.SortedStableFunc(slices.Values(d.Spec.Pools), fewest) {
		in := *m
		in.Queue = new(m.Queue.WithDefaults())
		in.Queue.Pool = pool
		in.Queue.Replicas = s.replicasIn(s.pool(pool), m, &t)
		err := cmp.Or(s.admitPooled(&in, nil), s.admitDeadLetters(&in, &t), s.refuseLostPool(&in))
		if err == nil {
			t.Fields = append(t.Fields, pathPool)
			return &in, &t
		}
		why = cmp.Or(why, err.Message)
	}
	t.LeftOut = append(t.LeftOut, LeftOutDefault{pathPool, clip(why, messageMax)})
	return m, &t
}

// refuseLostPool refuses a queue whose pool serves only after a recovery.
func (s *State) refuseLostPool(m *Mutation) *Error {
	pool := s.pool(m.Queue.Pool)
	if pool == nil || s.nodes.dataLoss(&pool.Status) == nil {
		return nil
	}
	return invalid(KindQueue, m.Name, fieldPool, "the pool %.80q has lost most of its replicas", m.Queue.Pool)
}

// replicasIn returns the replicas that a new queue asks of a pool from its defaults. Those are the pool's own, unless
// a number is stated, or the queue needs more. pool may be nil.
func (s *State) replicasIn(pool *Queue, m *Mutation, taken *TakenDefaults) int {
	if pool == nil || slices.Contains(m.Defaults.Keep, pathReplicas) || slices.Contains(taken.Fields, pathReplicas) {
		return m.Queue.Replicas
	}
	needs := s.replicasForDefaultSources(m.Name)
	if wanted := max(m.Queue.Replicas, m.WantedReplicas); wanted > ReplicasDefault {
		needs = max(needs, wanted)
	}
	return max(pool.Spec.Replicas, needs)
}

func (s *QueueDefaultsSpec) validatePools(refuse refuseField) *Error {
	if len(s.Pools) > PoolsMax {
		return refuse(fieldPools, "%s has %d names: at most %d are allowed", fieldPools, len(s.Pools), PoolsMax)
	}
	for i, name := range s.Pools {
		if why := flaw(name, 1, poolNameMax); why != "" {
			return refuse(fieldPools, "%s[%d] %s", fieldPools, i, why)
		}
		if slices.Contains(s.Pools[:i], name) {
			return refuse(fieldPools, "%s names %.80q twice", fieldPools, name)
		}
	}
	return nil
}

// writePools adds the match and the pools. s may be nil.
func (s *QueueDefaultsSpec) writePools(add func([]byte)) {
	if s != nil && len(s.Pools) > 0 {
		add(appendTexts(appendText(nil, s.Match), s.Pools))
	}
}

// readPools reads what writePools has added. withMatch returns nil if no defaults have a match.
func readPools(d *decoder, withMatch func(string) *QueueDefaultsSpec) {
	match, pools := d.text(), d.texts()
	s := withMatch(match)
	if s == nil || s.Match != match || len(s.Pools) > 0 || len(pools) == 0 {
		d.Fail("the defaults are unknown or repeated, or there are no pools")
		return
	}
	s.Pools = pools
}

func (m *Mutation) readDefaultPools(d *decoder) {
	readPools(d, func(string) *QueueDefaultsSpec { return m.QueueDefaults })
}

func (s *State) writeDefaultPools(add func([]byte)) {
	for _, d := range s.QueueDefaults() {
		d.Spec.writePools(add)
	}
}

func (s *State) readDefaultPools(d *decoder) {
	readPools(d, func(match string) *QueueDefaultsSpec {
		if owner := s.defaults.withMatch(match); owner != nil {
			return &owner.Spec
		}
		return nil
	})
}
