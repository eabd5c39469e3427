package backup

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/archive"
)

// A queue in a pool has the pool's replicas and durability. This file holds what backup and restore do about that.

// selectPools removes from the other resources the pools that the selected queues do not need. It also gives each
// pooled queue the placement of its pool, by which neverPlaced judges.
func (b *backupRun) selectPools(queues, others []*adminclient.Resource) []*adminclient.Resource {
	members := make(map[string][]*adminclient.Resource)
	for _, it := range queues {
		pool := adminclient.PoolOf(it.Spec)
		members[pool] = append(members[pool], it)
	}
	return slices.DeleteFunc(others, func(it *adminclient.Resource) bool {
		if it.Kind != control.KindPool {
			return false
		}
		for _, q := range members[it.Metadata.Name] {
			q.Status.Placement = it.Status.Placement
		}
		return len(members[it.Metadata.Name]) == 0 && !b.Selection.takes(resourceOf(it))
	})
}

// poolSteps returns the steps of the pools that are selected, or that one of the queues needs.
func (p *restorePlanner) poolSteps(resources []archive.Resource, queues []*restoreStep) (steps []*restoreStep) {
	byName := make(map[string]*restoreStep)
	add := func(r archive.Resource) {
		s := p.step(r, nil)
		s.manifest.RestoredDefaults = new(specOf[control.TakenDefaults](r.Defaults))
		byName[r.Name] = s
		steps = append(steps, s)
	}
	for _, r := range resources {
		if control.Kind(r.Kind) == control.KindPool {
			add(r)
		}
	}
	for _, q := range queues {
		spec := specOf[control.QueueSpec](q.manifest.Spec)
		if spec.Pool == "" {
			continue
		}
		if byName[spec.Pool] == nil { // it was created after the backup had listed the pools
			own := control.PoolSpec{Replicas: spec.Replicas, Durability: spec.Durability}
			m := adminclient.NewManifest(control.KindPool, spec.Pool, own)
			add(archive.Resource{Kind: string(m.Kind), Name: m.Name, Spec: m.Spec})
		}
		q.pool = byName[spec.Pool]
		q.pool.members = append(q.pool.members, q)
	}
	return steps
}

// fitPool is fitQueue for a pool. A node takes no record of wanted replicas for a pool. It makes one itself if the spec
// states none, and the cluster is too small.
func (p *restorePlanner) fitPool(s *restoreStep, spec *control.PoolSpec) (changed bool, err error) {
	record := spec.OfRecord()
	changed, err = p.fitQueue(s, &record)
	wanted := s.manifest.RestoredDefaults.WantedReplicas
	s.manifest.RestoredDefaults = nil
	spec.Replicas = record.Replicas
	spec.Placement = record.Placement
	switch {
	case err != nil || wanted <= spec.Replicas:
	case p.members+p.draining < control.ReplicasDefault:
		spec.Replicas = 0
		changed = true
	default:
		s.note("it is meant to have %d replicas, and does not grow by itself; apply it with that number", wanted)
	}
	return changed, err
}

// alignMembers gives the queues of a pool the replicas and the durability that the pool has after the restore. Without
// --adapt it fails if that weakens a queue which the restore creates. It does nothing for any other step.
func (p *restorePlanner) alignMembers(s *restoreStep) (err error) {
	if len(s.members) == 0 {
		return nil
	}
	pool := new(specOf[control.PoolSpec](s.spec())).OfRecord().WithDefaults()
	var weakened uint64
	align := func(q *restoreStep, spec *control.QueueSpec) (changed bool, _ error) {
		flushesLess := pool.Durability == control.Written && spec.Durability != control.Written
		if q.existing == nil && (pool.Replicas < spec.Replicas || flushesLess) {
			weakened++
		}
		changed = spec.Replicas != pool.Replicas || spec.Durability != pool.Durability
		spec.Replicas = pool.Replicas
		spec.Durability = pool.Durability
		return changed, nil
	}
	for _, q := range s.members {
		err = cmp.Or(err, changeSpec(q, align))
	}
	if err != nil || weakened == 0 {
		return err
	}
	text := fmt.Sprintf("its replicas %d and durability %s weaken %s of the backup", pool.Replicas, pool.Durability,
		wording.Amount(weakened, "queue"))
	if !p.Adapt {
		return fmt.Errorf("%s; change the pool, or pass --adapt to accept that", text)
	}
	s.note("%s", text)
	return nil
}

// trial returns the manifest for the dry run of a step's creation, or nil if it needs none. A queue is tried without a
// pool that does not exist yet. Pooled queues with the same spec are tried once, because a dry run copies the registry.
// checkTogether covers them all.
func (p *restorePlanner) trial(s *restoreStep) *adminclient.Manifest {
	if s.pool == nil {
		return s.manifest
	}
	if p.tried[string(s.manifest.Spec)] {
		return nil
	}
	p.tried[string(s.manifest.Spec)] = true
	m := *s.manifest
	if s.pool.existing == nil {
		spec := specOf[control.QueueSpec](m.Spec)
		spec.Pool = ""
		m.Spec = adminclient.NewManifest(m.Kind, m.Name, spec).Spec
	}
	return &m
}
